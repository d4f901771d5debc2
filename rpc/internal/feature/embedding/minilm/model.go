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
	query, key, value, attended, up, down dense
	afterAttention, afterOutput           layerNorm
}

type layerNorm struct{ scale, shift []float32 }

// A pass holds the activations of one text. Each has a row for each token, and padding up to a whole tile of any kernel.
type pass struct {
	tokens                                         int
	state, query, key, value, mixed, update, inner []float32
	scratch                                        denseScratch
	// The remaining fields are those of one attention head.
	headKeys, headValues matrix
	scores, headOutput   []float32
}

func newPass(tokens int) *pass {
	rows := func(columns int) []float32 { return make([]float32, (tokens+tileRows)*columns) }
	return &pass{
		tokens: tokens,
		state:  rows(width), query: rows(width), key: rows(width), value: rows(width),
		mixed: rows(width), update: rows(width), inner: rows(innerWidth),
		headKeys: newMatrix(headWidth, tokens), headValues: newMatrix(tokens, headWidth),
		scores:     make([]float32, roundUp(tokens, tileRows)*roundUp(tokens, tileColumns)),
		headOutput: make([]float32, roundUp(tokens, tileRows)*headWidth),
	}
}

// ReadsScript reports whether the model knows the script of a text. Otherwise the text's vector has no meaning.
func (m *Model) ReadsScript(text string) bool { return m.tokenizer.readsScript(text) }

// ReadsLanguage guesses whether the model knows the language of a text. It is stricter than [Model.ReadsScript].
func (m *Model) ReadsLanguage(text string) bool {
	return m.ReadsScript(text) && m.tokenizer.readsLanguage(text)
}

// IsForeign guesses whether a text is in a language that the model does not know. A text without a language, such as a
// name or a number, is neither read nor foreign.
func (m *Model) IsForeign(text string) bool { return m.tokenizer.isForeign(text) }

// CountTokens returns how many tokens of a text the model reads. The time of a pass is about proportional to that.
func (m *Model) CountTokens(text string) int { return len(m.tokenizer.tokens(text, m.spec.maxTokens)) }

// Embed is [Model.EmbedFirst] with as many tokens as the model reads.
func (m *Model) Embed(ctx context.Context, text string) ([]float64, error) {
	return m.EmbedFirst(ctx, text, MaxTokens, func() {})
}

// EmbedFirst returns the mean of the vectors of a text's first tokens, of which there are 2 to limit. It is not scaled to
// the length 1. Once ctx is done, it starts no further layer, and returns the context's error. It calls pause after each
// of the steps of a layer, which may block.
func (m *Model) EmbedFirst(ctx context.Context, text string, limit int, pause func()) ([]float64, error) {
	return m.embedTokens(ctx, m.tokenizer.tokens(text, min(limit, m.spec.maxTokens)), pause)
}

func (m *Model) embedTokens(ctx context.Context, tokens []int, pause func()) ([]float64, error) {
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
		p.attend(&m.layers[i], pause)
		p.feedForward(&m.layers[i], pause)
	}
	mean := make([]float64, width)
	for i, value := range p.state[:len(tokens)*width] {
		mean[i%width] += float64(value) / float64(len(tokens))
	}
	return mean, nil
}

// attend applies a layer's self-attention to the state.
func (p *pass) attend(l *layer, pause func()) {
	l.query.apply(p.query, p.state, p.tokens, &p.scratch)
	l.key.apply(p.key, p.state, p.tokens, &p.scratch)
	l.value.apply(p.value, p.state, p.tokens, &p.scratch)
	pause()
	for offset := 0; offset < width; offset += headWidth {
		for token := range p.tokens {
			p.headKeys.setColumn(token, p.key[token*width+offset:], 1)
		}
		p.headKeys.multiply(p.scores, p.query[offset:], width)
		for token := range p.tokens {
			softmax(p.scores[token*p.headKeys.columns:][:p.headKeys.columns], p.tokens, 1/math.Sqrt(headWidth))
		}
		for column := range headWidth {
			p.headValues.setColumn(column, p.value[offset+column:], width)
		}
		p.headValues.multiply(p.headOutput, p.scores, p.headKeys.columns)
		for token := range p.tokens {
			copy(p.mixed[token*width+offset:], p.headOutput[token*headWidth:][:headWidth])
		}
	}
	l.attended.apply(p.update, p.mixed, p.tokens, &p.scratch)
	l.afterAttention.addAndNormalize(p.state, p.update[:p.tokens*width])
	pause()
}

// feedForward applies a layer's feed-forward network to the state.
func (p *pass) feedForward(l *layer, pause func()) {
	l.up.apply(p.inner, p.state, p.tokens, &p.scratch)
	gelu(p.inner[:p.tokens*innerWidth])
	pause()
	l.down.apply(p.update, p.inner, p.tokens, &p.scratch)
	l.afterOutput.addAndNormalize(p.state, p.update[:p.tokens*width])
	pause()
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

func plainSoftmax(row []float32, scale float64) {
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

// plainGELU multiplies each x by the probability that a standard normal variable is below x. The tail of that distribution
// is formula 26.2.19 of Abramowitz and Stegun.
func plainGELU(values []float32) {
	for i, x := range values {
		a := min(max(x, -x), 6) // the tail is negligible from there, and the power must not overflow
		p := 1 + a*(0.0498673470+a*(0.0211410061+a*(0.0032776263+a*(0.0000380036+a*(0.0000488906+a*0.0000053830)))))
		p *= p
		p *= p
		p *= p
		values[i] = max(x, 0) - 0.5*a/(p*p)
	}
}
