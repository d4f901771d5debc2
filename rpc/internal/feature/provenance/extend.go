package provenance

// This file brings baselines up to date, at a cost that grows with the number of changes, not with the number of nodes
// that a source has reached.

import (
	"bytes"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

// An Extension is the difference between a baseline and a later state. Only one goroutine may extend a baseline.
type Extension struct {
	Of *Baseline
	// Seeds are the affected nodes at which the search for dependents starts. The caller may supply initial seeds.
	Seeds []Reached
	// Reached has the nodes that are new to the baseline, and may also have nodes that the baseline already contains.
	Reached map[string]*Reached
	// Replaced has the ids of the baseline's memories that were put again, which replaces their values and sources.
	// Apply removes them from the baseline, unless the extension's Reached shows that the new version is affected too.
	Replaced map[string]bool
}

// Extend completes extensions from the nodes that were created, changed or linked since their baselines.
func Extend(v graph.View, extensions []*Extension, changed []graph.Position) error {
	for _, e := range extensions {
		e.Replaced = map[string]bool{}
	}
	sessions := map[graph.Position]bool{}
	r := newUnboundedReader(recorded.WithRemnants(v))
	for _, at := range changed {
		n := r.byPosition(at)
		if n == nil {
			continue
		}
		// Replace a reader whose cache is full, to bound memory. Do so only at the first changed node of a session,
		// because the nodes of a session share cached reads, and never after an error, which would be lost.
		if !sessions[n.session] && len(r.ids) > maxCachedNodes && r.err == nil {
			r = newUnboundedReader(recorded.WithRemnants(v))
		}
		sessions[n.session] = true
		if !HasContent(n.Type) {
			continue
		}
		// true treats a changed memory as new, so that its sources include the members of its source sessions and the
		// documents that it quotes.
		sources := slices.Collect(r.sources(n, true))
		for _, e := range extensions {
			e.examine(r, n, sources)
		}
	}
	// Position 0 stands for the nodes that are in no session.
	delete(sessions, 0)
	for _, e := range extensions {
		// A span, edge or context entry that arrives late can link older nodes of its session, which are not in
		// changed. So the search starts again from every reached node of each changed session.
		for _, session := range slices.Sorted(maps.Keys(sessions)) {
			for _, id := range e.Of.bySession[session] {
				e.Seeds = append(e.Seeds, *e.Of.Reached[id])
			}
		}
		var err error
		e.Reached, err = e.Of.reachBeyond(v, e.Seeds, e.Of.hasReached)
		if err != nil {
			return err
		}
	}
	return r.err
}

// examine makes a changed node a seed if it is affected itself or through one of its sources.
func (e *Extension) examine(r *reader, n *node, sources []link) {
	b := e.Of
	// The baseline has this version of the node. The node may have moved to another session or have been restored from
	// an archive, so it becomes a seed, which updates its place and finds its dependents again.
	if b.hasReached(n) {
		e.Seeds = append(e.Seeds, *b.Reached[n.Id])
		return
	}
	// b.Reached has an entry although hasReached is false, so the entry is for an earlier version of a memory.
	if b.Reached[n.Id] != nil {
		e.Replaced[n.Id] = true
	}
	if b.isSource(n) {
		e.Seeds = append(e.Seeds, Reached{ID: n.Id})
		return
	}
	// The seed takes the first reached source whose whole path is recorded. A path with an inferred relation is kept
	// only until another reached source is found, because a node is Inferred only if all paths to it are.
	var seed *Reached
	if id := b.originalOf(r, n); id != "" {
		seed = &Reached{ID: n.Id, ViaID: id, Relation: resentFrom, Inferred: true}
	}
	for _, l := range sources {
		if b.hasReached(l.node) && (seed == nil || seed.Inferred) {
			inferred := l.inferred || b.Reached[l.node.Id].Inferred
			seed = &Reached{ID: n.Id, ViaID: l.node.Id, Relation: l.relation, Inferred: inferred}
		}
	}
	if seed != nil {
		e.Seeds = append(e.Seeds, *seed)
	}
}

// Apply merges the extension into its baseline, which then describes the state with the given last position and commit
// timestamp.
func (e *Extension) Apply(position graph.Position, instant int64) {
	b := e.Of
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.Reached == nil {
		b.Reached = map[string]*Reached{}
		b.bySession = map[graph.Position][]string{}
		b.byCopyKey = map[string][]string{}
	}
	for id := range e.Replaced {
		delete(b.Reached, id)
	}
	for id, r := range e.Reached {
		old := b.Reached[id]
		if r.Session != 0 && (old == nil || old.Session != r.Session) {
			b.bySession[r.Session] = append(b.bySession[r.Session], id)
		}
		b.Reached[id] = r
		for _, key := range r.copyKeys {
			if old == nil || !slices.ContainsFunc(old.copyKeys, func(k []byte) bool { return bytes.Equal(k, key) }) {
				b.byCopyKey[string(key)] = append(b.byCopyKey[string(key)], id)
			}
		}
	}
	b.Position = position
	b.Instant = instant
}
