package provenance

import (
	"iter"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// A TRANSFERS_TO edge names the agent that takes over, but not the turn (prompt or response) with which the agent
// continues. That turn is inferred: it is the agent's next turn in the session or, failing that, the agent's first turn
// in another session right afterwards.

const (
	continuesHandoff = "continues_handoff"
	// maxHandoffDelay bounds the time between a hand-off and its continuation in another session.
	maxHandoffDelay = 10 * time.Minute
)

func isTurn(t pb.NodeType) bool { return t == promptType || t == responseType }

// turnsFrom yields the prompts and responses after or before a node in its session, nearest first.
func (r *reader) turnsFrom(n *node, after bool) iter.Seq[*node] {
	return r.nodes(graph.Walk{Session: n.session, From: n.place(), OldestFirst: after}, isTurn)
}

func (r *reader) isHandledBy(n, agent *node) bool {
	return slices.Contains(r.adjacent(n, handledBy, outgoing), agent)
}

// nearestOf returns the nearest prompt or response of an agent after or before a node in its session, or nil.
func (r *reader) nearestOf(agent, n *node, after bool) *node {
	for other := range r.turnsFrom(n, after) {
		if r.isHandledBy(other, agent) {
			return other
		}
	}
	return nil
}

// successor returns the node with which an agent takes over after a TRANSFERS_TO edge, or nil.
func (r *reader) successor(handoff graph.EdgeRecord) *node {
	from, agent := r.byPosition(handoff.From), r.byPosition(handoff.To)
	if from == nil || agent == nil {
		return nil
	}
	if next := r.nearestOf(agent, from, true); next != nil {
		return next
	}
	var next *node
	for e := range r.edges(graph.EdgeWalk{Node: agent.at, Type: handledBy, Incoming: true, From: handoff.Position}) {
		next = r.byPosition(e.From)
		break
	}
	if next == nil || next.session == from.session {
		return nil
	}
	if next.time < from.time || next.time-int64(maxHandoffDelay) > from.time {
		return nil
	}
	fromTrace, nextTrace := from.call.GetTraceId(), next.call.GetTraceId()
	inOtherTrace := fromTrace != "" && nextTrace != "" && fromTrace != nextTrace
	if inOtherTrace || r.usersOf(from).Differ(r.usersOf(next)) || r.nearestOf(agent, next, false) != nil {
		return nil
	}
	return next
}

// usersOf returns the users that the session of a node shows. They are only compared, so their digests need no key.
func (r *reader) usersOf(n *node) subject.Users {
	session, err := stored.Decode(r.view.NodeAt(n.session))
	r.spend(rowSteps, err)
	return subject.Digester{}.Users(session.GetSession().GetMetadata(), nil)
}

func handoffSuccessors(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		if n.Type != responseType {
			return
		}
		for e := range r.edges(graph.EdgeWalk{Node: n.at, Type: transfersTo}) {
			if !yield(link{node: r.successor(e), relation: continuesHandoff, inferred: true, properties: r.properties(e)}) {
				return
			}
		}
	}
}

// handoffsBefore yields the hand-offs that a node continues.
func handoffsBefore(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		if !isTurn(n.Type) {
			return
		}
		for handled := range r.edges(graph.EdgeWalk{Node: n.at, Type: handledBy}) {
			for _, e := range r.candidateHandoffs(n, handled) {
				if r.successor(e) != n {
					continue
				}
				from := r.byPosition(e.From)
				if !yield(link{node: from, relation: continuesHandoff, inferred: true, properties: r.properties(e)}) {
					return
				}
			}
		}
	}
}

// candidateHandoffs returns the TRANSFERS_TO edges to the agent of a node's HANDLED_BY edge since that agent last acted.
func (r *reader) candidateHandoffs(n *node, handled graph.EdgeRecord) (all []graph.EdgeRecord) {
	agent := r.byPosition(handled.To)
	for earlier := range r.turnsFrom(n, false) {
		for e := range r.edges(graph.EdgeWalk{Node: earlier.at, Type: transfersTo}) {
			if e.To == handled.To {
				all = append(all, e)
			}
		}
		if r.isHandledBy(earlier, agent) {
			return all
		}
	}
	for e := range r.edges(graph.EdgeWalk{Node: handled.To, Type: transfersTo, Incoming: true, From: r.previousEdge(handled)}) {
		if e.Position > handled.Position {
			break
		}
		all = append(all, e)
	}
	return all
}

// previousEdge returns the position of the last edge of the same type and target before an edge, or 0. The store reads
// edges only forwards, so it tries ever wider ranges.
func (r *reader) previousEdge(of graph.EdgeRecord) (previous graph.Position) {
	for from, width := of.Position, graph.Position(64); from > 0 && previous == 0; width *= 4 {
		from = of.Position - min(width, of.Position)
		for e := range r.edges(graph.EdgeWalk{Node: of.To, Type: of.Type, Incoming: true, From: from}) {
			if e.Position >= of.Position {
				break
			}
			previous = e.Position
		}
	}
	return previous
}
