package search

// This file finds the best memories of a scope. It reads no node and no vector outside that scope.

import (
	"cmp"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A RankedMemory is a memory with its relevance to a question.
type RankedMemory struct {
	*pb.Node
	Relevance float64
	// dated is how well its time matches the question.
	dated float64
}

// RankMemories returns up to limit memories by words and as many by vectors, best first. Among equals, the memory that
// was said last comes first.
func (r *Run) RankMemories(q *Question, scope *Memories, limit int, accept func(*pb.Node) bool) ([]RankedMemory, error) {
	if err := r.startScanning(); err != nil {
		return nil, err
	}
	defer r.stopScanning()
	if err := q.lookIn(scope); err != nil {
		return nil, err
	}
	byWords, err := q.estimateByWords(scope)
	if err != nil {
		return nil, err
	}
	if scope.size > 0 {
		if q.margins, err = r.margins(q.asked, scope.NewestFirst()); err != nil {
			return nil, err
		}
	}
	var ranked []RankedMemory
	accepted := map[graph.Position]bool{}
	for _, estimates := range []map[graph.Position]float64{byWords, q.margins} {
		best := slices.SortedFunc(maps.Keys(estimates), func(a, b graph.Position) int {
			return cmp.Or(cmp.Compare(estimates[b], estimates[a]), cmp.Compare(b, a))
		})
		for i, taken := 0, 0; i < min(len(best), maxCandidates) && taken < limit; i++ {
			if accepted[best[i]] {
				taken++
				continue
			}
			n, err := stored.Decode(r.State.Graph.NodeAt(best[i]))
			if err = cmp.Or(err, r.ctx.Err()); err != nil {
				return nil, err
			}
			if stored.Memory(n.Node) != nil && accept(n.Node) {
				accepted[best[i]] = true
				taken++
				ranked = append(ranked, RankedMemory{n.Node, q.MemoryRelevance(n), q.times.match(saidAt(n.Node))})
			}
		}
	}
	slices.SortStableFunc(ranked, func(a, b RankedMemory) int {
		return cmp.Or(cmp.Compare(b.Relevance, a.Relevance), cmp.Compare(b.dated, a.dated), cmp.Compare(saidAt(b.Node), saidAt(a.Node)))
	})
	return ranked, nil
}

func saidAt(n *pb.Node) int64 { return stored.SaidAt(stored.Memory(n)).AsTime().UnixNano() }

// estimateByWords scores the members that have a word of the question, from the index alone.
func (q *Question) estimateByWords(scope *Memories) (map[graph.Position]float64, error) {
	estimates := map[graph.Position]float64{}
	for segment, members := range scope.docs {
		weights := map[int32]float64{}
		for _, c := range q.clues {
			for _, p := range c.lists[segment].decode(nil) {
				weights[p.doc] += c.weight
			}
		}
		for _, p := range members {
			if weights[p.doc] == 0 && !q.onlyTime {
				continue
			}
			d, err := scope.document(ref{segment, int(p.doc)})
			if err != nil {
				return nil, err
			}
			dated := q.times.match(d.time)
			estimates[d.position] = weights[p.doc]*saturate(1, float64(max(d.length/passageWords, 1)))*(1+dated) + dated
		}
	}
	return estimates, nil
}

// Snippet returns the passage of a memory's text that matches the question best.
func (q *Question) Snippet(text string) string {
	if len(text) <= snippetRunes {
		return text
	}
	a := analyzers.Get().(*analyzer)
	defer analyzers.Put(a)
	s := &searcher{analyzer: a, query: q.query}
	for _, c := range q.clues[:min(len(q.clues), maxTerms)] {
		s.terms = append(s.terms, c.postings)
	}
	hit := &pb.SearchHit{}
	s.snippet(hit, []field{{text: graph.WithoutRecalled(plainText(text))}})
	return hit.Snippet
}
