package minilm

// A tile is the part of a product that one call of a kernel computes.
const tileRows, tileColumns = 6, 16

// A matrix is stored in panels of tileColumns columns, so that a kernel reads it in order.
type matrix struct {
	// columns is a multiple of tileColumns.
	rows, columns int
	panels, bias  []float32
}

func roundUp(n, unit int) int { return (n + unit - 1) / unit * unit }

// newMatrix returns a matrix of zeros.
func newMatrix(rows, columns int) matrix {
	columns = roundUp(columns, tileColumns)
	return matrix{rows: rows, columns: columns, panels: make([]float32, rows*columns), bias: make([]float32, columns)}
}

// setColumn copies every step-th value into a column.
func (m matrix) setColumn(column int, values []float32, step int) {
	panel := m.panels[column/tileColumns*tileColumns*m.rows+column%tileColumns:]
	for i := range m.rows {
		panel[i*tileColumns] = values[i*step]
	}
}

// multiply sets product to x·m plus the bias. The rows of x begin stride values apart. The number of the product's rows
// must be a multiple of tileRows.
func (m matrix) multiply(product, x []float32, stride int) {
	count := len(product) / m.columns
	for j := 0; j < m.columns; j += tileColumns {
		panel := m.panels[j*m.rows:][:m.rows*tileColumns]
		bias := m.bias[j:][:tileColumns]
		for i := 0; i < count; i += tileRows {
			// Slicing checks the bounds, which the vector kernel does not.
			in := x[i*stride:][:(tileRows-1)*stride+m.rows]
			out := product[i*m.columns+j:][:(tileRows-1)*m.columns+tileColumns]
			if hasVectorKernel {
				vectorKernel(&in[0], stride, &panel[0], m.rows, &bias[0], &out[0], m.columns)
			} else {
				plainKernel(in, stride, panel, bias, out, m.columns)
			}
		}
	}
}

// A dense layer multiplies each token's row by its weights, and adds its bias.
type dense interface {
	// apply may also write the padding after the tokens' rows.
	apply(out, in []float32, tokens int, scratch *denseScratch)
}

// newFloatDense takes weights that are stored by output.
func newFloatDense(weights, bias []float32) matrix {
	inputs := len(weights) / len(bias)
	m := newMatrix(inputs, len(bias))
	for j := range bias {
		m.setColumn(j, weights[j*inputs:], 1)
	}
	copy(m.bias, bias)
	return m
}

func (m matrix) apply(out, in []float32, tokens int, _ *denseScratch) {
	m.multiply(out[:roundUp(tokens, tileRows)*m.columns], in, m.rows)
}

// plainKernel sets a tile to the product of tileRows rows and a panel, plus the bias.
func plainKernel(in []float32, stride int, panel, bias, out []float32, outStride int) {
	for i := range tileRows {
		row := in[i*stride:][:len(panel)/tileColumns]
		for j := 0; j < tileColumns; j += 4 { // four sums stay in registers
			a, b, c, d := bias[j], bias[j+1], bias[j+2], bias[j+3]
			for k, x := range row {
				w := (*[4]float32)(panel[k*tileColumns+j:])
				a, b, c, d = a+x*w[0], b+x*w[1], c+x*w[2], d+x*w[3]
			}
			copy(out[i*outStride+j:], []float32{a, b, c, d})
		}
	}
}
