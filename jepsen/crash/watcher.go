package crash

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/oracle"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

var errForgotten = errors.New("delivered events are gone or changed")

// watcher follows the feed from its start, resumes after each crash, and keeps every event that it receives.
type watcher struct {
	seen             []*graphpb.Event
	importedSessions []string
	// importedIDs are the records of imported sessions that the events are about. imported counts them.
	importedIDs []string
	imported    atomic.Int64
}

func (w *watcher) last() string {
	if len(w.seen) == 0 {
		return ""
	}
	return w.seen[len(w.seen)-1].GetId()
}

// follow reads until the stream breaks.
func (w *watcher) follow(ctx context.Context, graph graphgrpc.MemoryGraphServiceClient) error {
	request := &graphpb.StreamEventsRequest{AfterEventId: w.last(), FromBeginning: w.last() == ""}
	stream, err := graph.StreamEvents(ctx, request)
	for err == nil {
		var event *graphpb.Event
		if event, err = stream.Recv(); err == nil {
			err = w.take(event)
		}
	}
	switch status.Code(err) {
	case codes.Unavailable, codes.Canceled:
		return nil
	default:
		return fmt.Errorf("stream of events: %w", err)
	}
}

func (w *watcher) take(event *graphpb.Event) error {
	if event.GetId() <= w.last() || len(event.GetChain()) != 32 {
		return fmt.Errorf("%w: %s with a chain of %d bytes after %s",
			oracle.ErrEvents, event.GetId(), len(event.GetChain()), w.last())
	}
	w.seen = append(w.seen, event)
	payload, err := receive.PayloadOf(event)
	isImported := payload.Metadata["import_format"] != "" || slices.Contains(w.importedSessions, payload.SessionID)
	if err != nil || !isImported {
		return err
	}
	if event.GetType() == graphpb.EventType_EVENT_TYPE_SESSION_CREATED {
		w.importedSessions = append(w.importedSessions, payload.SessionID)
	}
	w.importedIDs = append(w.importedIDs, payload.About())
	w.imported.Add(1)
	return nil
}

// compare checks that the received events are a prefix of the current feed. Payloads may have been redacted since, but
// ids, types, times and chains must be unchanged.
func (w *watcher) compare(all []*graphpb.Event) error {
	if len(all) < len(w.seen) {
		return fmt.Errorf("%w: %d were told, %d are there", errForgotten, len(w.seen), len(all))
	}
	for i, was := range w.seen {
		is := all[i]
		sameEvent := was.GetId() == is.GetId() && was.GetType() == is.GetType()
		sameTime := was.GetTimestamp().AsTime().Equal(is.GetTimestamp().AsTime())
		if !sameEvent || !sameTime || !bytes.Equal(was.GetChain(), is.GetChain()) {
			return fmt.Errorf("%w: number %d was %v and is %v", errForgotten, i, was, is)
		}
	}
	return nil
}
