package events

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

// A feed is a service on an empty graph, in a synctest bubble.
type feed struct {
	*graphtest.Graph
	service *Service
}

func withFeed(t *testing.T, test func(t *testing.T, f feed)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := graphtest.New(t)
		f := feed{g, &Service{Engine: g.Engine}}
		// An idle subscriber, so that the first of the test already fills the cache.
		f.streamTo(&subscriber{}, &pb.StreamEventsRequest{EventTypes: []pb.EventType{pb.EventType_EVENT_TYPE_LABEL_MOVED}})
		test(t, f)
	})
}

// A subscriber keeps the replies of a stream as the service sends them. It drops headers.
type subscriber struct {
	grpc.ServerStream
	ctx context.Context

	mu      sync.Mutex
	replies []*admission.Shared
	// stalled, if not nil, blocks each send until it is closed.
	stalled chan struct{}
}

func (s *subscriber) Context() context.Context     { return s.ctx }
func (s *subscriber) SendHeader(metadata.MD) error { return nil }

func (s *subscriber) SendMsg(m any) error {
	if s.stalled != nil {
		<-s.stalled
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replies = append(s.replies, m.(*admission.Shared))
	return nil
}

// received returns the replies once the service is idle.
func (s *subscriber) received() []*admission.Shared {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.replies)
}

// text has a line for each event.
func (s *subscriber) text() string {
	var b strings.Builder
	for _, reply := range s.received() {
		e := reply.Message.(*pb.Event)
		b.WriteString(e.Id + " " + e.Payload + "\n")
	}
	return b.String()
}

// serve runs a handler until the test ends, and returns when the handler waits.
func (f feed) serve(s *subscriber, handler func() error) *subscriber {
	s.ctx = f.T.Context()
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := handler(); err != nil && !errors.Is(err, context.Canceled) {
			f.T.Errorf("the stream ended: %v", err)
		}
	})
	f.T.Cleanup(serving.Wait)
	synctest.Wait()
	return s
}

func (f feed) streamTo(s *subscriber, req *pb.StreamEventsRequest) *subscriber {
	return f.serve(s, func() error {
		return f.service.StreamEvents(req, &grpc.GenericServerStream[pb.StreamEventsRequest, pb.Event]{ServerStream: s})
	})
}

func (f feed) replay() *subscriber {
	return f.streamTo(&subscriber{}, &pb.StreamEventsRequest{FromBeginning: true})
}

func (f feed) subscribe(session string) *subscriber {
	s := &subscriber{}
	stream := &grpc.GenericServerStream[pb.SubscribeRequest, pb.SessionEvent]{ServerStream: s}
	return f.serve(s, func() error { return f.service.SubscribeToSession(&pb.SubscribeRequest{SessionId: session}, stream) })
}

func (f feed) promptOfModel(session, model string) *pb.PromptNode {
	req := &pb.AddPromptRequest{SessionId: session, Content: "x", Metadata: &pb.PromptMetadata{Model: model}}
	return txntest.Must(f.AddPrompt(f.T.Context(), req))(f.T)
}

func (f feed) trimAll() {
	trim := &logpb.TrimEvents{BelowRevision: f.Engine.Machine.Applied() + 1, Limit: 1000}
	f.Apply(&logpb.Command{Operation: &logpb.Command_TrimEvents{TrimEvents: trim}})
}

func TestSubscribersShareEachEventAcrossCommits(t *testing.T) {
	withFeed(t, func(t *testing.T, f feed) {
		session := f.Session().Id
		first := f.replay()
		second := f.replay()
		ofSession := f.subscribe(session)
		for range 5 {
			f.Prompt(session, "x")
		}
		want := first.received()
		if len(want) != 1+2+4*3 || !slices.Equal(second.received(), want) || !slices.Equal(f.replay().received(), want) {
			t.Errorf("the subscribers have different copies of %d events", len(want))
		}
		for i, reply := range ofSession.received() {
			if got := reply.Message.(*pb.SessionEvent); got.Event != want[i+1].Message || got.SessionId != session {
				t.Errorf("event %d of the session is %v, or a copy of it", i, got)
			}
		}
		if got := len(ofSession.received()); got != len(want)-1 {
			t.Errorf("the session has %d new events, want %d", got, len(want)-1)
		}
	})
}

func TestAStalledSubscriberHoldsUpNoOtherAndCatchesUp(t *testing.T) {
	withFeed(t, func(t *testing.T, f feed) {
		session := f.Session().Id
		stalled := f.streamTo(&subscriber{stalled: make(chan struct{})}, &pb.StreamEventsRequest{FromBeginning: true})
		live := f.replay()
		const prompts = 400 // more events than a chunk has
		for range prompts {
			f.Prompt(session, "x")
		}
		if got, want := len(live.received()), 3*prompts; got != want {
			t.Errorf("beside a stalled subscriber: %d events, want %d", got, want)
		}
		close(stalled.stalled)
		if stalled.text() != live.text() {
			t.Errorf("the stalled subscriber gets other events: %d, want %d", len(stalled.received()), len(live.received()))
		}
	})
}

