package recorded

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// IsHistory reports whether a prompt or a response was seen only in the input of later calls.
func IsHistory(n *pb.Node) bool { return n.GetRecording().GetInferred() && stored.Call(n) == nil }

// IsUndated reports whether a turn is history from a previous session, and its timestamp is not when it was said. v has the
// remnants. Such a turn has no mark if it was stored below feature level 5, or before its session key arrived. It is then later
// than every response of the previous session.
func IsUndated(v graph.View, turn stored.Node) (bool, error) {
	if !IsHistory(turn.Node) {
		return false, nil
	}
	if stored.Unstated(turn.Node, TimeField) {
		return true, nil
	}
	session, err := stored.Decode(v.NodeAt(turn.Record.Session))
	if err != nil || ContinuedSession(session.Node) == "" {
		return false, err
	}
	previous, found, err := v.NodeByID(ContinuedSession(session.Node))
	if err != nil || !found {
		return false, err
	}
	last, err := stored.First(stored.Walk(v, graph.Walk{Session: previous.Position, Type: stored.ResponseType}))
	if err != nil || last != nil && graph.Time(turn.Node) <= graph.Time(last) {
		return false, err
	}
	for _, err := range v.Edges(graph.EdgeWalk{Node: turn.Record.Position, Incoming: true, Type: pb.EdgeType_EDGE_TYPE_RESPONDS_TO}) {
		return true, err
	}
	return turn.GetResponse() != nil, nil // a prompt without a response may be one of several new messages
}
