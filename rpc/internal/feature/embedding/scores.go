package embedding

import (
	"context"
	"errors"
	"math"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

const (
	// maxMatches bounds the nodes that are hits by their vector alone, and maxScored those that get a score.
	maxMatches = 64
	maxScored  = 1000
	// If at least minBaselineNodes nodes are scored, the last one is assumed to be unrelated to the query.
	minBaselineNodes = 100
)

// scoresOf turns the result of [Query.nearest] into a signal. Models differ in the similarity that they give to
// unrelated texts, so the values are scaled to the range between the last and the first scored node.
func scoresOf(nearest []Neighbor, floor float64, admits func(graph.Position) (bool, error)) (search.Scores, error) {
	scores := search.Scores{Matches: map[graph.Position]float64{}, Boosts: map[graph.Position]float64{}}
	var scored []Neighbor
	for _, n := range mostSimilarFirst(nearest) {
		if n.Similarity <= 0 || len(scored) == maxScored {
			break
		}
		if ok, err := admits(n.Position); err != nil {
			return scores, err
		} else if ok {
			scored = append(scored, n)
		}
	}
	if len(scored) == 0 {
		return scores, nil
	}
	low, high := 0.0, max(scored[0].Similarity, floor)
	if last := scored[len(scored)-1].Similarity; len(scored) >= minBaselineNodes {
		low = min(last, floor*0.9) // so that a match has a value above 0
	}
	for i, n := range scored {
		if value := (n.Similarity - low) / (high - low); i < maxMatches && n.Similarity >= floor {
			scores.Matches[n.Position] = value
		} else {
			scores.Boosts[n.Position] = value
		}
	}
	return scores, nil
}

// Embed is a [search.Embedder]. It logs a failure, which callers must not see because it may name internal addresses.
func (j *Job) Embed(ctx context.Context, text string, forRecall bool) (search.QueryVector, error) {
	query, err := j.Client.Query(ctx, text, forRecall)
	if err == nil && query == nil {
		return nil, nil // not an interface that holds a nil pointer
	}
	if err == nil {
		return query, nil
	}
	switch {
	case ctx.Err() != nil, errors.Is(err, outbound.ErrOpen):
	case j.Client.IsLocal(): // the query was shed, or timed out on a node that lacks CPU
		if j.overload.recordShed() {
			j.Logger.Warn("the local embedding model is overloaded; some queries rank by words: add CPU or nodes, or set --embedding-url")
		}
	default:
		j.Logger.Warn("embedding a query failed", "error", err)
	}
	return nil, err
}

// Scores implements [search.QueryVector].
func (q *Query) Scores(view *store.View, nodes search.Positions, admits func(graph.Position) (bool, error)) (search.Scores, []string, error) {
	nearest, warnings, err := q.nearest(view, nodes)
	if err != nil {
		return search.Scores{}, nil, err
	}
	scores, err := scoresOf(nearest, q.client.MinSimilarity, admits)
	if q.client.IsLocal() {
		scores.Compared = q.compared(view, nearest)
	}
	return scores, warnings, err
}

// compared returns a test of whether [Query.nearest] has compared a node. It applies only to the nodes that were searched.
func (q *Query) compared(view *store.View, nearest []Neighbor) func(graph.Position) (bool, error) {
	oldest := graph.Position(math.MaxInt64)
	for _, n := range nearest {
		oldest = min(oldest, n.Position)
	}
	return func(at graph.Position) (bool, error) {
		v, _, err := view.Vector(at)
		return at >= oldest && q.isOfModel(v), err
	}
}