func TestTheCacheServesNoDetailOfADeletedRecord(t *testing.T) {
	for name, remove := range map[string]func(f feed, p *pb.PromptNode) (any, error){
		"node": func(f feed, p *pb.PromptNode) (any, error) {
			return f.DeleteNode(f.T.Context(), &pb.DeleteNodeRequest{NodeId: p.Id})
		},
		"large session, before its sweep": func(f feed, p *pb.PromptNode) (any, error) {
			nodes := make([]*pb.Node, 700)
			for i := range nodes {
				nodes[i] = &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: p.SessionId, Content: "x"}}}
			}
			txntest.Must(f.BatchCreateNodes(f.T.Context(), &pb.BatchCreateNodesRequest{Nodes: nodes}))(f.T)
			return f.DeleteSession(f.T.Context(), &pb.DeleteSessionRequest{SessionId: p.SessionId})
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFeed(t, func(t *testing.T, f feed) {
				f.promptOfModel(f.Session().Id, "kept")
				p := f.promptOfModel(f.Session().Id, "секрет")
				// It fills the cache, and then reads nothing that would empty it.
				filler := f.streamTo(&subscriber{}, &pb.StreamEventsRequest{
					FromBeginning: true, EventTypes: []pb.EventType{pb.EventType_EVENT_TYPE_NODE_CREATED},
				})
				if !strings.Contains(filler.text(), "секрет") {
					t.Fatalf("before the deletion: %s", filler.text())
				}
				txntest.Must(remove(f, p))(t)
				later := f.streamTo(&subscriber{}, &pb.StreamEventsRequest{
					FromBeginning: true, EventTypes: []pb.EventType{pb.EventType_EVENT_TYPE_NODE_CREATED},
				})
				if got := later.text(); strings.Contains(got, "секрет") || !strings.Contains(got, p.Id) || !strings.Contains(got, "kept") {
					t.Errorf("after the deletion: %.1000s", got)
				}
			})
		})
	}
}

func TestTheEndOfASessionIsSharedOnlyInItsState(t *testing.T) {
	view := cacheView{cache: &cache{}, version: 1, revision: 7}
	row := store.EventRow{Key: store.EventKey{Revision: 3}, Type: pb.EventType_EVENT_TYPE_SESSION_CLOSED}
	e := view.share(newEvent(store.System{Applied: 7}, row, &logpb.StoredEvent{Type: row.Type}))
	if view.get(row.Key) != e {
		t.Error("it is not shared in its own state")
	}
	view.revision++
	if view.get(row.Key) != nil {
		t.Error("it is served after a commit, which may have changed the session's metadata")
	}
}

func TestAnIdleSubscriberOutlastsTheRetention(t *testing.T) {
	withFeed(t, func(t *testing.T, f feed) {
		quiet := f.Session().Id
		idle := f.subscribe(quiet)
		f.Prompt(f.Session().Id, "x")
		f.trimAll()
		f.Prompt(quiet, "x")
		if got := len(idle.received()); got != 2 {
			t.Errorf("%d events, want those of a prompt and its edge", got)
		}
	})
}

func TestATrimmedEventIsNotServedFromTheCache(t *testing.T) {
	withFeed(t, func(t *testing.T, f feed) {
		session := f.Session().Id
		f.replay()
		slow := &follower{service: f.service, tenant: graph.DefaultTenant}
		f.Prompt(session, "x")
		synctest.Wait()
		f.trimAll() // a later deletion could not redact it
		c := chunk{limit: maxChunkEvents}
		_, err := slow.read(&c, slow.filter())
		graphtest.WantReason(t, err, graph.OutOfRange, "EVENTS_TRIMMED", "")
	})
}

func TestSubscribersContinueInAReplacedStore(t *testing.T) {
	withFeed(t, func(t *testing.T, f feed) {
		f.promptOfModel(f.Session().Id, "replaced")
		idle := f.replay()
		source := feed{Graph: graphtest.New(t)}
		session := source.Session().Id
		source.promptOfModel(session, "installed") // its event has the same id
		source.promptOfModel(session, "later")
		var checkpoint bytes.Buffer
		txntest.Must(source.Engine.Machine.Store().WriteCheckpoint(&checkpoint))(t)
		staged := txntest.Must(f.Engine.Machine.Store().Stage(&checkpoint))(t)
		if err := f.Engine.Machine.Install(staged, source.Engine.Machine.Applied(), 1); err != nil {
			t.Fatal(err)
		}
		if got := idle.text(); strings.Count(got, "later") != 1 || strings.Contains(got, "installed") {
			t.Errorf("a waiting subscriber gets:\n%s", got)
		}
		if got := f.replay().text(); strings.Contains(got, "replaced") || !strings.Contains(got, "installed") {
			t.Errorf("a new subscriber gets:\n%s", got)
		}
	})
}

func TestTheCacheIsBoundedAndKeepsTenantsAndVersionsApart(t *testing.T) {
	c := &cache{}
	view := cacheView{cache: c, tenant: 1, version: 2}
	var key store.EventKey
	for range 100 {
		key.Revision++
		view.share(&event{key: key, bytes: maxCachedBytes / 10})
		if len(c.events) > 10 || view.get(key) == nil {
			t.Fatalf("the cache has %d events, and for the newest %v", len(c.events), view.get(key))
		}
	}
	for _, other := range []cacheView{{cache: c, tenant: 2, version: 2}, {cache: c, tenant: 1, version: 3}} {
		if other.get(key) != nil {
			t.Errorf("tenant %d gets the event at version %d", other.tenant, other.version)
		}
	}
	key.Revision++
	cacheView{cache: c, tenant: 1, version: 1}.share(&event{key: key})
	if view.get(key) != nil {
		t.Error("an event that was read before a deletion is served after it")
	}
}
