package search

// This file keeps the cost of a search within one user's data close to the size of that user's history.

import (
	"iter"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// Listing the documents of some sessions is worth its cost if they have at most minListedNodes nodes, or one node for every
// textsPerListedNode texts of the tenant.
const (
	minListedNodes     = 2048
	textsPerListedNode = 16
	// nodesPerSession is an estimate, used to skip a walk that would probably exceed the bound.
	nodesPerSession = 16
)

// ownDocuments are the documents that a search for some types can rank among some sessions and memories.
type ownDocuments struct {
	owners map[graph.Position]bool
	types  [256]bool
	// docs has the documents of each segment, in order. It is nil if they are too many.
	docs [][]posting
}

// requireOwnDocuments narrows the filter to the documents of the selected sessions and memories. That changes no result,
// but a search then scores only those, and needs only the counts of the other segments.
func (f *filter) requireOwnDocuments(view graph.View) error {
	limit := max(minListedNodes, int(f.texts)/textsPerListedNode)
	if f.unrestricted || len(f.owners) == 0 || len(f.owners)*nodesPerSession > limit {
		return nil
	}
	if f.types != f.listed.types || !maps.Equal(f.owners, f.listed.owners) {
		docs, err := f.listOwnDocuments(view, limit)
		if err != nil {
			return err
		}
		f.listed = ownDocuments{owners: f.owners, types: f.types, docs: docs}
	}
	if f.listed.docs != nil {
		f.requireAmong(f.listed.docs)
		f.index = f.narrowedTo(f.listed.docs)
	}
	return nil
}

// requireAmong keeps only some documents of each segment.
func (f *filter) requireAmong(docs [][]posting) {
	members := &postings{}
	for _, inSegment := range docs {
		members.lists = append(members.lists, encodeList(0, inSegment, nil))
		members.docs += len(inSegment)
	}
	f.required = append(f.required, []*postings{members})
}

// listOwnDocuments returns nil if the owners have more than limit nodes.
func (f *filter) listOwnDocuments(view graph.View, limit int) ([][]posting, error) {
	var types []pb.NodeType
	for _, t := range searchable() {
		isMember := t != sessionType && stored.KindOf(t).Owner == stored.Session
		if isTurn(t) || isMember && f.types[t] { // a turn is ranked with its neighbors of any type
			types = append(types, t)
		}
	}
	docs := make([][]posting, len(f.segments))
	for owner := range f.owners {
		for at, err := range f.nodesOf(view, owner, types) {
			limit--
			if err != nil || limit < 0 {
				return nil, err
			}
			r, found, err := f.find(at)
			if err != nil {
				return nil, err
			}
			if found {
				docs[r.segment] = append(docs[r.segment], posting{int32(r.doc), once})
			}
		}
	}
	for i, members := range docs {
		slices.SortFunc(members, byDoc)
		docs[i] = slices.Compact(members)
	}
	return docs, nil
}

// nodesOf yields a memory, or a session and its members of some types. It walks one type at a time, and so reads none of
// the session's spans and context entries.
func (x *index) nodesOf(view graph.View, owner graph.Position, types []pb.NodeType) iter.Seq2[graph.Position, error] {
	return func(yield func(graph.Position, error) bool) {
		r, found, err := x.find(owner)
		if !yield(owner, err) || !found || x.segments[r.segment].nodeType(r.doc) != sessionType {
			return
		}
		for _, t := range types {
			for e, err := range view.Walk(graph.Walk{Session: owner, Type: t}) {
				if !yield(e.Position, err) {
					return
				}
			}
		}
	}
}

// narrowedTo returns a copy of the index whose postings list only some documents.
func (x *index) narrowedTo(docs [][]posting) *index {
	narrowed := *x
	narrowed.own = docs
	return &narrowed
}

// hasOwn reports whether postings can list a document of a segment.
func (x *index) hasOwn(segment int) bool { return x.own == nil || len(x.own[segment]) > 0 }

// sharedIndex returns the index for the turns of a recall, and caches its pages, so that the steps of the recall read
// each page only once.
func (r *Run) sharedIndex() (*index, error) {
	if r.index == nil {
		x, err := r.openIndex(r.Rows.WithContext(r.ctx))
		if err != nil {
			return nil, err
		}
		for _, s := range x.segments {
			s.buckets = map[int][]byte{}
		}
		r.index = x
	}
	return r.index, nil
}
