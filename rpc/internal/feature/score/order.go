package score

// This file orders the scores of one commit. They have the same time in the index, and archival changes their positions.

import (
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A visitor takes a score with the place from which a page resumes after it.
type visitor func(stored.Node, graph.Place) (more bool, err error)

func placeOf(n stored.Node) graph.Place {
	return graph.Place{Time: graph.Time(n.Node), Position: n.Record.Position}
}

// eachInOrder visits the candidates after a cursor, newest first.
func (f *filter) eachInOrder(after *graph.Place, visit visitor) error {
	key := f.lookupKey()
	byTime := key == nil || f.ordersByTime(key) // otherwise the lookup index gives the order
	from := after
	if after != nil && byTime {
		from = &graph.Place{Time: after.Time, Position: math.MaxInt64}
	}
	var commit []stored.Node
	for n, err := range f.candidates(from) {
		if err != nil {
			return err
		}
		endsGroup := !byTime || len(commit) == maxBatch
		if len(commit) > 0 && (endsGroup || graph.Time(n.Node) != graph.Time(commit[0].Node)) {
			if more, err := visitCommit(commit, after, visit); err != nil || !more {
				return err
			}
			commit = commit[:0]
		}
		f.cursor.Observe(placeOf(n))
		commit = append(commit, n)
	}
	_, err := visitCommit(commit, after, visit)
	return err
}

// visitCommit visits the scores of one commit that follow a cursor, the latest created first. The nth score in that
// order takes the nth place of the commit, so the order does not depend on which score has which position.
func visitCommit(commit []stored.Node, after *graph.Place, visit visitor) (more bool, err error) {
	sorted := slices.SortedStableFunc(slices.Values(commit), func(a, b stored.Node) int {
		return b.Recording.GetScore().GetCreatedAt().AsTime().Compare(a.Recording.GetScore().GetCreatedAt().AsTime())
	})
	for i, n := range sorted {
		place := placeOf(commit[i])
		if after != nil && place.Time == after.Time && place.Position >= after.Position {
			continue
		}
		if more, err := visit(n, place); err != nil || !more {
			return false, err
		}
	}
	return true, nil
}
