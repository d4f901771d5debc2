package otlp

// This file puts the events of a client that an application runs into the application's trace. That trace may have the
// turns of several users at once, so a call finds its prompt by the id of its turn, and not by its time.

import (
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// promptSpanID returns the id of an embedded turn's prompt.
func (e *clientEvent) promptSpanID() string { return derive(spanIDBytes, e.turnID, "prompt") }

// placeEmbedded moves the embedded events below the spans that they name. Releases up to 0.8.0 gave every turn a trace of its
// own. A turn that has one stays there, so that its events count once when they are sent again.
func (r *Request) placeEmbedded(snap *txn.Snapshot) error {
	d := snap.Draft()
	for _, e := range r.clientEvents {
		if !e.isEmbedded {
			continue
		}
		id := e.id
		if e.step == promptStep && e.attributes[e.client.turnKey] != nil {
			id = e.promptSpanID()
		}
		// During a rolling upgrade, the nodes of two releases may each store a part of a turn.
		if hasTrace(d, e.turnID) && d.Newest(recorded.SpanKey(e.sentTraceID, id)) == nil {
			e.isEmbedded = false
			continue
		}
		e.traceID = e.sentTraceID
		e.parentID = e.sentSpanID
		e.id = id
	}
	return d.Err
}

// hasTrace reports whether a session, which may be archived, has a part of a trace.
func hasTrace(d *txn.Draft, id string) bool {
	exists, err := recorded.Trace{View: d.Snap.Graph, ID: id}.Exists()
	if !d.OK(err) || exists {
		return exists
	}
	remnants := recorded.RemnantsOf(d)
	archived, err := stored.First(stored.At(remnants, remnants.LookupArchived(recorded.TraceKey(id))))
	return d.OK(err) && archived != nil
}

// loadEmbedded is loadTimeline for the turn of an embedded event.
func (r *Request) loadEmbedded(t recorded.Trace, l *timeline) error {
	e := l.first
	hasNewPrompt := len(l.turns) > 0
	if _, err := l.load(t, t.Spans(e.promptSpanID()), false); err != nil {
		return err
	}
	l.order()
	if !hasNewPrompt {
		return nil
	}
	beside, err := new(timeline).load(t, t.Below(e.parentID), false)
	turn := e.attributes.text(e.client.turnKey)
	isOfOtherTurn := func(s *pb.StoredSpan) bool { return turn == "" || s.Attributes[e.client.turnKey] != turn }
	r.amendCalls(slices.DeleteFunc(beside, isOfOtherTurn), l)
	return err
}
