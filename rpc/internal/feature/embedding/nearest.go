package embedding

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// MaxCompared bounds the vectors that one search reads. There is no approximate index.
const MaxCompared = 250_000

// A Query is the vector of a search.
type Query struct {
	model  uint64
	values []byte
	norm   float64
}

// Query embeds the text of a search. It fails within a few seconds if the endpoint does not answer.
func (c *Client) Query(ctx context.Context, text string) (*Query, error) {
	// Later than the client's own timeout, which the circuit breaker counts as a failure.
	ctx, cancel := context.WithTimeout(ctx, queryTimeout+time.Second)
	defer cancel()
	vectors, err := c.embed(ctx, c.queries, graph.EmbeddingText(&pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{Content: text}}}))
	if err != nil {
		return nil, err
	}
	_, square := products(vectors[0], vectors[0])
	return &Query{model: c.model, values: vectors[0], norm: math.Sqrt(float64(square))}, nil
}

// products returns a·b and b·b for int8 vectors of equal length. With maxDimensions neither overflows.
func products(a, b []byte) (ab, bb int32) {
	b = b[:len(a)]
	for i, x := range a {
		y := int32(int8(b[i]))
		ab, bb = ab+int32(int8(x))*y, bb+y*y
	}
	return ab, bb
}

// A Neighbor is a node and the cosine similarity of its vector to a query.
type Neighbor struct {
	Position   graph.Position
	Similarity float64
}

// Nearest returns the nodes with a positive similarity, most similar first. They include nodes under a tombstone. If
// session is not 0, only its members are compared. complete is false if there were more than MaxCompared vectors, of which
// it took the newest.
func (q *Query) Nearest(view *store.View, session graph.Position) (all []Neighbor, complete bool, err error) {
	read := 0
	compare := func(v store.Vector) bool {
		if read++; read > MaxCompared {
			return false
		}
		if v.Model == q.model && len(v.Values) == len(q.values) {
			if ab, bb := products(q.values, v.Values); ab > 0 {
				all = append(all, Neighbor{v.Position, float64(ab) / q.norm / math.Sqrt(float64(bb))})
			}
		}
		return true
	}
	if session == 0 {
		err = view.Vectors(compare)
	} else {
		err = sessionVectors(view, session, compare)
	}
	slices.SortFunc(all, func(a, b Neighbor) int {
		return cmp.Or(cmp.Compare(b.Similarity, a.Similarity), cmp.Compare(b.Position, a.Position))
	})
	return all, read <= MaxCompared, err
}

func sessionVectors(view *store.View, session graph.Position, fn func(store.Vector) bool) error {
	for e, err := range view.Walk(graph.Walk{Session: session}) {
		if err != nil {
			return err
		}
		if !hasText(e.Type) {
			continue
		}
		if v, ok, err := view.Vector(e.Position); err != nil || ok && !fn(v) {
			return err
		}
	}
	return nil
}
