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
func (q *Question) Coverage(name, text string) (best float64) {
	has := termsOf(name)
	for _, p := range q.passages {
		best = max(best, p.coverage(has))
	}
	var window []placedTerm
	counts := map[term]int{}
	for t := range has {
		counts[t] = 1 // the name is in every window
	}
	for next := range q.termsIn(plainText(text)) {
		for len(window) > 0 && next.offset-window[0].offset >= windowChars {
			oldest := window[0].term
			window = window[1:]
			counts[oldest]--
			has[oldest] = counts[oldest] > 0
		}
		window = append(window, next)
		counts[next.term]++
		if has[next.term] {
			continue
		}
		has[next.term] = true
		for _, i := range q.passagesWith[next.term] { // only their coverage can have risen
			best = max(best, q.passages[i].coverage(has))
		}
		if best >= 1 {
			break
		}
	}
	return min(best, 1)
}

// termsIn yields the question's terms in a plain text, in order, with offsets in code points.
func (q *Question) termsIn(text string) iter.Seq[placedTerm] {
	return func(yield func(placedTerm) bool) {
		blocks := make([][]placedTerm, len(text)/sortBlockBytes+1)
		eachTerm(text, func(t token) {
			if q.passagesWith[t.term] != nil {
				i := t.start / sortBlockBytes
				blocks[i] = append(blocks[i], placedTerm{t.term, t.start})
			}
		})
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

// indexByTerm returns the value of Question.passagesWith.
func indexByTerm(passages []passage) map[term][]int {
	index := map[term][]int{}
	for i, p := range passages {
		for _, w := range p.words {
			for _, t := range slices.Concat([]term{w.term}, w.stems, w.parts) {
				if !slices.Contains(index[t], i) {
					index[t] = append(index[t], i)
				}
			}
		}
	}
	return index
}
