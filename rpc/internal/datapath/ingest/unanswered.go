package ingest

// This file finds the calls that ended without a reply or an error, below a span that has no answer either.

import (
	"maps"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// maxChildren bounds the spans below a late parent that are searched for calls without a reply.
const maxChildren = 1000

func hasNoReply(warnings []*pb.Warning) bool {
	return slices.ContainsFunc(warnings, func(w *pb.Warning) bool { return w.Message == NoReplyWarning })
}

// abandonUnanswered marks the calls without a reply as abandoned. It runs after the commit, so that of two concurrent
// requests one sees both a call and its parent.
func (r *round) abandonUnanswered() error {
	byTrace := map[string][]*pb.StoredSpan{}
	for _, s := range r.planned.Spans {
		if hasNoReply(s.Warnings) || mayLackAnswer(s.StoredSpan) {
			byTrace[s.TraceId] = append(byTrace[s.TraceId], s.StoredSpan)
		}
	}
	if len(byTrace) == 0 { // sorting would allocate in every round
		return nil
	}
	for _, id := range slices.Sorted(maps.Keys(byTrace)) {
		var spanIDs []string
		err := r.txn.View(func(snap *txn.Snapshot) (err error) {
			spanIDs, err = findUnanswered(recorded.Trace{View: snap.Graph, ID: id}, byTrace[id], r.batch.ReadAnswer)
			return err
		})
		if err != nil {
			return err
		}
		if err := record.AbandonUnanswered(r.txn, id, spanIDs); err != nil {
			return err
		}
	}
	return nil
}

// findUnanswered returns the ids of the unanswered model spans among some spans and their children.
func findUnanswered(kept recorded.Trace, spans []*pb.StoredSpan, read AnswerReader) (ids []string, _ error) {
	byParent := map[string][]string{}
	add := func(s *pb.StoredSpan) {
		if hasNoReply(s.GetWarnings()) && s.ParentSpanId != "" {
			byParent[s.ParentSpanId] = append(byParent[s.ParentSpanId], s.SpanId)
		}
	}
	for _, s := range spans {
		add(s)
		children := 0
		for child, err := range kept.Below(s.SpanId) {
			if err != nil {
				return nil, err
			}
			add(stored.Span(child.Node))
			children++
			if children == maxChildren {
				break
			}
		}
	}
	for parent, calls := range byParent {
		lacksAnswer, err := endedWithoutAnswer(kept, parent, read)
		if err != nil {
			return nil, err
		}
		if lacksAnswer {
			ids = append(ids, calls...)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// mayLackAnswer is the part of endedWithoutAnswer that needs no read.
func mayLackAnswer(s *pb.StoredSpan) bool {
	if s.GetKind() == "llm" {
		return hasNoReply(s.Warnings)
	}
	hasEnded := s.GetEndTime() != nil && s.Outcome != stored.Paused
	return hasEnded && isEmptyOutput(s.Output)
}

func isEmptyOutput(text string) bool {
	return slices.Contains([]string{"", `""`, "null", "None", "[]", "{}"}, text)
}

// endedWithoutAnswer reports whether a span is kept, and has ended without any output, even one that is no model's reply.
func endedWithoutAnswer(kept recorded.Trace, spanID string, read AnswerReader) (bool, error) {
	n, err := kept.Span(spanID)
	s := stored.Span(n)
	if err != nil || !mayLackAnswer(s) {
		return false, err
	}
	text, whole, err := (&stored.SpanReader{Read: stored.In(kept.View)}).Text(n)
	if err != nil || !whole || !isEmptyOutput(text.Output) {
		return false, err
	}
	return read == nil || len(read(s, "")) == 0, nil
}
