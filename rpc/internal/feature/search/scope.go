package search

// A search of Ada's data must have all her writes, but need not wait until the calls of Bob are indexed. This file decides
// which unindexed changes such a search applies in memory. Bob's documents may then be missing or outdated in the index.
// They cannot be hits, because every filter by metadata also reads the session or the memory from the newest nodes.

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	// maxScopedBytes bounds the nodes of its scope that one reader indexes. With more, it waits for the indexer.
	maxScopedBytes = 256 << 10
	// editFactor weighs the old version of a node, because each of its words may rewrite a page of postings.
	editFactor = 8
	// In an index of fewer than smallIndexTexts, a few more texts would change the weights of words noticeably. A reader
	// then also indexes up to maxScopedBytes outside its scope.
	smallIndexTexts = 2000
)

// A Scope bounds what the searches of a run can return. The zero Scope has everything.
type Scope struct {
	// Metadata has the entries of the sessions. The scope also has each memory without another value under those keys.
	Metadata selection.Metadata
	// MemoriesOnly is true if the scope has no sessions.
	MemoriesOnly bool
}

// entries returns the metadata without the conditions that a key is absent.
func (s Scope) entries() selection.Metadata {
	entries := maps.Clone(s.Metadata)
	maps.DeleteFunc(entries, func(_, value string) bool { return value == "" })
	return entries
}

// forIndexer returns nil if the scope is too wide for a reader to index.
func (s Scope) forIndexer() derived.Scope {
	entries := s.entries()
	if len(entries) == 0 && !s.MemoriesOnly {
		return nil
	}
	return func(rows *derived.Tx) (derived.ChangeTest, error) {
		x, err := openIndex(rows)
		if err != nil {
			return nil, err
		}
		f := &changeFilter{
			entries: entries, memoriesOnly: s.MemoriesOnly, view: rows.Snapshot().View(rows.Tenant), digester: x.digester(),
			sessions: map[graph.Position]bool{}, ownBytesLeft: maxScopedBytes,
		}
		if x.texts < smallIndexTexts {
			f.otherBytesLeft = maxScopedBytes
		}
		return f.needs, nil
	}
}

// A changeFilter selects the changes that one reader indexes.
type changeFilter struct {
	entries      selection.Metadata
	memoriesOnly bool
	view         graph.View
	digester     subject.Digester
	// sessions caches hasSession.
	sessions                     map[graph.Position]bool
	ownBytesLeft, otherBytesLeft int // what it may still index inside its scope, and outside
}

// needs implements [derived.ChangeTest].
func (f *changeFilter) needs(c derived.Change) (bool, error) {
	switch t := cmp.Or(c.New, c.Old).Type; {
	case t == agentType: // a query may name it, and it has no document
		return true, nil
	case !isIndexed(t) && t != stored.ChunkType:
		return false, nil
	}
	hadNode, err := f.hasNode(c.Old)
	if err != nil {
		return false, err
	}
	hasNode, err := f.hasNode(c.New)
	if err != nil {
		return false, err
	}
	if !hadNode && !hasNode {
		f.otherBytesLeft -= indexingBytes(c)
		return f.otherBytesLeft >= 0, nil
	}
	f.ownBytesLeft -= indexingBytes(c)
	if f.ownBytesLeft < 0 {
		return false, derived.ErrMustWait
	}
	return true, nil
}

func indexingBytes(c derived.Change) (bytes int) {
	if c.Old != nil {
		bytes += editFactor * len(c.Old.Wire)
	}
	if c.New != nil {
		bytes += len(c.New.Wire)
	}
	return bytes
}

// hasNode reports whether a version of a node, which may be nil, may be in the scope.
func (f *changeFilter) hasNode(v *store.NodeVersion) (bool, error) {
	switch {
	case v == nil:
		return false, nil
	case v.Type == stored.MemoryType:
		return f.hasMemory(v)
	case f.memoriesOnly:
		return false, nil
	}
	session := v.Session
	if v.Type == sessionType {
		session = v.Position
	}
	if has, known := f.sessions[session]; known {
		return has, nil
	}
	has, err := f.hasSession(session)
	f.sessions[session] = has
	return has, err
}

// hasMemory also accepts a memory whose entry a plugin has changed, because the reply warns of it.
func (f *changeFilter) hasMemory(v *store.NodeVersion) (bool, error) {
	n, err := v.Node()
	if err != nil {
		return false, err
	}
	metadata := f.digester.AsSent(f.digester.ResolveMemory(n), f.digester.Unlisted(n), f.entries)
	for filterKey, value := range f.entries {
		hasKey := slices.ContainsFunc(subject.Keys(filterKey), func(key string) bool { return metadata[key] != "" })
		if hasKey && !f.mayMatch(metadata, selection.Metadata{filterKey: value}) {
			return false, nil
		}
	}
	return true, nil
}

// hasSession tests the newest metadata of a session. It fails with [derived.ErrMustWait] for a session that was sent the
// entries but does not show them: the warning about that one comes from the usage index.
func (f *changeFilter) hasSession(at graph.Position) (bool, error) {
	n, err := stored.Decode(f.view.NodeAt(at))
	if err != nil || n.Node == nil {
		return false, err
	}
	metadata, err := f.digester.Resolve(f.view, n.Node)
	if err != nil {
		return false, err
	}
	if f.mayMatch(metadata, f.entries) {
		return true, nil
	}
	state, _, err := f.view.Session(at)
	if err != nil || state.SubjectDigests == "" {
		return false, err
	}
	digests := slices.Collect(subject.Each(state.SubjectDigests))
	if f.mayMatch(f.digester.AsSent(metadata, digests, f.entries), f.entries) {
		return false, derived.ErrMustWait
	}
	return false, nil
}

// mayMatch also accepts a masked value whose original is unknown, because the reply warns of it.
func (f *changeFilter) mayMatch(metadata subject.Resolved, wanted selection.Metadata) bool {
	lookup := subject.Lookup{Digester: f.digester}
	return lookup.Has(metadata, wanted) || len(lookup.Warnings()) > 0
}

// applyInReader applies changes to the rows of one reader, without merging segments. It takes the stamps from the segments
// that it writes: the indexer may give the same stamps to other contents, whose counts the cache would then confuse.
func applyInReader(tx *derived.Tx, changes []derived.Change) error {
	before, err := openIndex(tx)
	if err != nil {
		return err
	}
	stamps := map[uint64]uint64{}
	for _, s := range before.segments {
		stamps[s.id] = s.stamp()
	}
	if err := (&writer{analyzer: new(analyzer)}).apply(tx, changes); err != nil {
		return err
	}
	after, err := openIndex(tx)
	if err != nil {
		return err
	}
	for _, s := range after.segments {
		if s.stamp() != stamps[s.id] {
			s.latest = math.MaxInt64
		}
	}
	after.saveDirectory()
	return nil
}
