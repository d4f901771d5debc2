package remnants

// This file finds archived nodes and edges by position, id and lookup key.

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// maxCachedBytes bounds the blocks that a view keeps decoded, by the encoded size of their records.
const maxCachedBytes = 8 << 20

// A View is a graph in which archived sessions still have their members. Live nodes come first wherever both match.
// NodeReader, the counts of a tenant, and reads of an edge by its id or position cover only live records.
type View struct {
	graph.View
	// OnlyArchived hides the live members of sessions. A session has both while it is being evicted or restored.
	OnlyArchived bool
	// Budget, unless it is nil, is charged for NodeAt and NodeByID.
	Budget *paging.Budget

	keys Keys
	// hasBlocks is nil until it is needed.
	hasBlocks *bool
	blocks    map[graph.Position]*block
	ranges    map[graph.Position][]blockRange
	cached    int
}

// Over returns the view of a graph that does not change. It reads nothing yet.
func Over(v graph.View, keys Keys) *View { return &View{View: v, keys: keys} }

// Any reports whether the tenant has blocks. After an error it reports true, so that the next read fails.
func (v *View) Any() bool {
	if v.hasBlocks == nil {
		n, err := v.View.CountNodes(0, stored.RemnantsType)
		v.hasBlocks = new(n > 0 || err != nil)
	}
	return *v.hasBlocks
}

// Complete reports whether all blocks of a session are stored.
func Complete(v graph.View, sessionID string) (bool, error) {
	for n, err := range stored.Lookup(v, graph.RemnantsKey(sessionID)) {
		if f := n.GetRecording().GetArchivedFacts(); f != nil || err != nil {
			return f.GetIndex()+1 == f.GetCount(), err
		}
	}
	return false, nil
}

// reserve accounts for an addition to the caches, and empties them first if they are full.
func (v *View) reserve(size int) {
	if v.blocks == nil || v.cached > maxCachedBytes {
		v.blocks = map[graph.Position]*block{}
		v.ranges = map[graph.Position][]blockRange{}
		v.cached = 0
	}
	v.cached += size
}

// block returns nil if there is none at a position.
func (v *View) block(at graph.Position) (*block, error) {
	if b := v.blocks[at]; b != nil {
		return b, nil
	}
	n, err := stored.Decode(v.View.NodeAt(at))
	if err != nil || n.GetType() != stored.RemnantsType {
		return nil, err
	}
	b, err := decode(at, n.Recording.GetArchivedFacts(), v.keys)
	if err == nil {
		v.reserve(b.size + len(n.Record.Wire))
		v.blocks[at] = b
	}
	return b, err
}

// eachBlock visits the blocks that have a term, the newest first, until visit returns false.
func (v *View) eachBlock(term uint32, visit func(*block) bool) error {
	if !v.Any() {
		return nil
	}
	return v.eachBlockAt(v.View.Lookup(0, graph.RemnantsTermKey(term)), visit)
}

func (v *View) eachBlockAt(positions iter.Seq2[graph.Position, error], visit func(*block) bool) error {
	for at, err := range positions {
		if err != nil {
			return err
		}
		if b, err := v.block(at); err != nil || b != nil && !visit(b) {
			return err
		}
	}
	return nil
}

func (v *View) live(rec graph.NodeRecord, found bool, err error) (graph.NodeRecord, bool, error) {
	if v.OnlyArchived && rec.Session != 0 && rec.Session != rec.Position {
		return graph.NodeRecord{}, false, err
	}
	return rec, found, err
}

// locate returns the block of an archived node, or nil, and its index there.
func (v *View) locate(at graph.Position) (*block, int, error) {
	b, err := v.block(StoredAt(at))
	index := int(at % (1 << indexBits))
	if b == nil || index >= len(b.nodes) {
		return nil, 0, err
	}
	return b, index, nil
}

// NodeAt implements [graph.View].
func (v *View) NodeAt(at graph.Position) (graph.NodeRecord, bool, error) {
	v.Budget.ChargeNode(uint64(at))
	if !IsArchived(at) {
		return v.live(v.View.NodeAt(at))
	}
	b, index, err := v.locate(at)
	if b == nil {
		return graph.NodeRecord{}, false, err
	}
	return b.record(index)
}

// NodeByID implements [graph.View].
func (v *View) NodeByID(id string) (graph.NodeRecord, bool, error) {
	rec, found, err := v.live(v.View.NodeByID(id))
	v.Budget.ChargeSeek()
	v.Budget.ChargeNode(uint64(rec.Position))
	if found || err != nil || id == "" {
		return rec, found, err
	}
	lookupErr := v.eachBlock(idTerm(id), func(b *block) bool {
		index, has := b.ids[id]
		if has {
			rec, found, err = b.record(index)
		}
		return !has
	})
	return rec, found, cmp.Or(err, lookupErr)
}

