package store

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// View implements graph.View for one tenant in one state. Callers may retain what it returns but must not modify it.
type View struct {
	rows       reader
	tenant     graph.Tenant
	tombstones func() (*tombstones, error)
	// check, if not nil, is called every watchEvery rows, as counted by visited.
	check   func() error
	visited int
	// loaded is the argument of Preload.
	loaded []NodeChange
}

var _ graph.View = (*View)(nil)

// watchEvery is the number of rows that a view reads between two cancellation checks.
const watchEvery = 256

// Watch sets a cancellation check. Long reads call it every 256 rows visited, including rows under a tombstone, and
// stop with its error. With no check they run to completion.
func (v *View) Watch(check func() error) { v.check = check }

// visit counts one row and returns an error if the read must stop.
func (v *View) visit() error {
	if v.check == nil {
		return nil
	}
	if v.visited++; v.visited%watchEvery != 0 {
		return nil
	}
	return v.check()
}

// lookUp finds the position of an id.
func (v *View) lookUp(kind byte, id string) (graph.Position, bool, error) {
	key := idKey(v.tenant, kind, id)
	b, ok, err := v.rows.get(key)
	if err != nil || !ok {
		return 0, false, withKey(key, err)
	}
	n, err := decodeNumber(b)
	return graph.Position(n), err == nil, withKey(key, err)
}

// withKey wraps a non-nil error with a description of the key.
func withKey(key []byte, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", Describe(key), err)
}

// NodeByID finds a node by its id.
func (v *View) NodeByID(id string) (graph.NodeRecord, bool, error) {
	pos, ok, err := v.lookUp(kindNodeID, id)
	if err != nil || !ok {
		return graph.NodeRecord{}, false, err
	}
	r, _, err := v.mustNode(pos)
	if err != nil {
		return graph.NodeRecord{}, false, err
	}
	return v.visibleNode(r)
}

// NodeAt finds a node by its position.
func (v *View) NodeAt(pos graph.Position) (graph.NodeRecord, bool, error) {
	r, _, ok, err := v.node(pos)
	if err != nil || !ok {
		return graph.NodeRecord{}, false, err
	}
	return v.visibleNode(r)
}

func (v *View) visibleNode(r graph.NodeRecord) (graph.NodeRecord, bool, error) {
	h, err := v.tombstones()
	if err != nil || h.hidesNode(r) {
		return graph.NodeRecord{}, false, err
	}
	return r, true, nil
}

// Preload makes the view take the nodes of some changes from memory. The changes must come from its snapshot and
// tenant, in order of position. Only the encoded records are shared, so a caller may still modify what it decodes.
func (v *View) Preload(changes []NodeChange) { v.loaded = changes }

// preloaded returns nil for a node that Preload did not provide.
func (v *View) preloaded(pos graph.Position) *NodeVersion {
	i, found := slices.BinarySearchFunc(v.loaded, pos, func(c NodeChange, pos graph.Position) int {
		return cmp.Compare(c.Position, pos)
	})
	if !found {
		return nil
	}
	return v.loaded[i].New
}

// node reads a node's row, ignoring tombstones.
func (v *View) node(pos graph.Position) (graph.NodeRecord, pb.NodeType, bool, error) {
	if n := v.preloaded(pos); n != nil {
		return n.NodeRecord, n.Type, true, nil
	}
	key := positionKey(v.tenant, kindNode, pos)
	b, ok, err := v.rows.get(key)
	if err != nil || !ok {
		return graph.NodeRecord{}, 0, false, withKey(key, err)
	}
	r, typ, err := decodeNode(b, pos)
	return r, typ, err == nil, withKey(key, err)
}

// mustNode is node for a position taken from an index, where a missing row means corruption.
func (v *View) mustNode(pos graph.Position) (graph.NodeRecord, pb.NodeType, error) {
	r, typ, ok, err := v.node(pos)
	if err == nil && !ok {
		err = corruptRow(positionKey(v.tenant, kindNode, pos), "missing, but in an index")
	}
	return r, typ, err
}

