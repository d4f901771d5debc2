package store

import (
	"fmt"
	"maps"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// tombstones is the set of a tenant's committed deletions whose rows have not all been swept. It is small.
type tombstones struct {
	sessions, nodes map[graph.Position]bool
	// stubs is the subset of sessions that are archived: the session node stays visible and only its members are
	// hidden.
	stubs map[graph.Position]bool
}

// loadTombstones reads the tombstones of a tenant. It costs one seek if there are none.
func loadTombstones(rows reader, t graph.Tenant) (*tombstones, error) {
	h := &tombstones{}
	err := eachTombstone(rows, t, func(_ []byte, d graph.Tombstone) bool {
		if d.Session {
			h.sessions = addToSet(h.sessions, d.Position)
			if d.Archived {
				h.stubs = addToSet(h.stubs, d.Position)
			}
		} else {
			h.nodes = addToSet(h.nodes, d.Position)
		}
		return true
	})
	return h, err
}

func addToSet(set map[graph.Position]bool, at graph.Position) map[graph.Position]bool {
	if set == nil {
		set = map[graph.Position]bool{}
	}
	set[at] = true
	return set
}

// eachTombstone calls fn with the tombstones of a tenant in commit order.
func eachTombstone(rows reader, t graph.Tenant, fn func(key []byte, d graph.Tombstone) bool) error {
	err := scan(rows, prefixRange(tombstonePrefix(t)), func(key, value []byte) (bool, error) {
		d, err := decodeTombstone(value)
		return err == nil && fn(key, d), err
	})
	if err != nil {
		return fmt.Errorf("tenant %d: read tombstones: %w", t, err)
	}
	return nil
}

func (h *tombstones) empty() bool { return len(h.sessions) == 0 && len(h.nodes) == 0 }

func (h *tombstones) hidesNode(r graph.NodeRecord) bool {
	return h.nodes[r.Position] || h.sessions[r.Session] && !h.stubs[r.Position]
}

// hidesSession reports whether the session node itself is hidden.
func (h *tombstones) hidesSession(at graph.Position) bool {
	return h.nodes[at] || h.sessions[at] && !h.stubs[at]
}

// without returns the set without the tombstone of one session.
func (h *tombstones) without(session graph.Position) *tombstones {
	other := &tombstones{sessions: maps.Clone(h.sessions), nodes: h.nodes, stubs: h.stubs}
	delete(other.sessions, session)
	return other
}

// hidesEdge reports whether either endpoint of an edge is hidden.
func (h *tombstones) hidesEdge(r graph.EdgeRecord) bool {
	return h.nodes[r.From] || h.nodes[r.To] || h.hidesEdgeBySession(r)
}

func (h *tombstones) hidesEdgeBySession(r graph.EdgeRecord) bool {
	return h.sessions[r.FromSession] || h.sessions[r.ToSession]
}
