package graph

// This file derives the events of memories, scores and labels from the two versions of their hidden nodes.

import (
	"cmp"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// OptInEventsLevel is the feature level from which memories, scores and labels have events.
const OptInEventsLevel = 8

// ReasonErased is the reason in the event of a deletion by an erasure.
const ReasonErased = "erased"

// IsOptIn reports whether a stream sends the events of a type only if its request names the type.
func IsOptIn(t pb.EventType) bool { return t >= pb.EventType_EVENT_TYPE_MEMORY_PUT }

// emitOptIn emits the events of a node's change. old is nil for a creation, and next for a deletion.
func (c *Change) emitOptIn(session Position, old, next *pb.Node) {
	if !c.EmitsOptIn {
		return
	}
	n := cmp.Or(next, old)
	before, after := old.GetRecording(), next.GetRecording()
	var events []*logpb.StoredEvent
	switch n.Type {
	case memory:
		events = memoryEvents(before.GetMemory(), after.GetMemory(), c.Instant)
	case pb.NodeType_NODE_TYPE_SCORE:
		events = scoreEvents(before.GetScore(), after.GetScore(), session)
	case pb.NodeType_NODE_TYPE_PROMPT_HEAD:
		events = labelEvents(before.GetPromptHead(), after.GetPromptHead())
	}
	for _, e := range events {
		e.NodeId = n.Id
		e.NodeType = n.Type
		e.SessionId = n.SessionId
		if next == nil {
			e.Reason = c.deletionReason
		}
		c.Emit(e, session)
	}
}

// memoryEvents returns the event of a memory's change at a commit timestamp, if it has one.
func memoryEvents(old, next *pb.Memory, instant int64) []*logpb.StoredEvent {
	e := &logpb.StoredEvent{}
	hasExpired := old.GetExpiresAt() != nil && !old.ExpiresAt.AsTime().After(Timestamp(instant).AsTime())
	switch {
	case next == nil && hasExpired:
		e.Type = pb.EventType_EVENT_TYPE_MEMORY_EXPIRED
	case next == nil:
		e.Type = pb.EventType_EVENT_TYPE_MEMORY_DELETED
	case next.Version == old.GetVersion(): // such as a pin or a later expiry
		return nil
	case next.SupersededBy == next.Id:
		e.Type = pb.EventType_EVENT_TYPE_MEMORY_FORGOTTEN
	case next.SupersededBy != "" && old != nil: // the event of its successor names it
		return nil
	case next.Supersedes != old.GetSupersedes():
		e.Type = pb.EventType_EVENT_TYPE_MEMORY_CORRECTED
		e.Ids = &logpb.EventIDs{Supersedes: next.Supersedes}
	default:
		e.Type = pb.EventType_EVENT_TYPE_MEMORY_PUT
	}
	return []*logpb.StoredEvent{e}
}

// scoreEvents returns the event of a score's change, if it has one. A score that waits for its target has none, because
// the erasure of the target's session would not find it. The score gets a new node when the target arrives.
func scoreEvents(old, next *pb.StoredScore, session Position) []*logpb.StoredEvent {
	s := cmp.Or(next, old)
	waits := session == 0 && s.GetRunId() == ""
	isSamePut := old != nil && next != nil && old.UpdatedAt.AsTime().Equal(next.UpdatedAt.AsTime())
	if waits || isSamePut {
		return nil
	}
	e := &logpb.StoredEvent{Type: pb.EventType_EVENT_TYPE_SCORE_PUT, Ids: &logpb.EventIDs{
		ScoreId: s.GetId(), ResponseId: s.GetResponseId(), TraceId: s.GetTraceId(), SpanId: s.GetSpanId(), RunId: s.GetRunId(),
	}}
	if next == nil {
		e.Type = pb.EventType_EVENT_TYPE_SCORE_DELETED
	}
	return []*logpb.StoredEvent{e}
}

// labelEvents returns an event for each label that is on different versions in two heads of a prompt.
func labelEvents(old, next *pb.PromptHead) (events []*logpb.StoredEvent) {
	name := cmp.Or(next, old).GetName()
	from, to := labelledVersions(old), labelledVersions(next)
	for _, head := range []*pb.PromptHead{old, next} {
		for _, l := range head.GetLabels() {
			label := l.GetLabel()
			if from[label] == to[label] {
				continue
			}
			ids := &logpb.EventIDs{PromptName: name, Label: label, FromVersion: from[label], ToVersion: to[label]}
			events = append(events, &logpb.StoredEvent{Type: pb.EventType_EVENT_TYPE_LABEL_MOVED, Ids: ids})
			from[label] = to[label] // both heads may have the label
		}
	}
	return events
}

func labelledVersions(head *pb.PromptHead) map[string]int32 {
	versions := map[string]int32{}
	for _, l := range head.GetLabels() {
		versions[l.GetLabel()] = l.GetToVersion()
	}
	return versions
}
