package oracle

import (
	"context"
	"fmt"
	"strings"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// lastEventHeader carries the id of the newest event at the time of the call.
const lastEventHeader = "memory-graph-last-event"

// Events reads the whole feed and passes each event to visit with its index. Each acknowledged change must appear once,
// and nothing else. Records must have been called before.
func (v Verifier) Events(ctx context.Context, visit func(int, *graphpb.Event) error) error {
	all, err := v.readEvents(ctx)
	if err != nil {
		return err
	}
	want, got := v.expected(), make(map[string]int)
	edges := make(map[string]bool)
	for i, event := range all {
		if err := visit(i, event); err != nil {
			return err
		}
		kind, id, err := About(event)
		if err != nil {
			return err
		}
		if v.Shared && !v.Owns(id) {
			continue
		}
		switch event.GetType() {
		case graphpb.EventType_EVENT_TYPE_EDGE_CREATED:
			if edges[id] {
				return fmt.Errorf("%w: edge %s was made twice", ErrEvents, id)
			}
			edges[id] = true
		case graphpb.EventType_EVENT_TYPE_EDGE_DELETED:
			if !edges[id] {
				return fmt.Errorf("%w: edge %s was deleted and was not there", ErrEvents, id)
			}
			delete(edges, id)
		default:
			templateUse := kind == "NODE_TYPE_TEMPLATE" && event.GetType() == graphpb.EventType_EVENT_TYPE_NODE_UPDATED
			if kind != "NODE_TYPE_SESSION" && !templateUse {
				got[fmt.Sprint(event.GetType(), " ", id)]++
			}
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		return fmt.Errorf("%w: number of events by type and id (-want +got):\n%s", ErrEvents, diff)
	}
	if v.Shared || !v.canExport() {
		return nil
	}
	there, err := v.edgeIDs(ctx)
	if err != nil {
		return err
	}
	if diff := cmp.Diff(there, edges); diff != "" {
		return fmt.Errorf("%w: stored edges differ from their events (-stored +events):\n%s", ErrEvents, diff)
	}
	return nil
}

// readEvents reads from the oldest to the newest event.
func (v Verifier) readEvents(ctx context.Context) (all []*graphpb.Event, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := v.Graph.StreamEvents(ctx, &graphpb.StreamEventsRequest{FromBeginning: true})
	if err != nil {
		return nil, fmt.Errorf("read the events: %w", err)
	}
	header, err := stream.Header()
	if err != nil {
		return nil, fmt.Errorf("read the events: %w", err)
	}
	last := strings.Join(header.Get(lastEventHeader), "")
	for at := ""; at < last; {
		event, err := stream.Recv()
		if err != nil {
			return nil, fmt.Errorf("read the events: %w", err)
		}
		all = append(all, event)
		at = event.GetId()
	}
	return all, nil
}

// expected counts the events of all models, except those of edges, whose ids the server generates.
func (v Verifier) expected() map[string]int {
	want := make(map[string]int)
	for _, w := range v.Writers {
		for id := range w.model.created {
			want[fmt.Sprint(graphpb.EventType_EVENT_TYPE_NODE_CREATED, " ", id)]++
		}
		for id := range w.model.deleted {
			want[fmt.Sprint(graphpb.EventType_EVENT_TYPE_NODE_DELETED, " ", id)]++
		}
		for id, times := range w.model.updates {
			want[fmt.Sprint(graphpb.EventType_EVENT_TYPE_NODE_UPDATED, " ", id)] += times
		}
		for id := range w.model.opened {
			want[fmt.Sprint(graphpb.EventType_EVENT_TYPE_SESSION_CREATED, " ", id)]++
		}
		for id, times := range w.model.ended {
			want[fmt.Sprint(graphpb.EventType_EVENT_TYPE_SESSION_CLOSED, " ", id)] += times
		}
	}
	return want
}

// About returns the id of the record of an event, and its type if it is a node.
func About(event *graphpb.Event) (kind, id string, err error) {
	payload, err := receive.PayloadOf(event)
	if err == nil && payload.About() == "" {
		err = fmt.Errorf("%w: event %s is about nothing", ErrEvents, event.GetId())
	}
	return payload.NodeType, payload.About(), err
}
