package search

// This file has the labels of memories, and selects memories by them without reading a node.

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

func (x *index) digester() subject.Digester {
	return subject.Digester{Key: x.tx.Secret, Tenant: x.tx.Tenant}
}

// memoryLabels returns the labels of a memory, or nil if the node is not a memory.
func (x *index) memoryLabels(n *pb.Node) (labels []term) {
	m := stored.Memory(n)
	if m == nil {
		return nil
	}
	for depth := range len(m.Namespace) + 1 {
		labels = append(labels, label("namespace", m.Namespace[:depth]...))
	}
	for key, resolved := range x.digester().ResolveMemory(n) {
		labels = append(labels, label("memory key", key))
		for _, value := range subject.Listed(resolved) {
			labels = append(labels, label("memory entry", key, value))
		}
	}
	if m.Pinned {
		labels = append(labels, label("pinned"))
	}
	if m.SupersededBy != "" || strings.TrimSpace(graph.WithoutRecalled(graph.MemoryValue(m))) == "" {
		labels = append(labels, label("not recalled"))
	}
	return labels
}

// entryLabels returns the labels of the memories that may match an entry of a filter.
func (x *index) entryLabels(filterKey, value string) (labels []term) {
	for _, key := range subject.Keys(filterKey) {
		for _, listed := range x.digester().Sought(key, value) {
			labels = append(labels, label("memory entry", key, listed))
		}
	}
	return labels
}

// A MemoryFilter selects memories. A masked entry may match although its original differs, and expired memories match, so
// the caller checks the nodes that it reads.
type MemoryFilter struct {
	// Namespace is a prefix.
	Namespace []string
	// Metadata are entries that a memory must have or, with KeysOptional, must not have with another value.
	Metadata     map[string]string
	KeysOptional bool
	// Recallable leaves out superseded memories, and those that consist of recalled text.
	Recallable bool
	PinnedOnly bool
}

// Memories is a set of memories in one snapshot of the index.
type Memories struct {
	*index
	// docs has the members of each segment, in order. size counts them all.
	docs [][]posting
	size int
}

// SelectMemories returns the memories that pass a filter.
func (r *Run) SelectMemories(f MemoryFilter) (*Memories, error) {
	x, err := r.openIndex(r.Rows.Tx)
	if err != nil {
		return nil, err
	}
	first := []term{label("namespace", f.Namespace...)}
	if keys := slices.Sorted(maps.Keys(f.Metadata)); len(f.Namespace) == 0 && len(keys) > 0 && !f.KeysOptional {
		key := keys[len(keys)-1] // subject.User, if the filter has it
		first = x.entryLabels(key, f.Metadata[key])
	}
	s, err := x.memoriesWith(first...)
	if err != nil {
		return nil, err
	}
	for key, value := range f.Metadata {
		matching, err := s.with(s.entryLabels(key, value)...)
		if err != nil {
			return nil, err
		}
		if f.KeysOptional && matching.size < s.size {
			var keys []term
			for _, key := range subject.Keys(key) {
				keys = append(keys, label("memory key", key))
			}
			keyed, err := s.with(keys...)
			if err != nil {
				return nil, err
			}
			matching = s.without(keyed.without(matching))
		}
		s = matching
	}
	if f.Recallable {
		others, err := s.with(label("not recalled"))
		if err != nil {
			return nil, err
		}
		s = s.without(others)
	}
	if f.PinnedOnly {
		return s.Pinned()
	}
	return s, nil
}

// memoriesWith returns the memories that have any of the labels.
func (x *index) memoriesWith(labels ...term) (*Memories, error) {
	p, err := x.postingsOfAny(labels)
	s := &Memories{index: x, size: p.docs}
	for _, l := range p.lists {
		s.docs = append(s.docs, l.decode(nil))
	}
	return s, err
}

// Pinned returns the members that are pinned.
func (s *Memories) Pinned() (*Memories, error) { return s.with(label("pinned")) }

// with returns the members that have any of the terms. It reads only the segments that have a member.
func (s *Memories) with(terms ...term) (*Memories, error) {
	found := &Memories{index: s.index, docs: make([][]posting, len(s.docs))}
	for i, members := range s.docs {
		if len(members) == 0 {
			continue
		}
		l, err := s.listOfAny(s.segments[i], rangesOf(terms))
		if err != nil {
			return nil, err
		}
		found.docs[i] = s.members(i, l)
		found.size += len(found.docs[i])
	}
	return found, nil
}

// members returns the postings of a segment's list whose documents are in the set.
func (s *Memories) members(segment int, l list) []posting {
	return l.only(s.docs[segment]).decode(nil)
}

// without returns the members that are not in a subset.
func (s *Memories) without(subset *Memories) *Memories {
	rest := &Memories{index: s.index, docs: make([][]posting, len(s.docs)), size: s.size - subset.size}
	for i, members := range s.docs {
		unwanted := subset.docs[i]
		for _, p := range members {
			if len(unwanted) > 0 && unwanted[0].doc == p.doc {
				unwanted = unwanted[1:]
			} else {
				rest.docs[i] = append(rest.docs[i], p)
			}
		}
	}
	return rest
}

// within returns the postings of p whose documents are in the set. p covers only some segments: p.lists[n] belongs to
// the segment numbers[n].
func (s *Memories) within(p *postings, numbers []int) *postings {
	found := *p
	found.lists, found.docs = make([]list, len(s.docs)), 0
	for n, i := range numbers {
		docs := s.members(i, p.lists[n])
		found.lists[i], found.docs = encodeList(0, docs, nil), found.docs+len(docs)
	}
	return &found
}

// NewestFirst yields the positions of the members. It stops after an error.
func (s *Memories) NewestFirst() iter.Seq2[graph.Position, error] {
	return func(yield func(graph.Position, error) bool) {
		for i, members := range slices.Backward(s.docs) {
			for _, p := range slices.Backward(members) {
				d, err := s.document(ref{i, int(p.doc)})
				if !yield(d.position, err) || err != nil {
					return
				}
			}
		}
	}
}

// restrictMemories keeps only the members of a set. A nil set restricts nothing.
func (f *filter) restrictMemories(s *Memories) {
	if s != nil {
		f.requireAmong(s.docs)
	}
}
