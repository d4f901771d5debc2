package recorded

// This file decides which user owns each span of a trace.

import (
	"cmp"
	"iter"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A Member is a node of a session without its texts.
type Member struct {
	ID, SessionID                         string
	Type                                  pb.NodeType
	TraceID, SpanID, ParentSpanID, CallID string
	// Scoped is true for a span that names a session key or a user itself.
	Scoped, HasContent bool
}

// MemberOf returns the member for a node.
func MemberOf(n stored.Node) Member {
	s := stored.Span(n.Node)
	c := stored.Call(n.Node)
	return Member{
		ID: n.Id, SessionID: n.SessionId, Type: n.Type, CallID: c.GetCallId(),
		TraceID: cmp.Or(stored.TraceID(n.Node), n.GetRecording().GetMedia().GetTraceId()),
		SpanID:  cmp.Or(s.GetSpanId(), c.GetSpanId()), ParentSpanID: s.GetParentSpanId(), Scoped: s.GetScopeSpanId() != "",
		HasContent: s != nil && (s.Shared != nil || len(s.Input)+len(s.Output)+len(s.Error)+len(s.Attributes)+len(s.Documents) > 0),
	}
}

// Members returns the responses and spans of a trace, and the first piece of each of its files.
func (t Trace) Members() (all []Member, err error) {
	for n, err := range stored.Lookup(t.View, TraceMark(t.ID)) {
		if err != nil {
			return nil, err
		}
		if m := MemberOf(n); m.TraceID == t.ID {
			all = append(all, m)
		}
	}
	return all, nil
}

// maxAncestors bounds the walk from a span to its root, which may be a cycle.
const maxAncestors = 256

// SpanOwners returns, by span id, a session of each of up to two parties whose words a span may hold: those of the calls
// and scoped spans at and below it, and of the nearest scoped span above it. A span with none of these has the owners of
// its parent. partyOf is equal for the sessions of one party, and empty for those of none.
func SpanOwners(members []Member, partyOf func(sessionID string) string) map[string][]string {
	parents := map[string]string{}
	stated := map[string]string{}
	isCall := map[string]bool{}
	for _, m := range members {
		if m.Type == stored.SpanType {
			parents[m.SpanID] = m.ParentSpanID
		}
		isCall[m.SpanID] = isCall[m.SpanID] || m.Type == stored.ResponseType
	}
	with := func(sessions []string, id string) []string {
		if id == "" || len(sessions) == 2 {
			return sessions
		}
		if len(sessions) == 1 && partyOf(sessions[0]) == partyOf(id) {
			return sessions
		}
		return append(slices.Clip(sessions), id)
	}
	below := map[string][]string{} // the empty id stands for the trace
	var unplaced []string          // the calls without a span, which may be below any
	for _, m := range members {
		if m.Type != stored.ResponseType && !m.Scoped || partyOf(m.SessionID) == "" {
			continue
		}
		if m.SpanID == "" {
			unplaced = with(unplaced, m.SessionID)
		} else if m.Scoped {
			stated[m.SpanID] = m.SessionID
		}
		for id := range Ancestry(parents, m.SpanID) {
			below[id] = with(below[id], m.SessionID)
		}
	}
	owners := map[string][]string{}
	for span, parent := range parents {
		var nearest []string
		scope := ""
		for id := range Ancestry(parents, span) {
			scope = cmp.Or(scope, stated[id])
			isSettled := id != "" || parent == "" || unplaced != nil
			if nearest == nil && isSettled { // a missing ancestor may yet name the user
				nearest = below[id]
			}
		}
		switch {
		case isCall[span]:
			owners[span] = below[span]
		case scope != "":
			owners[span] = with(below[span], scope)
		case parent == "" && unplaced != nil:
			owners[span] = below[""]
		default:
			owners[span] = nearest
		}
	}
	return owners
}

// Ancestry yields a span id, those above it as far as they are known, and then the empty id.
func Ancestry(parents map[string]string, id string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for depth := 0; depth < maxAncestors && yield(id) && id != ""; depth++ {
			id = parents[id]
		}
	}
}
