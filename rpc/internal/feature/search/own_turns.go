package search

// This file keeps the cost of a search for one user's turns close to the size of that user's history.

import (
	"iter"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Listing the turns of some sessions is worth its cost if they have at most minListedNodes nodes, or one node for every
// textsPerListedNode texts of the tenant.
const (
	minListedNodes     = 2048
	textsPerListedNode = 16
	// nodesPerSession is an estimate, used to skip a walk that would probably exceed the bound.
	nodesPerSession = 16
)

// requireOwnTurns lists the turns of the selected sessions, if only turns are wanted. That changes no result, but a search then
// skips the segments and the pages of documents that have none of them.
func (f *filter) requireOwnTurns(view graph.View, types []pb.NodeType) error {
	onlyTurns := len(types) > 0 && !slices.ContainsFunc(types, func(t pb.NodeType) bool { return !isTurn(t) })
	left := max(minListedNodes, int(f.texts)/textsPerListedNode)
	if !onlyTurns || len(f.owners) == 0 || len(f.owners)*nodesPerSession > left {
		return nil
	}
	if maps.Equal(f.owners, f.listedOwners) {
		f.required = append(f.required, []*postings{f.listedTurns})
		return nil
	}
	docs := make([][]posting, len(f.segments))
	for owner := range f.owners {
		for e, err := range turnsOf(view, owner) {
			left--
			if err != nil || left < 0 {
				return err
			}
			r, found, err := f.find(e.Position)
			if err != nil {
				return err
			}
			if found {
				docs[r.segment] = append(docs[r.segment], posting{int32(r.doc), once})
			}
		}
	}
	turns := &postings{}
	for _, members := range docs {
		slices.SortFunc(members, byDoc)
		turns.lists = append(turns.lists, encodeList(0, members, nil))
		turns.docs += len(members)
	}
	f.listedTurns = turns
	f.listedOwners = f.owners
	f.required = append(f.required, []*postings{turns})
	return nil
}

// turnsOf walks one type at a time, and so reads none of the session's spans, documents and context entries.
func turnsOf(view graph.View, session graph.Position) iter.Seq2[graph.Entry, error] {
	return func(yield func(graph.Entry, error) bool) {
		for _, t := range []pb.NodeType{promptType, responseType, toolType} {
			for e, err := range view.Walk(graph.Walk{Session: session, Type: t}) {
				if !yield(e, err) {
					return
				}
			}
		}
	}
}

// sharedIndex returns the index for the turns of a recall, and caches its pages, so that the steps of the recall read
// each page only once.
func (r *Run) sharedIndex() (*index, error) {
	if r.index == nil {
		x, err := openIndex(r.Rows.WithContext(r.ctx))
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
