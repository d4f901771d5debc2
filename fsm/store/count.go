package store

import (
	"errors"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// counter reads a counter. A missing row counts as 0.
func (v *View) counter(key []byte) (int64, error) {
	b, ok, err := v.rows.get(key)
	if err != nil || !ok {
		return 0, withKey(key, err)
	}
	n, err := decodeNumber(b)
	return int64(n), withKey(key, err)
}

// sum adds up the counters under a prefix that keep accepts; nil accepts all.
func (v *View) sum(prefix []byte, keep func(rest []byte) bool) (total int64, err error) {
	err = scan(v.rows, prefixRange(prefix), func(key, value []byte) (bool, error) {
		if err := v.visit(); err != nil {
			return false, err
		}
		if keep != nil && !keep(key[len(prefix):]) {
			return true, nil
		}
		n, err := decodeNumber(value)
		total += int64(n)
		return true, err
	})
	return total, err
}

// CountNodes counts the visible nodes of a session (0 for the whole tenant) and a type (0 for all types).
func (v *View) CountNodes(session graph.Position, t pb.NodeType) (int64, error) {
	h, err := v.tombstones()
	if err != nil || session != 0 && h.sessions[session] {
		return h.shown(session, t), err
	}
	total, err := v.countNodes(session, t)
	if err != nil || h.empty() {
		return total, err
	}
	if session == 0 {
		for s := range h.sessions {
			n, err := v.countNodes(s, t)
			if err != nil {
				return 0, err
			}
			total += h.shown(s, t) - n
		}
	}
	for pos := range h.nodes {
		counts, err := v.countsIn(h, pos, session, t)
		if err != nil {
			return 0, err
		}
		if counts {
			total--
		}
	}
	return total, nil
}

// ofSession reports whether a type filter (0 for all types) includes sessions.
func ofSession(t pb.NodeType) bool { return t == 0 || t == pb.NodeType_NODE_TYPE_SESSION }

// shown counts the visible nodes of a type in a session under a tombstone: at most the stub of an archived session.
func (h *tombstones) shown(session graph.Position, t pb.NodeType) int64 {
	if h != nil && h.stubs[session] && ofSession(t) {
		return 1
	}
	return 0
}

// countNodes is like CountNodes but ignores tombstones.
func (v *View) countNodes(session graph.Position, t pb.NodeType) (int64, error) {
	switch {
	case session == 0 && t == 0:
		return v.sum(counterKey(v.tenant, countNodes, 0), nil)
	case session == 0:
		return v.counter(nodesKey(v.tenant, t))
	case t == 0:
		return v.sum(membersPrefix(v.tenant, session), nil)
	default:
		return v.counter(membersKey(v.tenant, session, t))
	}
}

// countsIn reports whether a hidden node must be subtracted from the count for session and t. Members of a hidden
// session are subtracted with that session instead.
func (v *View) countsIn(h *tombstones, pos, session graph.Position, t pb.NodeType) (bool, error) {
	r, typ, ok, err := v.node(pos)
	if err != nil || !ok || h.sessions[r.Session] {
		return false, err
	}
	inSession := session == 0 || r.Session == session
	ofType := t == 0 || typ == t
	return inSession && ofType, nil
}

// CountEdges counts the visible edges. From the total it subtracts the edges of hidden sessions, using their counters,
// and then the remaining edges of hidden nodes, by scanning them. An edge with two hidden endpoints is subtracted once.
func (v *View) CountEdges() (int64, error) {
	total, err := v.counter(counterKey(v.tenant, countEdges, 0))
	if err != nil {
		return 0, err
	}
	h, err := v.tombstones()
	if err != nil || h.empty() {
		return total, err
	}
	for s := range h.sessions {
		touching, err := v.counter(touchingKey(v.tenant, s))
		if err != nil {
			return 0, err
		}
		twice, err := v.sum(betweenPrefix(v.tenant, s), func(rest []byte) bool {
			p := parser{b: rest}
			return h.sessions[graph.Position(p.be64())]
		})
		if err != nil {
			return 0, err
		}
		total -= touching - twice
	}
	for pos := range h.nodes {
		n, err := v.countEdgesOf(h, pos)
		if err != nil {
			return 0, err
		}
		total -= n
	}
	return total, nil
}

// countEdgesOf counts the edges of a hidden node that touch no hidden session: the outgoing ones, and the incoming ones
// from visible nodes.
func (v *View) countEdgesOf(h *tombstones, pos graph.Position) (n int64, err error) {
	for _, incoming := range []bool{false, true} {
		var broken error
		err := v.adjacent(graph.EdgeWalk{Node: pos, Incoming: incoming}, func(edge graph.Position) bool {
			r, err := v.mustEdge(edge)
			if err != nil {
				broken = err
				return false
			}
			if !h.hidesEdgeBySession(r) && !(incoming && h.nodes[r.From]) {
				n++
			}
			return true
		})
		if err := errors.Join(err, broken); err != nil {
			return 0, err
		}
	}
	return n, nil
}

// CountActiveSessions counts the sessions that are active, without hidden ones.
func (v *View) CountActiveSessions() (int64, error) {
	total, err := v.counter(counterKey(v.tenant, countActive, 0))
	if err != nil {
		return 0, err
	}
	h, err := v.tombstones()
	if err != nil {
		return 0, err
	}
	active := func(pos graph.Position) error {
		r, ok, err := v.state(pos)
		if ok && r.State == graph.SessionActive {
			total--
		}
		return err
	}
	for pos := range h.sessions {
		if err := active(pos); err != nil {
			return 0, err
		}
	}
	for pos := range h.nodes {
		if h.sessions[pos] {
			continue
		}
		if err := active(pos); err != nil {
			return 0, err
		}
	}
	return total, nil
}
