package embedding

// This file compares vectors on a scale that does not depend on the model. See DESIGN.md.

import (
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// referenceTexts are statements and requests without a subject, one to a line. They are model-written.
//
//go:embed reference.txt
var referenceTexts string

const (
	// calibratedFloor is the lowest calibrated similarity at which two texts count as related. A local model has its own.
	calibratedFloor = 0.27
	// unrelatedMargin is the margin of the calibrated similarity 0, whatever the floor.
	unrelatedMargin = -calibratedFloor / (1 - calibratedFloor)
	// maxCalibrated bounds the nearest vectors that are calibrated, because each needs a dot product with every
	// reference.
	maxCalibrated = 300
	// referenceBatch keeps a request within the timeout and the reply size of a query.
	referenceBatch = 4
	// minDimensions is the size below which the references would span much of the space.
	minDimensions = 128
	// minResidual is the squared length below which what remains of a unit vector is quantization noise.
	minResidual = 0.01
	// plainDiscount keeps the plain cosine from deciding, unless the references cover what two texts have in common.
	plainDiscount = 0.05
)

// A calibration is what a model's vectors have in common, whatever their subject. It is immutable.
type calibration struct {
	// references are the unit vectors of the first reference texts, and basis is an orthonormal basis of their span.
	references, basis [][]float64
	// baseline is the mean cosine between different references.
	baseline float64
}

func dot(a, b []float64) (sum float64) {
	for i, x := range a {
		sum += x * b[i]
	}
	return sum
}

// normalize scales a vector to the length 1, or to 0 if it is only noise.
func normalize(v []float64) []float64 {
	scale := 0.0
	if square := dot(v, v); square >= minResidual {
		scale = 1 / math.Sqrt(square)
	}
	for i := range v {
		v[i] *= scale
	}
	return v
}

func unitVector(values []byte) []float64 {
	v := make([]float64, len(values))
	for i, x := range values {
		v[i] = float64(int8(x))
	}
	return normalize(v)
}

// residual returns the direction of a unit vector outside the span of the references.
func (c *calibration) residual(v []float64) []float64 {
	v = slices.Clone(v)
	for _, axis := range c.basis {
		length := dot(v, axis)
		for i := range v {
			v[i] -= length * axis[i]
		}
	}
	return normalize(v)
}

func newCalibration(references [][]float64) *calibration {
	c := &calibration{references: references}
	var sum, pairs float64
	for i, v := range references {
		c.basis = append(c.basis, c.residual(v))
		for _, other := range references[:i] {
			if cosine := dot(v, other); cosine < 1-minResidual {
				sum += cosine
				pairs++
			}
		}
	}
	c.baseline = sum / max(pairs, 1)
	return c
}

// calibrate returns the calibration for vectors of a size. It embeds the references that this node lacks.
func (c *Client) calibrate(ctx context.Context, size int) (*calibration, error) {
	known := c.calibration.Load()
	if known == nil || len(known.references[0]) != size {
		known = &calibration{}
	}
	missing := strings.Split(strings.TrimSpace(referenceTexts), "\n")[len(known.references):]
	for texts := range slices.Chunk(missing, min(c.BatchSize, referenceBatch)) {
		vectors, err := c.embed(ctx, c.queries, texts...)
		if err != nil {
			return nil, err
		}
		references := slices.Clone(known.references)
		for _, v := range vectors {
			if len(v) != size {
				return nil, fmt.Errorf("%w: vectors of %d and of %d dimensions", errBadReply, size, len(v))
			}
			references = append(references, unitVector(v))
		}
		known = newCalibration(references)
		c.calibration.Store(known)
	}
	return known, nil
}

func (c *Client) calibratedFloor() float64 {
	if c.IsLocal() {
		return c.LocalSpec().Floor
	}
	return calibratedFloor
}

// Margins implements [search.QueryVector].
func (q *Query) Margins(view *store.View, nodes search.Positions) (margins map[graph.Position]float64, warnings []string, err error) {
	nearest, warnings, err := q.nearest(view, nodes)
	if err != nil {
		return nil, nil, err
	}
	floor := cmp.Or(q.client.MinRecallSimilarity, q.client.MinSimilarity)
	c := q.calibration
	var direction []float64
	if c != nil {
		floor = q.client.calibratedFloor()
		direction = c.residual(unitVector(q.values))
	}
	margins = make(map[graph.Position]float64, len(nearest))
	for i, n := range mostSimilarFirst(nearest) {
		similarity := n.Similarity
		if c != nil {
			similarity = (similarity-c.baseline)/(1-c.baseline) - plainDiscount
		}
		if len(direction) >= minDimensions && i < maxCalibrated {
			v, _, err := view.Vector(n.Position)
			if err != nil {
				return nil, nil, err
			}
			similarity = max(similarity, dot(direction, c.residual(unitVector(v.Values))))
		}
		margins[n.Position] = (similarity - floor) / max(1-floor, minResidual)
		if c != nil && similarity < floor {
			margins[n.Position] = unrelatedMargin * (1 - similarity/floor)
		}
	}
	return margins, warnings, nil
}