// EdgeByID finds an edge by its id.
func (v *View) EdgeByID(id string) (graph.EdgeRecord, bool, error) {
	pos, ok, err := v.lookUp(kindEdgeID, id)
	if err != nil || !ok {
		return graph.EdgeRecord{}, false, err
	}
	r, err := v.mustEdge(pos)
	if err != nil {
		return graph.EdgeRecord{}, false, err
	}
	return v.visibleEdge(r)
}

// EdgeAt finds an edge by its position.
func (v *View) EdgeAt(pos graph.Position) (graph.EdgeRecord, bool, error) {
	r, ok, err := v.edge(pos)
	if err != nil || !ok {
		return graph.EdgeRecord{}, false, err
	}
	return v.visibleEdge(r)
}

func (v *View) visibleEdge(r graph.EdgeRecord) (graph.EdgeRecord, bool, error) {
	h, err := v.tombstones()
	if err != nil || h.hidesEdge(r) {
		return graph.EdgeRecord{}, false, err
	}
	return r, true, nil
}

func (v *View) edge(pos graph.Position) (graph.EdgeRecord, bool, error) {
	key := positionKey(v.tenant, kindEdge, pos)
	b, ok, err := v.rows.get(key)
	if err != nil || !ok {
		return graph.EdgeRecord{}, false, withKey(key, err)
	}
	r, err := decodeEdge(b, pos)
	return r, err == nil, withKey(key, err)
}

func (v *View) mustEdge(pos graph.Position) (graph.EdgeRecord, error) {
	r, ok, err := v.edge(pos)
	if err == nil && !ok {
		err = corruptRow(positionKey(v.tenant, kindEdge, pos), "missing, but in an index")
	}
	return r, err
}

// Session is the state of a session.
func (v *View) Session(pos graph.Position) (graph.SessionRecord, bool, error) {
	h, err := v.tombstones()
	if err != nil || h.hidesSession(pos) {
		return graph.SessionRecord{}, false, err
	}
	return v.state(pos)
}

func (v *View) state(pos graph.Position) (graph.SessionRecord, bool, error) {
	key := positionKey(v.tenant, kindState, pos)
	b, ok, err := v.rows.get(key)
	if err != nil || !ok {
		return graph.SessionRecord{}, false, withKey(key, err)
	}
	r, err := decodeState(b, pos)
	return r, err == nil, withKey(key, err)
}

// Archive returns the archival state of a session, or nil if it has none.
func (v *View) Archive(pos graph.Position) (*logpb.ArchiveState, error) {
	key := positionKey(v.tenant, kindArchive, pos)
	b, ok, err := v.rows.get(key)
	if err != nil || !ok {
		return nil, withKey(key, err)
	}
	a, err := decodeMessage[logpb.ArchiveState](b)
	return a, withKey(key, err)
}

// Walk yields index entries in order: a seek per type, then one step per entry.
func (v *View) Walk(w graph.Walk) iter.Seq2[graph.Entry, error] {
	return func(yield func(graph.Entry, error) bool) {
		if err := v.walk(w, func(e graph.Entry) bool { return yield(e, nil) }); err != nil {
			yield(graph.Entry{}, err)
		}
	}
}

func (v *View) walk(w graph.Walk, yield func(graph.Entry) bool) error {
	prefix, err := v.walkPrefix(w)
	if err != nil {
		return err
	}
	b, ok := placeBounds(w)
	if !ok {
		return nil
	}
	h, err := v.tombstones()
	if err != nil {
		return err
	}
	if w.Session != 0 && h.sessions[w.Session] {
		if !h.stubs[w.Session] || !ofSession(w.Type) {
			return nil
		}
		w.Type = pb.NodeType_NODE_TYPE_SESSION // the session node is the only visible member
	}
	var broken error
	m := merged{rows: v.rows, prefix: prefix, typ: byte(w.Type), bounds: b, reverse: w.OldestFirst}
	err = m.each(func(typ byte, rest []byte) bool {
		if len(rest) != placeBytes {
			broken = corruptRow(append(extend(prefix, typ), rest...), "bad length")
			return false
		}
		broken = v.visit()
		if broken != nil {
			return false
		}
		e := graph.Entry{Place: parsePlace(rest), Type: pb.NodeType(typ)}
		deleted, err := v.isDeleted(h, w, e)
		if err != nil {
			broken = err
			return false
		}
		return deleted || yield(e)
	})
	return errors.Join(err, broken)
}

