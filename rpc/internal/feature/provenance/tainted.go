package provenance

import (
	"bytes"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A Baseline is the result of [Baseline.Reach] in some state of the graph. [Extension.Apply] sets and advances it.
type Baseline struct {
	// The source is the node or the session with the id NodeID, the documents with one of the lookup keys, and those with
	// DocumentName as their source or id.
	NodeID       string
	DocumentKeys [][]byte
	DocumentName string
	// Since is the time from which reads have withheld the source, in Unix nanoseconds.
	Since int64

	// mu guards the fields below, which a [Taint] reads concurrently.
	mu        sync.RWMutex
	Reached   map[string]*Reached
	bySession map[graph.Position][]string
	// byCopyKey has the ids of the reached answers by the keys of their copies.
	byCopyKey map[string][]string
	// listed has, by node id, the commit timestamps at which other walks reached nodes.
	listed map[string]int64
	// Position and Instant are the last position and the commit timestamp of that state.
	Position graph.Position
	Instant  int64
}

// AddListed makes a [Taint] cover nodes that another walk had reached at an instant. The path to them may be gone.
func (b *Baseline) AddListed(ids []string, instant int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.listed == nil {
		b.listed = map[string]int64{}
	}
	for _, id := range ids {
		b.listed[id] = max(b.listed[id], instant)
	}
}

// CoverNewDocuments makes a [Taint] cover the dependents of the source documents after a position. A late span adds a
// document upstream of older nodes, which a Taint does not walk through. instant is the commit timestamp of the view.
func (b *Baseline) CoverNewDocuments(v graph.View, after graph.Position, instant int64) error {
	b.mu.RLock()
	after = max(after, b.Position)
	b.mu.RUnlock()
	var seeds []Reached
	for _, key := range b.DocumentKeys {
		for at, err := range v.Lookup(0, key) {
			if err != nil {
				return err
			}
			if at <= after {
				break
			}
			n, err := stored.Decode(v.NodeAt(at))
			if err != nil {
				return err
			}
			if n.GetType() == stored.DocumentType {
				seeds = append(seeds, Reached{ID: n.Id})
			}
		}
	}
	if len(seeds) == 0 {
		return nil
	}
	reached, err := b.reachBeyond(v, seeds, b.hasReached)
	b.AddListed(slices.Collect(maps.Keys(reached)), instant)
	return err
}

func (b *Baseline) covers(r *reader, n *node) bool {
	isKnown := b.hasReached(n) || b.isListed(n)
	return isKnown || b.isSource(n) || b.originalOf(r, n) != ""
}

// originalOf returns the id of a reached answer of which a node is a resent copy, or "".
func (b *Baseline) originalOf(r *reader, n *node) string {
	b.mu.RLock()
	defer b.mu.RUnlock()
	for _, key := range n.keys {
		for _, id := range b.byCopyKey[string(key)] {
			if original := b.Reached[id]; r.mayBeCopyOf(n, id, original.circumstances) {
				return id
			}
		}
	}
	return ""
}

func (b *Baseline) isSource(n *node) bool {
	if b.NodeID != "" && (n.Id == b.NodeID || n.SessionId == b.NodeID) {
		return true
	}
	if b.DocumentName != "" && (n.source == b.DocumentName || n.documentID == b.DocumentName) {
		return true
	}
	for _, key := range n.keys {
		if slices.ContainsFunc(b.DocumentKeys, func(k []byte) bool { return bytes.Equal(k, key) }) {
			return true
		}
	}
	return false
}

func (b *Baseline) isListed(n *node) bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	instant, ok := b.listed[n.Id]
	return ok && n.updated <= instant
}

// hasReached reports whether the current version of a node is in Reached. A node that is only listed does not count,
// because an extension has yet to follow it.
func (b *Baseline) hasReached(n *node) bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.Reached[n.Id] != nil && n.updated <= b.Instant // a put replaces the value and the sources of a memory
}

// A Taint decides whether nodes depend on the sources of some baselines. It walks upstream only through the nodes that
// were written since those baselines, so its cost grows neither with the history of a node nor with the reach of a
// source.
type Taint struct {
	reader    *reader
	baselines []*Baseline
	// position and instant are the Position and Instant of the oldest baseline.
	position graph.Position
	instant  int64
	clean    map[*node]bool
}

// NewTaint returns a Taint for one view.
func NewTaint(v graph.View, baselines []*Baseline) *Taint {
	t := &Taint{reader: newUnboundedReader(recorded.WithRemnants(v)), baselines: baselines, clean: map[*node]bool{}}
	for i, b := range baselines {
		b.mu.RLock()
		if i == 0 || b.Instant < t.instant {
			t.position = b.Position
			t.instant = b.Instant
		}
		b.mu.RUnlock()
	}
	return t
}

// Source returns the index of a baseline whose source has reached a node, or -1.
func (t *Taint) Source(id string) (int, error) {
	start := t.reader.byID(id)
	if start == nil || t.clean[start] {
		return -1, t.reader.err
	}
	if i := t.covering(start); i >= 0 || !t.mayHaveChanged(start, true) {
		return i, t.reader.err
	}
	queue, queued := []*node{start}, map[*node]bool{start: true}
	for next := 0; next < len(queue); next++ {
		n := queue[next]
		isNew := n.at > t.position || n.updated > t.instant
		for l := range t.reader.sources(n, isNew) {
			source := l.node
			if queued[source] || t.clean[source] {
				continue
			}
			if i := t.covering(source); i >= 0 {
				return i, t.reader.err
			}
			if t.mayHaveChanged(source, n.Type == memoryType) {
				queue = append(queue, source)
				queued[source] = true
			}
		}
	}
	maps.Copy(t.clean, queued)
	return -1, t.reader.err
}

func (t *Taint) covering(n *node) int {
	return slices.IndexFunc(t.baselines, func(b *Baseline) bool { return b.covers(t.reader, n) })
}

// mayHaveChanged reports whether a node may have sources that a baseline did not see. An older node gains a source
// through a late span or edge, which shows only in the update time of its session. That time is checked only if
// askSession is set, because checking it for every message of a context would make the walk quadratic.
func (t *Taint) mayHaveChanged(n *node, askSession bool) bool {
	isStoredMemory := n.at != 0 && n.Type == memoryType
	if remnants.StoredAt(n.at) > t.position || isStoredMemory {
		return true
	}
	if !askSession || n.session == 0 {
		return false
	}
	state, _, err := t.reader.view.Session(n.session)
	return t.reader.spend(0, err) && state.Updated > t.instant
}

// sources yields the nodes from which [Baseline.Reach] gets to a node in one step. The members of a session that is the source
// of a memory are yielded only if the memory is new.
func (r *reader) sources(n *node, isNew bool) iter.Seq[link] {
	follow := []neighbours{memorySources} // a memory has no edges and no context
	if n.Type != memoryType {
		follow = nil
		for _, relation := range relations {
			follow = append(follow, relation.upstream)
		}
	} else if isNew {
		follow = append(follow, membersOfSources, quotedDocuments)
	}
	return func(yield func(link) bool) {
		for _, next := range follow {
			for l := range next(r, n) {
				if carries(l.node, n) && !yield(l) {
					return
				}
			}
		}
	}
}

// membersOfSources is the inverse of sessionMemories.
func membersOfSources(r *reader, m *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		for _, id := range m.sourceIDs {
			session := r.byID(id)
			if session == nil || session.Type != sessionType {
				continue
			}
			for l := range members(r, session) {
				if l.node.created <= m.updated && !yield(link{node: l.node, relation: derivedFromSession, inferred: true}) {
					return
				}
			}
		}
	}
}
