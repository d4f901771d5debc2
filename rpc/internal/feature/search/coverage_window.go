package search

// This file scores a turn by its best window. A long text has the words of many questions, but far apart.

import (
	"cmp"
	"iter"
	"slices"
	"unicode/utf8"
)

const (
	// windowChars is the length of a window in code points, about three sentences. A word is in the window in which it
	// begins.
	windowChars = 300
	// sortBlockBytes is the size of the blocks of a text whose terms are sorted together, so that the cost stays linear.
	sortBlockBytes = 256
)

// A placedTerm is a term at an offset of a text.
type placedTerm struct {
	term   term
	offset int
}

// Coverage returns the greatest share of the question, or of one of its sentences, that occurs in a turn's speaker name
// and in one window of its text.
func (q *Question) Coverage(name, text string) float64 {
	w := &textWindow{
		question: q, counts: map[term]int{}, has: map[term]bool{},
		covered: map[*weightedWord]bool{}, weights: make([]float64, len(q.passages)),
	}
	for t := range termsOf(name) {
		w.adjust(t, +1)
	}
	var inside []placedTerm
	for next := range q.termsIn(plainText(text)) {
		for len(inside) > 0 && next.offset-inside[0].offset >= windowChars {
			w.adjust(inside[0].term, -1)
			inside = inside[1:]
		}
		inside = append(inside, next)
		w.adjust(next.term, +1)
	}
	return min(w.best, 1)
}

// A textWindow has the terms of a part of a text, and the best coverage that it has had.
type textWindow struct {
	question *Question
	counts   map[term]int
	has      map[term]bool
	covered  map[*weightedWord]bool
	// weights has the weight of the covered words of each passage. These running sums gather rounding errors, so they
	// only decide when a coverage is computed.
	weights []float64
	best    float64
}

// adjust adds or removes one occurrence of a term.
func (w *textWindow) adjust(t term, by int) {
	const roundingError = 1e-9
	w.counts[t] += by
	w.has[t] = w.counts[t] > 0
	for _, word := range w.question.wordsWith[t] {
		isCovered := word.in(w.has)
		if isCovered == w.covered[word] {
			continue
		}
		w.covered[word] = isCovered
		for _, i := range word.passages {
			w.weights[i] += float64(by) * word.weight
			if p := w.question.passages[i]; w.weights[i]*p.scale > w.best+roundingError {
				w.best = max(w.best, p.coverage(w.has))
			}
		}
	}
}

// termsIn yields the question's terms in a plain text, in order, with offsets in code points.
func (q *Question) termsIn(text string) iter.Seq[placedTerm] {
	return func(yield func(placedTerm) bool) {
		blocks := make([][]placedTerm, len(text)/sortBlockBytes+1)
		for _, t := range contentTokens(text, func(t term) bool { return q.wordsWith[t] != nil }) {
			i := t.start / sortBlockBytes
			blocks[i] = append(blocks[i], placedTerm{t.term, t.start})
		}
		var bytes, chars int
		for _, block := range blocks {
			slices.SortFunc(block, func(a, b placedTerm) int { return cmp.Compare(a.offset, b.offset) })
			for _, o := range block {
				chars += utf8.RuneCountInString(text[bytes:o.offset])
				bytes = o.offset
				if !yield(placedTerm{o.term, chars}) {
					return
				}
			}
		}
	}
}

// indexPassages sets wordsWith, and the passages of each word.
func (q *Question) indexPassages() {
	q.wordsWith = map[term][]*weightedWord{}
	for i, p := range q.passages {
		for _, w := range p.words {
			w.passages = append(w.passages, i)
			if len(w.passages) > 1 {
				continue
			}
			for _, t := range slices.Concat([]term{w.term}, w.stems, w.parts) {
				q.wordsWith[t] = append(q.wordsWith[t], w)
			}
		}
	}
}
