package search

import (
	"cmp"
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/derived"
)

// coveredWords is how many of a query's rarest words make a full coverage. A long message has more than any text shares.
const coveredWords = 5

// Coverage returns a function that says how much of a query a text has, from 0 to 1: the weight of the words that it has,
// over that of the rarest words. Unlike a score it does not depend on the other hits, so it can have a floor. Stop words
// weigh nothing, and a word that no node has weighs as much as one that one node has.
func Coverage(rows *derived.Reader, q string) (func(text string) float64, error) {
	x, err := openIndex(rows.Tx)
	if err != nil {
		return nil, err
	}
	a := analyzers.Get().(*analyzer)
	defer analyzers.Put(a)
	var words []word
	var weights []float64
	for _, w := range a.parse(q).words {
		if w.stop || len(words) == maxWords || slices.ContainsFunc(words, func(o word) bool { return o.term == w.term }) {
			continue
		}
		either, err := x.postingsOfWord(w)
		if err != nil {
			return nil, err
		}
		docs := float64(max(1, either[0].docs, either[len(either)-1].docs))
		words, weights = append(words, w), append(weights, math.Log(1+(max(float64(x.texts)-docs, 0)+0.5)/(docs+0.5)))
	}
	full := math.SmallestNonzeroFloat64
	for _, weight := range slices.SortedFunc(slices.Values(weights), func(a, b float64) int { return cmp.Compare(b, a) })[:min(len(weights), coveredWords)] {
		full += weight
	}
	return func(text string) (covered float64) {
		a, has := analyzers.Get().(*analyzer), map[term]bool{}
		defer analyzers.Put(a)
		a.tokens(text, func(t token) { has[t.term] = true })
		for i, w := range words {
			if has[w.term] || len(w.parts) > 0 && !slices.ContainsFunc(w.parts, func(t term) bool { return !has[t] }) {
				covered += weights[i]
			}
		}
		return min(covered/full, 1)
	}, nil
}