// Lookup implements [graph.View]. Archived nodes follow the live ones, and need a prefix of at least four bytes.
func (v *View) Lookup(session graph.Position, prefix []byte) iter.Seq2[graph.Position, error] {
	return func(yield func(graph.Position, error) bool) {
		if !v.OnlyArchived {
			for at, err := range v.View.Lookup(session, prefix) {
				if !yield(at, err) || err != nil {
					return
				}
			}
		}
		if session == 0 && len(prefix) >= 4 {
			v.LookupArchived(prefix)(yield)
		}
	}
}

// LookupArchived is Lookup without the live nodes.
func (v *View) LookupArchived(prefix []byte) iter.Seq2[graph.Position, error] {
	matches := func(key []byte) bool { return bytes.HasPrefix(key, prefix) }
	return func(yield func(graph.Position, error) bool) {
		err := v.eachBlock(keyTerm(prefix), func(b *block) bool {
			for _, i := range b.keys[keyTerm(prefix)] {
				if slices.ContainsFunc(b.nodes[i].Recording.Keys, matches) && !yield(b.position(i), nil) {
					return false
				}
			}
			return true
		})
		if err != nil {
			yield(0, err)
		}
	}
}

// Edges implements [graph.View]. Archived edges have no id and no position, so a walk cannot resume among them.
func (v *View) Edges(w graph.EdgeWalk) iter.Seq2[graph.EdgeRecord, error] {
	if !v.Any() {
		return v.View.Edges(w)
	}
	return func(yield func(graph.EdgeRecord, error) bool) {
		if !IsArchived(w.Node) {
			for e, err := range v.View.Edges(w) {
				if !yield(e, err) || err != nil {
					return
				}
			}
		}
		walk := &edgeWalk{EdgeWalk: w, view: v, yield: yield, seen: map[edgeKey]bool{}}
		if err := walk.run(); err != nil {
			yield(graph.EdgeRecord{}, err)
		}
	}
}

// LinkedTo returns about limit archived nodes that have an edge to a node outside sessions, which may have been deleted.
func (v *View) LinkedTo(id string, limit int) (positions []graph.Position, err error) {
	w := &edgeWalk{view: v}
	err = v.eachBlock(edgeTerm(id), func(b *block) bool {
		for _, e := range b.edges[id] {
			if from := w.end(b, e.FromNodeId).Position; IsArchived(from) {
				positions = append(positions, from)
			}
		}
		return len(positions) < limit
	})
	return positions, cmp.Or(err, w.err)
}

// EdgesKey returns the lookup key of the blocks that have an edge of a node outside sessions.
func EdgesKey(id string) []byte { return graph.RemnantsTermKey(edgeTerm(id)) }

// An edgeWalk yields the archived edges of a node whose other end exists.
type edgeWalk struct {
	graph.EdgeWalk
	view  *View
	yield func(graph.EdgeRecord, error) bool
	id    string
	// seen is needed because two archived sessions may both have an edge between them.
	seen map[edgeKey]bool
	err  error
}

type edgeKey struct {
	typ      pb.EdgeType
	from, to string
}

func (w *edgeWalk) run() error {
	if IsArchived(w.Node) {
		own, index, err := w.view.locate(w.Node)
		if own == nil {
			return err
		}
		w.id = own.nodes[index].Id
		if !w.visit(own) {
			return w.err
		}
	} else {
		n, err := stored.Decode(w.view.NodeAt(w.Node))
		if err != nil || n.Node == nil {
			return err
		}
		w.id = n.Id
	}
	err := w.view.eachBlock(edgeTerm(w.id), w.visit)
	return cmp.Or(err, w.err)
}

func (w *edgeWalk) visit(b *block) (more bool) {
	for _, e := range b.edges[w.id] {
		key := edgeKey{e.Type, e.FromNodeId, e.ToNodeId}
		nearEnd := key.from
		if w.Incoming {
			nearEnd = key.to
		}
		hasOtherType := w.Type != 0 && e.Type != w.Type
		if hasOtherType || nearEnd != w.id || w.seen[key] {
			continue
		}
		w.seen[key] = true
		from, to := w.end(b, key.from), w.end(b, key.to)
		rec := graph.EdgeRecord{
			Type: e.Type, From: from.Position, To: to.Position, FromSession: from.Session, ToSession: to.Session, Wire: graph.Encode(e),
		}
		hasBothEnds := rec.From != 0 && rec.To != 0
		if w.err != nil || hasBothEnds && !w.yield(rec, nil) {
			return false
		}
	}
	return true
}

// end returns the position and the session of a node, or zeros.
func (w *edgeWalk) end(b *block, id string) graph.NodeRecord {
	if index, has := b.ids[id]; has {
		return graph.NodeRecord{Position: b.position(index), Session: b.session}
	}
	rec, _, err := w.view.NodeByID(id)
	w.err = cmp.Or(w.err, err)
	return rec
}
