package embedding

import (
	"container/heap"
	"context"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// MaxCompared bounds the vectors that one search reads. There is no approximate index.
const MaxCompared = 250_000

// A Query is the vector of a search.
type Query struct {
	client *Client
	values []byte
	norm   float64
	// calibration is nil if margins are those of the plain cosine.
	calibration *calibration
}

// Query embeds the text of a search. It fails within a few seconds if the endpoint does not answer. The query is nil
// if the local model is not loaded, or does not understand the text. If that model is too busy to start soon, Query
// returns [search.ErrOverloaded] at once.
func (c *Client) Query(ctx context.Context, text string, forRecall bool) (*Query, error) {
	// Later than the client's own timeout, which the circuit breaker counts as a failure.
	ctx, cancel := context.WithTimeout(ctx, queryTimeout+time.Second)
	defer cancel()
	text = graph.EmbeddingText(&pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{Content: text}}})
	if c.IsLocal() {
		if !c.local.understands(ctx, text) {
			return nil, nil
		}
		tokens := c.local.model.CountTokens(text)
		if !c.local.queries.tryEnter(tokens) {
			return nil, search.ErrOverloaded
		}
		defer c.local.queries.leave(tokens)
	}
	vectors, err := c.embed(ctx, c.queries, text)
	if err != nil {
		return nil, err
	}
	_, square := products(vectors[0], vectors[0])
	q := &Query{client: c, values: vectors[0], norm: math.Sqrt(float64(square))}
	if forRecall && c.CalibrateRecall {
		q.calibration, err = c.calibrate(ctx, len(q.values))
	}
	return q, err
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

// nearest compares the first MaxCompared vectors of some nodes, or the newest of all if nodes is nil, and returns them in
// no order. They include nodes under a tombstone.
func (q *Query) nearest(view *store.View, nodes search.Positions) (all []Neighbor, warnings []string, err error) {
	var read, otherSize int
	compare := func(v store.Vector) bool {
		read++
		switch {
		case read > MaxCompared:
			warnings = append(warnings, fmt.Sprintf("only the newest %d vectors were compared: older nodes are found by their words", MaxCompared))
			return false
		case !q.isOfModel(v):
		case len(v.Values) != len(q.values):
			otherSize = len(v.Values)
		default:
			ab, bb := products(q.values, v.Values)
			all = append(all, Neighbor{v.Position, float64(ab) / q.norm / math.Sqrt(float64(bb))})
		}
		return true
	}
	if nodes == nil {
		err = view.Vectors(compare)
	} else {
		err = eachVector(view, nodes, compare)
	}
	if otherSize != 0 {
		warnings = append(warnings, fmt.Sprintf("the embedding endpoint's vectors have changed size from %d to %d dimensions, so older text "+
			"is found only by its words: restore the model, or change EMBEDDING_MODEL to embed everything again", otherSize, len(q.values)))
	}
	return all, warnings, err
}

// mostSimilarFirst reorders neighbors only as far as the caller reads them: a search needs a thousand of MaxCompared.
func mostSimilarFirst(neighbors []Neighbor) iter.Seq2[int, Neighbor] {
	return func(yield func(int, Neighbor) bool) {
		h := neighborHeap(neighbors)
		heap.Init(&h)
		for i := 0; len(h) > 0 && yield(i, h[0]); i++ {
			heap.Pop(&h)
		}
	}
}

// A neighborHeap has the most similar on top, and among equals the newest.
type neighborHeap []Neighbor

func (h *neighborHeap) Len() int      { return len(*h) }
func (h *neighborHeap) Swap(i, j int) { (*h)[i], (*h)[j] = (*h)[j], (*h)[i] }
func (h *neighborHeap) Push(any)      { panic("the heap only shrinks") }

func (h *neighborHeap) Less(i, j int) bool {
	a, b := (*h)[i], (*h)[j]
	return a.Similarity > b.Similarity || a.Similarity == b.Similarity && a.Position > b.Position
}

func (h *neighborHeap) Pop() any {
	*h = (*h)[:len(*h)-1]
	return nil
}

// isOfModel reports whether a row has a vector of the query's model.
func (q *Query) isOfModel(v store.Vector) bool { return v.Model == q.client.model && len(v.Values) > 0 }

func eachVector(view *store.View, nodes search.Positions, fn func(store.Vector) bool) error {
	for at, err := range nodes {
		if err != nil {
			return err
		}
		if v, ok, err := view.Vector(at); err != nil || ok && !fn(v) {
			return err
		}
	}
	return nil
}
