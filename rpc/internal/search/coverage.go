package search

import (
	"math"
	"regexp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/derived"
)

const (
	// coveredWords is the length up to which a text needs all of a query's words for a full coverage. Beyond it, what is
	// needed grows with the square root of the length: no text has all of a long message, but many share a word by chance.
	coveredWords = 5
	// sentenceFactor discounts the coverage of one sentence of a query. It needs two words, for the same reason.
	sentenceFactor = 0.7
	maxSentences   = 64
	// halfVocabularyTexts is the size of an index at which a word's absence counts half as evidence of another topic.
	// A small index lacks most words of any topic.
	halfVocabularyTexts = 100
)

var sentenceEnd = regexp.MustCompile(`[.?!]\s|[\n。？！]`)

// A weightedWord has the weight of its rarity. One that no node has weighs as much as one that one node has.
type weightedWord struct {
	word
	weight  float64
	unknown bool
}

// A passage is a query or one of its sentences.
type passage struct {
	words []*weightedWord
	// scale turns the weight of the words that a text has into its coverage, if it has at least minWords of them.
	scale    float64
	minWords int
}

// Coverage returns a function that says how much of a query, or of its best sentence, a text and its name have, from 0
// to 1. Unlike a score it does not depend on the other hits, so it can have a floor. Stop words weigh nothing.
func Coverage(rows *derived.Reader, q string) (func(name, text string) float64, error) {
	x, err := openIndex(rows.Tx)
	if err != nil {
		return nil, err
	}
	a := analyzers.Get().(*analyzer)
	defer analyzers.Put(a)
	var whole []*weightedWord
	byTerm := map[term]*weightedWord{}
	for _, w := range a.parse(q).words {
		if w.stop || len(whole) == maxWords || byTerm[w.term] != nil {
			continue
		}
		either, err := x.postingsOfWord(w)
		if err != nil {
			return nil, err
		}
		found := max(either[0].docs, either[len(either)-1].docs)
		docs := float64(max(1, found))
		byTerm[w.term] = &weightedWord{w, math.Log(1 + (max(float64(x.texts)-docs, 0)+0.5)/(docs+0.5)), found == 0}
		whole = append(whole, byTerm[w.term])
	}
	passages := []passage{{whole, x.coverageScale(whole), 1}}
	for _, sentence := range sentenceEnd.Split(q, maxSentences) {
		var words []*weightedWord
		for _, w := range a.parse(sentence).words {
			if known := byTerm[w.term]; known != nil && !slices.Contains(words, known) {
				words = append(words, known)
			} else if known == nil && !w.stop { // beyond maxWords: the rest of the sentence must not pass for all of it
				words = nil
				break
			}
		}
		passages = append(passages, passage{words, sentenceFactor * x.coverageScale(words), 2})
	}
	return func(name, text string) (best float64) {
		a, has := analyzers.Get().(*analyzer), map[term]bool{}
		defer analyzers.Put(a)
		if text != "" {
			text = plainText(text)
		}
		for _, field := range []string{name, text} {
			a.allTerms(field, func(t token) { has[t.term] = true })
		}
		for _, p := range passages {
			best = max(best, p.coverage(has))
		}
		return min(best, 1)
	}, nil
}

// coverageScale returns the inverse of the weight that makes a full coverage, lowered by the share of unknown words: a
// query whose other words occur nowhere is about something else.
func (x *index) coverageScale(words []*weightedWord) float64 {
	if len(words) == 0 {
		return 0
	}
	var weights []float64
	var total, known, rarest float64
	for _, w := range words {
		weights, total = append(weights, w.weight), total+w.weight
		if !w.unknown {
			known += w.weight
		}
	}
	slices.Sort(weights)
	for _, weight := range weights[max(len(weights)-coveredWords, 0):] {
		rarest += weight
	}
	evidence := float64(x.texts) / float64(x.texts+halfVocabularyTexts)
	return math.Pow(known/total, evidence) / math.Sqrt(total*rarest)
}

func (p passage) coverage(has map[term]bool) float64 {
	weight, count := 0.0, 0
	for _, w := range p.words {
		if w.in(has) {
			weight, count = weight+w.weight, count+1
		}
	}
	if count < p.minWords {
		return 0
	}
	return weight * p.scale
}
