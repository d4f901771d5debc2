package conformance

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

var eventIDShape = regexp.MustCompile(`^([0-9a-f]{8})-([0-9a-f]{16})-[0-9a-f]{8}$`)

// feed is an open event stream whose headers have arrived, so it receives every later event.
type feed struct {
	// end closes the stream; the end of the test does too.
	end context.CancelFunc
	// recv reads one event and validates it with checkEvent; io.EOF is the clean end.
	recv   func() (*graphpb.Event, error)
	header metadata.MD
	last   *graphpb.Event
}

func (e *Env) events(t *testing.T, request *graphpb.StreamEventsRequest) *feed {
	t.Helper()
	return openFeed(t, e.Graph.StreamEvents, request, func(event *graphpb.Event) *graphpb.Event { return event })
}

func openFeed[Q, M any](t *testing.T, call func(context.Context, Q, ...grpc.CallOption) (grpc.ServerStreamingClient[M], error),
	request Q, eventOf func(*M) *graphpb.Event) *feed {
	t.Helper()
	ctx, cancel := context.WithCancel(open(t))
	t.Cleanup(cancel)
	stream := must(call(ctx, request))(t)
	f := &feed{end: cancel, header: must(stream.Header())(t)}
	if len(f.header) == 0 {
		_, err := stream.Recv()
		t.Fatalf("stream of events was refused: %v", err)
	}
	f.recv = func() (*graphpb.Event, error) {
		m, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		event := eventOf(m)
		checkEvent(t, event, f.last)
		f.last = event
		return event, nil
	}
	return f
}

// next reads one event.
func (f *feed) next(t *testing.T) *graphpb.Event {
	t.Helper()
	return must(f.recv())(t)
}

// until reads up to and including the first event that satisfies last.
func (f *feed) until(t *testing.T, last func(*graphpb.Event) bool) []*graphpb.Event {
	t.Helper()
	var all []*graphpb.Event
	for {
		event := f.next(t)
		all = append(all, event)
		if last(event) {
			return all
		}
	}
}

// take reads n events.
func (f *feed) take(t *testing.T, n int) []*graphpb.Event {
	t.Helper()
	return repeat(n, func(int) *graphpb.Event { return f.next(t) })
}

// checkEvent checks that an event's id, revision, time, chain and payload are well formed, and that it follows last.
func checkEvent(t *testing.T, event, last *graphpb.Event) {
	t.Helper()
	parts := eventIDShape.FindStringSubmatch(event.GetId())
	if parts == nil {
		t.Fatalf("event id %q does not match %v", event.GetId(), eventIDShape)
	}
	if revision, err := strconv.ParseUint(parts[2], 16, 64); err != nil || revision != event.GetRevision() {
		t.Errorf("event %s says revision %d", event.GetId(), event.GetRevision())
	}
	if event.GetId() <= last.GetId() {
		t.Errorf("event %s comes after %s", event.GetId(), last.GetId())
	}
	if len(event.GetChain()) != 32 {
		t.Errorf("chain of event %s has %d bytes, want 32", event.GetId(), len(event.GetChain()))
	}
	if event.GetType() == graphpb.EventType_EVENT_TYPE_UNSPECIFIED {
		t.Errorf("event %s has no type", event.GetId())
	}
	if !event.GetTimestamp().IsValid() || time.Since(event.GetTimestamp().AsTime()).Abs() > time.Hour {
		t.Errorf("event %s is of %v", event.GetId(), event.GetTimestamp())
	}
	payloadOf(t, event)
}

func payloadOf(t *testing.T, event *graphpb.Event) map[string]any {
	t.Helper()
	var payload map[string]any
	if err := json.Unmarshal([]byte(event.GetPayload()), &payload); err != nil || payload == nil {
		t.Fatalf("payload of event %s is no JSON object: %v: %q", event.GetId(), err, event.GetPayload())
	}
	return payload
}

// lastEvent is the id of the newest event, empty when there is none.
func (e *Env) lastEvent(t *testing.T) string {
	t.Helper()
	f := e.events(t, &graphpb.StreamEventsRequest{})
	defer f.end()
	values := f.header.Get(lastEventHeader)
	if len(values) > 1 {
		t.Fatalf("header %s is %q", lastEventHeader, values)
	}
	return strings.Join(values, "")
}

// history reads all retained events of the server up to now.
func (e *Env) history(t *testing.T) []*graphpb.Event {
	t.Helper()
	last := e.lastEvent(t)
	if last == "" {
		return nil
	}
	f := e.events(t, &graphpb.StreamEventsRequest{FromBeginning: true})
	defer f.end()
	return f.until(t, func(event *graphpb.Event) bool { return event.GetId() == last })
}

func (e *Env) lineage(t *testing.T) string {
	t.Helper()
	return e.headerOf(t, func(opts ...grpc.CallOption) error {
		_, err := e.Graph.Health(t.Context(), &emptypb.Empty{}, opts...)
		return err
	}, lineageHeader)
}

// subscribe returns the events of a subscription as a feed, once its headers have arrived.
func (e *Env) subscribe(t *testing.T, request *graphpb.SubscribeRequest) *feed {
	t.Helper()
	return openFeed(t, e.Graph.SubscribeToSession, request, func(m *graphpb.SessionEvent) *graphpb.Event {
		wantEqual(t, "session of the event", request.GetSessionId(), m.GetSessionId())
		return m.GetEvent()
	})
}

// rest reads until the stream ends without an error.
func (f *feed) rest(t *testing.T) (all []*graphpb.Event) {
	t.Helper()
	for {
		event, err := f.recv()
		if errors.Is(err, io.EOF) {
			return all
		}
		all = append(all, must(event, err)(t))
	}
}
