// Package minilm downloads one of two MiniLM models of sentence-transformers, and computes its sentence embeddings without cgo.
//
// It accepts only files with fixed checksums, so it trusts a model's shape. See ../DESIGN.md.
package minilm

import (
	"context"
	"math"
)

// Dimensions is the size of a vector.
const Dimensions = width

// The shape of both models, which are BERT encoders.
const (
	width      = 384
	innerWidth = 1536
	heads      = 12
	headWidth  = width / heads
	// normEpsilon is added to the variance in a layer normalization.
	normEpsilon = 1e-12
)

// A Model is immutable, and safe for concurrent use.
type Model struct {
	spec      *Spec
	tokenizer tokenizer
	words     wordTable
	// positions and segments have a row of embeddings for each id.
	positions, segments []float32
	first               layerNorm
	layers              []layer
}

type layer struct {
	query, key, value, attended, up, down matrix
	afterAttention, afterOutput           layerNorm
}

type layerNorm struct{ scale, shift []float32 }

// A pass holds the activations of one text. Each has a row for each token, and padding up to a multiple of tileRows.
type pass struct {
	tokens                                         int
	state, query, key, value, mixed, update, inner []float32
	// The remaining fields are those of one attention head.
	headKeys, headValues matrix
	scores, headOutput   []float32
}

func newPass(tokens int) *pass {
	rows := func(columns int) []float32 { return make([]float32, roundUp(tokens, tileRows)*columns) }
	return &pass{
		tokens: tokens,
		state:  rows(width), query: rows(width), key: rows(width), value: rows(width),
		mixed: rows(width), update: rows(width), inner: rows(innerWidth),
		headKeys: newMatrix(headWidth, tokens), headValues: newMatrix(tokens, headWidth),
		scores: rows(roundUp(tokens, tileColumns)), headOutput: rows(headWidth),
	}
}

// ReadsScript reports whether the model knows the script of a text. Otherwise the text's vector has no meaning.
func (m *Model) ReadsScript(text string) bool { return m.tokenizer.readsScript(text) }

// ReadsLanguage guesses whether the model knows the language of a text. It is stricter than [Model.ReadsScript].
func (m *Model) ReadsLanguage(text string) bool {
	return m.ReadsScript(text) && m.tokenizer.readsLanguage(text)
}

// CountTokens returns how many tokens of a text the model reads. The time of a pass is about proportional to that.
func (m *Model) CountTokens(text string) int { return len(m.tokenizer.tokens(text, m.spec.maxTokens)) }

// Embed is [Model.EmbedFirst] with as many tokens as the model reads.
func (m *Model) Embed(ctx context.Context, text string) ([]float64, error) {
	return m.EmbedFirst(ctx, text, MaxTokens)
}

// EmbedFirst returns the mean of the vectors of a text's first tokens, of which there are 2 to limit. It is not scaled to
// the length 1. Once ctx is done, it starts no further layer, and returns the context's error.
func (m *Model) EmbedFirst(ctx context.Context, text string, limit int) ([]float64, error) {
	return m.embedTokens(ctx, m.tokenizer.tokens(text, min(limit, m.spec.maxTokens)))
}

func (m *Model) embedTokens(ctx context.Context, tokens []int) ([]float64, error) {
	p := newPass(len(tokens))
	if err := m.words.read(p.state, tokens); err != nil {
		return nil, err
	}
	for i := range len(tokens) * width {
		p.state[i] += m.segments[i%width]
	}
	m.first.addAndNormalize(p.state, m.positions[:len(tokens)*width])
	for i := range m.layers {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		p.attend(&m.layers[i])
		p.feedForward(&m.layers[i])
	}
	mean := make([]float64, width)
	for i, value := range p.state[:len(tokens)*width] {
		mean[i%width] += float64(value) / float64(len(tokens))
	}
	return mean, nil
}

// attend applies a layer's self-attention to the state.
func (p *pass) attend(l *layer) {
	l.query.multiply(p.query, p.state, width)
	l.key.multiply(p.key, p.state, width)
	l.value.multiply(p.value, p.state, width)
	for offset := 0; offset < width; offset += headWidth {
		for token := range p.tokens {
			p.headKeys.setColumn(token, p.key[token*width+offset:], 1)
		}
		p.headKeys.multiply(p.scores, p.query[offset:], width)
		for token := range p.tokens {
			softmax(p.scores[token*p.headKeys.columns:][:p.tokens], 1/math.Sqrt(headWidth))
		}
		for column := range headWidth {
			p.headValues.setColumn(column, p.value[offset+column:], width)
		}
		p.headValues.multiply(p.headOutput, p.scores, p.headKeys.columns)
		for token := range p.tokens {
			copy(p.mixed[token*width+offset:], p.headOutput[token*headWidth:][:headWidth])
		}
	}
	l.attended.multiply(p.update, p.mixed, width)
	l.afterAttention.addAndNormalize(p.state, p.update[:p.tokens*width])
}

// feedForward applies a layer's feed-forward network to the state.
func (p *pass) feedForward(l *layer) {
	l.up.multiply(p.inner, p.state, width)
	gelu(p.inner[:p.tokens*innerWidth])
	l.down.multiply(p.update, p.inner, innerWidth)
	l.afterOutput.addAndNormalize(p.state, p.update[:p.tokens*width])
}

// addAndNormalize adds each row of update to that of state, and normalizes the sum.
func (l layerNorm) addAndNormalize(state, update []float32) {
	for offset := 0; offset < len(update); offset += width {
		row := state[offset:][:width]
		var sum, squares float64
		for i := range row {
			row[i] += update[offset+i]
			sum += float64(row[i])
			squares += float64(row[i] * row[i])
		}
		mean := sum / width
		variance := max(squares/width-mean*mean, 0)
		factor := float32(1 / math.Sqrt(variance+normEpsilon))
		for i := range row {
			row[i] = (row[i]-float32(mean))*factor*l.scale[i] + l.shift[i]
		}
	}
}

func softmax(row []float32, scale float64) {
	largest := row[0]
	for _, x := range row {
		if x > largest { // faster than max, which handles NaN
			largest = x
		}
	}
	var sum float32
	for i, x := range row {
		row[i] = float32(math.Exp(float64(x-largest) * scale))
		sum += row[i]
	}
	for i := range row {
		row[i] /= sum
	}
}

// normalCDF covers -cdfRange to cdfRange, with cdfSteps steps for each unit.
const (
	cdfRange = 8
	cdfSteps = 128
	cdfEnd   = 2 * cdfRange * cdfSteps
)

// normalCDF is a table of the standard normal distribution. Interpolating in it is faster than math.Erf.
var normalCDF = func() (table [cdfEnd + 2]float32) {
	for i := range table {
		table[i] = float32(0.5 + 0.5*math.Erf((float64(i)/cdfSteps-cdfRange)/math.Sqrt2))
	}
	return table
}()

func gelu(values []float32) {
	for i, x := range values {
		at := (x + cdfRange) * cdfSteps
		if at < 0 {
			at = 0
		} else if !(at < cdfEnd) {
			at = cdfEnd
		}
		step := int(at)
		values[i] = x * (normalCDF[step] + (at-float32(step))*(normalCDF[step+1]-normalCDF[step]))
	}
}
