package txn

// This file reads the lookup index as a draft leaves it.

import (
	"cmp"
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// MaxCandidates bounds the nodes that are considered for a key which should have only one.
const MaxCandidates = 64

// A plannedKey is a lookup key that a planned node has gained.
type plannedKey struct{ key, id string }

func (k plannedKey) hasPrefix(prefix []byte) bool { return k.key[:len(prefix)] == string(prefix) }

// A keyGroup has the planned keys with the same first half. Its session is empty for keys across sessions.
type keyGroup struct {
	sessionID string
	half      [graph.LookupKeyBytes / 2]byte
}

func groupOf(sessionID string, key []byte) keyGroup {
	return keyGroup{sessionID, [graph.LookupKeyBytes / 2]byte(key)}
}

// Lookup yields the nodes of any session that have a key, newest first, from up to most index entries. The plan then
// depends on no node gaining the key.
func (d *Draft) Lookup(key []byte, most int) iter.Seq[*pb.Node] {
	return func(yield func(*pb.Node) bool) {
		positions := d.Positions(0, key, most)
		d.requireFirst(key, positions)
		for n := range d.Planned("", key) {
			if stored.HasKey(n, key) && !yield(n) {
				return
			}
		}
		for _, at := range positions {
			if n := d.NodeAt(at); stored.HasKey(n, key) && !yield(n) {
				return
			}
		}
	}
}

// Newest returns the newest node with a key, or nil.
func (d *Draft) Newest(key []byte) *pb.Node {
	for n := range d.Lookup(key, MaxCandidates) {
		return n
	}
	return nil
}

// An indexRead is a read of the lookup index.
type indexRead struct {
	session graph.Position
	prefix  string
	most    int
}

// Positions returns up to most stored nodes whose key begins with a prefix, newest first. The calls of a batch repeat
// most reads: each resends the history of the last, and names the same session, agent and template.
func (d *Draft) Positions(session graph.Position, prefix []byte, most int) []graph.Position {
	read := indexRead{session, string(prefix), most}
	positions, ok := d.indexReads[read]
	if ok {
		return positions
	}
	for at, err := range d.Snap.Graph.Lookup(session, prefix) {
		positions = append(positions, at)
		if !d.OK(err) || len(positions) == most {
			break
		}
	}
	slices.SortFunc(positions, func(a, b graph.Position) int { return cmp.Compare(b, a) })
	d.indexReads[read] = positions
	return positions
}

// Planned yields the nodes that the draft has given a key with a prefix of at least half its length, newest first. A node
// that it has deleted since is nil. sessionID is empty for keys across sessions.
func (d *Draft) Planned(sessionID string, prefix []byte) iter.Seq[*pb.Node] {
	return func(yield func(*pb.Node) bool) {
		for _, planned := range slices.Backward(d.plannedKeys[groupOf(sessionID, prefix)]) {
			if planned.hasPrefix(prefix) && !yield(d.Node(planned.id)) {
				return
			}
		}
	}
}

// IsIndexed reports whether a stored or planned node has a key with a prefix.
func (d *Draft) IsIndexed(prefix []byte) bool {
	for range d.Planned("", prefix) {
		return true
	}
	return len(d.Positions(0, prefix, 1)) > 0
}

// Remember makes a version of a node what later reads see.
func (d *Draft) Remember(n *pb.Node) {
	keys, inSession := graph.LookupKeys(n)
	scope := ""
	if inSession {
		scope = n.SessionId
	}
	before := d.Nodes[n.Id]
	for _, key := range keys {
		if !stored.HasKey(before, key) {
			group := groupOf(scope, key)
			d.plannedKeys[group] = append(d.plannedKeys[group], plannedKey{string(key), n.Id})
		}
	}
	d.Nodes[n.Id] = n
}

// RequireKey makes the plan depend on the first index entry under a prefix.
func (d *Draft) RequireKey(prefix []byte) { d.requireFirst(prefix, d.Positions(0, prefix, 1)) }

func (d *Draft) requireFirst(key []byte, positions []graph.Position) {
	var newest graph.Position
	if len(positions) > 0 {
		newest = positions[0]
	}
	d.RequireNewest(key, newest)
}

// RequireNewest makes the plan depend on which node is the newest with a key. The position 0 stands for none.
func (d *Draft) RequireNewest(key []byte, newest graph.Position) { d.keys[string(key)] = newest }

// ReleaseKey removes the condition that a lookup has added.
func (d *Draft) ReleaseKey(key []byte) { delete(d.keys, string(key)) }
