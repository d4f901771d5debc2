//go:build !purego

package minilm

// This file multiplies with 16-bit integers, of which AVX2 handles twice as many at once as of floats, and which halve the
// memory that a pass reads. Each row of the input and each column of the weights is scaled to the length integerLength and
// rounded, so (0.3, -0.4) becomes (9600, -12800). That changes a text's vector far less than storing it in 8 bits does.
//
// Many processors add integers faster than they multiply them, so the kernel uses Winograd's inner product:
//
//	a·x + b·y = (a+y)·(b+x) - a·b - x·y
//
// The last two terms, the excess, are summed once for each row and each column.

import "math"

const (
	// integerLength leaves room for rounding: the sum of two elements fits in 16 bits, and a dot product in 32.
	integerLength = 16_000
	// integerRows is the height of integerKernel's tile.
	integerRows = 4
	pairBytes   = 4
)

// A pair is two neighbouring elements of a vector, which one instruction multiplies with two others and sums.
type pair [2]int16

// A rounding describes a vector that was rounded to integers. The kernel depends on its layout.
type rounding struct {
	// unit is the value of the integer 1.
	unit   float32
	excess int32
}

// panelColumns describes the columns of a panel. The kernel depends on its layout.
type panelColumns struct {
	excess     [tileColumns]int32
	unit, bias [tileColumns]float32
}

// An integerMatrix is stored in panels, like a [matrix] of pairs.
type integerMatrix struct {
	// depth is the number of pairs in a column.
	depth   int
	panels  []pair
	columns []panelColumns
}

// weightBytes returns the memory that a dense layer needs for a weight.
func weightBytes() int64 {
	if hasVectorKernel {
		return 2
	}
	return 4
}

// newDense takes weights that are stored by output. The numbers of inputs and outputs are multiples of tileColumns.
func newDense(weights, bias []float32) dense {
	if !hasVectorKernel {
		return newFloatDense(weights, bias)
	}
	inputs := len(weights) / len(bias)
	m := integerMatrix{depth: inputs / 2, panels: make([]pair, len(weights)/2), columns: make([]panelColumns, len(bias)/tileColumns)}
	column := make([]pair, m.depth)
	for j := range bias {
		r := roundVector(column, weights[j*inputs:][:inputs])
		panel, lane := j/tileColumns, j%tileColumns
		m.columns[panel].excess[lane] = r.excess
		m.columns[panel].unit[lane] = r.unit
		m.columns[panel].bias[lane] = bias[j]
		for i, p := range column {
			m.panels[(panel*m.depth+i)*tileColumns+lane] = p
		}
	}
	return m
}

// roundVector fills pairs from twice as many values.
func roundVector(pairs []pair, values []float32) rounding {
	const leastLength = 1e-15 // of a vector of zeros
	length := max(math.Sqrt(float64(sumSquares(&values[0], len(values)))), leastLength)
	excess := roundToPairs(&pairs[0], &values[0], len(values), float32(integerLength/length))
	return rounding{unit: float32(length / integerLength), excess: excess}
}

// denseScratch holds the rounded input of a dense layer.
type denseScratch struct {
	pairs []pair
	rows  []rounding
}

func (m integerMatrix) apply(out, in []float32, tokens int, s *denseScratch) {
	count := roundUp(tokens, integerRows)
	if s.pairs == nil {
		s.pairs = make([]pair, count*innerWidth/2)
		s.rows = make([]rounding, count)
	}
	for i := range count {
		s.rows[i] = roundVector(s.pairs[i*m.depth:][:m.depth], in[i*2*m.depth:][:2*m.depth])
	}
	outputs := len(m.columns) * tileColumns
	panelBytes := m.depth * tileColumns * pairBytes
	for j := range m.columns {
		panel := &m.panels[j*m.depth*tileColumns]
		for i := 0; i < count; i += integerRows {
			// Slicing checks the bounds, which the kernel does not.
			tile := out[i*outputs+j*tileColumns:][:(integerRows-1)*outputs+tileColumns]
			// The weights do not fit in the cache, so the tiles take turns to prefetch a half of the next panel.
			ahead := panelBytes + i/integerRows%2*panelBytes/2
			integerKernel(&s.pairs[i*m.depth], &s.rows[i], panel, &m.columns[j], m.depth, &tile[0], outputs, ahead)
		}
	}
}

// gelu is plainGELU for a multiple of 8 values.
func gelu(values []float32) {
	if !hasVectorKernel {
		plainGELU(values)
		return
	}
	vectorGELU(&values[0], len(values))
}

// softmax is plainSoftmax for the first count values of a row, whose length is a multiple of 8. It overwrites the rest.
func softmax(row []float32, count int, scale float64) {
	if !hasVectorKernel {
		plainSoftmax(row[:count], scale)
		return
	}
	for i := count; i < len(row); i++ {
		row[i] = float32(math.Inf(-1))
	}
	vectorSoftmax(&row[0], len(row), float32(scale*math.Log2E))
}

// sumSquares needs a count that is a positive multiple of 16.
//
//go:noescape
func sumSquares(values *float32, count int) float32

// roundToPairs multiplies values by a factor and rounds them. It needs a count that is a positive multiple of 16.
//
//go:noescape
func roundToPairs(pairs *pair, values *float32, count int, factor float32) (excess int32)

// integerKernel sets a tile to the product of integerRows rows and a panel, plus the bias. Each has an even depth. It
// prefetches half a panel, beginning ahead bytes after this panel's start, which need not be valid memory.
//
//go:noescape
func integerKernel(in *pair, rows *rounding, panel *pair, columns *panelColumns, depth int, out *float32, outStride, ahead int)

//go:noescape
func vectorGELU(values *float32, count int)

//go:noescape
func vectorSoftmax(row *float32, count int, log2Scale float32)