// isDeleted reports whether a tombstone hides the node of an index entry. It may have to read the node's row to learn
// its session.
func (v *View) isDeleted(h *tombstones, w graph.Walk, e graph.Entry) (bool, error) {
	if h.nodes[e.Position] {
		return true, nil
	}
	if len(h.sessions) == 0 || w.Session != 0 {
		return false, nil
	}
	r, _, err := v.mustNode(e.Position)
	return h.hidesNode(r), err
}

func (v *View) walkPrefix(w graph.Walk) ([]byte, error) {
	switch {
	case w.Attribute != nil && w.Session != 0:
		return nil, errors.New("walk: by session or by attribute, not both")
	case w.Attribute != nil:
		number, ok := attributeNumber(w.Attribute.Key)
		if !ok {
			return nil, fmt.Errorf("walk: attribute %q has no index", w.Attribute.Key)
		}
		return attributePrefix(v.tenant, number, w.Attribute.Value), nil
	case w.Session != 0:
		return sessionPrefix(v.tenant, w.Session), nil
	default:
		return timePrefix(v.tenant), nil
	}
}

// placeBounds converts the time range and cursor of a walk to bounds on the key suffix. It returns false if the range
// is empty.
func placeBounds(w graph.Walk) (bounds, bool) {
	var b bounds
	if w.Before != nil {
		b.from = be64(nil, ^ordered(*w.Before))
	}
	if w.After != nil {
		if *w.After == -1<<63 {
			b.to = nil
		} else {
			b.to = be64(nil, ^ordered(*w.After)+1)
		}
	}
	if w.From != nil {
		place := appendPlace(nil, *w.From)
		if w.OldestFirst {
			b.to = earlier(b.to, place)
		} else {
			b.from = later(b.from, append(place, 0))
		}
	}
	return b, b.to == nil || b.from == nil || string(b.from) < string(b.to)
}

func earlier(a, b []byte) []byte {
	if a == nil || string(b) < string(a) {
		return b
	}
	return a
}

func later(a, b []byte) []byte {
	if a == nil || string(b) > string(a) {
		return b
	}
	return a
}

// Edges yields the edges of a node in commit order.
func (v *View) Edges(w graph.EdgeWalk) iter.Seq2[graph.EdgeRecord, error] {
	return func(yield func(graph.EdgeRecord, error) bool) {
		if err := v.edges(w, func(r graph.EdgeRecord) bool { return yield(r, nil) }); err != nil {
			yield(graph.EdgeRecord{}, err)
		}
	}
}

func (v *View) edges(w graph.EdgeWalk, yield func(graph.EdgeRecord) bool) error {
	h, err := v.tombstones()
	if err != nil {
		return err
	}
	var broken error
	err = v.adjacent(w, func(pos graph.Position) bool {
		r, err := v.mustEdge(pos)
		if err != nil {
			broken = err
			return false
		}
		return h.hidesEdge(r) || yield(r)
	})
	return errors.Join(err, broken)
}

// adjacent yields the positions of a node's edges in commit order, ignoring tombstones.
func (v *View) adjacent(w graph.EdgeWalk, yield func(graph.Position) bool) error {
	kind := byte(kindOut)
	if w.Incoming {
		kind = kindIn
	}
	prefix := adjacencyPrefix(v.tenant, kind, w.Node)
	m := merged{rows: v.rows, prefix: prefix, typ: byte(w.Type)}
	if w.From != 0 {
		m.bounds.from = append(be64(nil, uint64(w.From)), 0)
	}
	var broken error
	err := m.eachOfFew(func(typ byte, rest []byte) bool {
		p := parser{b: rest}
		pos := graph.Position(p.be64())
		p.end()
		if p.err != nil {
			broken = corruptRow(append(extend(prefix, typ), rest...), "bad length")
			return false
		}
		broken = v.visit()
		if broken != nil {
			return false
		}
		return yield(pos)
	})
	return errors.Join(err, broken)
}

// CountSessionEdges returns the number of edges with an endpoint in a session, ignoring tombstones.
func (v *View) CountSessionEdges(session graph.Position) (int64, error) {
	return v.counter(touchingKey(v.tenant, session))
}
