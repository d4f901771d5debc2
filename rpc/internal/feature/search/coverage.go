package search

import (
	"cmp"
	"context"
	"iter"
	"math"
	"regexp"
	"slices"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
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

	// A word is rare if at most rareMemories of a scope's memories have it, or at most rareShare of them.
	rareMemories, rareShare = 10, 0.05
	// rareRelevance is the least relevance of a memory that has a rare word of the query.
	rareRelevance = 0.2
	// weakWeight discounts a word that is not enough alone.
	weakWeight = 0.5
)

var sentenceEnd = regexp.MustCompile(`[.?!]\s|[\n。？！]|$`)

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

// A Question is the query of a recall. It measures how relevant a text is, from 0 to 1. Unlike a score that does not depend
// on the other hits, so it can have a floor. Function words weigh nothing.
type Question struct {
	ctx      context.Context
	text     string
	words    []contentWord
	passages []passage
	// clues are the words that a scope's memories have, highest weight first.
	clues []clue
}

// A clue is a word with its postings and its rarity within a scope.
type clue struct {
	contentWord
	*postings
	rare bool
}

// NewQuestion weighs the words of a text without operators.
func NewQuestion(ctx context.Context, rows *derived.Reader, text string) (*Question, error) {
	x, err := openIndex(rows.Tx)
	if err != nil {
		return nil, err
	}
	a := analyzers.Get().(*analyzer)
	defer analyzers.Put(a)
	parsed := a.parse(blankThaiFunctionWords(text))
	q := &Question{ctx: ctx, text: parsed.text, words: a.contentWords(parsed)}
	counted := slices.DeleteFunc(slices.Clone(q.words), func(w contentWord) bool { return w.piece })
	var whole []*weightedWord
	byTerm := map[term]*weightedWord{}
	for _, w := range counted {
		if len(whole) == maxWords || byTerm[w.term] != nil {
			continue
		}
		either, err := x.postingsOfWord(w.word)
		if err != nil {
			return nil, err
		}
		found := max(either[0].docs, either[len(either)-1].docs)
		byTerm[w.term] = &weightedWord{w.word, rarity(max(1, found), int(x.texts)), found == 0}
		whole = append(whole, byTerm[w.term])
	}
	q.passages = []passage{{whole, x.coverageScale(whole), 1}}
	for _, end := range sentenceEnd.FindAllStringIndex(q.text, maxSentences) {
		var words []*weightedWord
		for ; len(counted) > 0 && counted[0].start < end[1]; counted = counted[1:] {
			if known := byTerm[counted[0].term]; !slices.Contains(words, known) {
				words = append(words, known)
			}
		}
		if !slices.Contains(words, nil) { // beyond maxWords, the rest of the sentence must not pass for all of it
			q.passages = append(q.passages, passage{words, sentenceFactor * x.coverageScale(words), 2})
		}
	}
	return q, nil
}

// rarity is the inverse document frequency of BM25.
func rarity(docs, all int) float64 {
	return math.Log(1 + (float64(max(all-docs, 0))+0.5)/(float64(docs)+0.5))
}

// LookIn finds the words of the whole question that the memories of a scope have. A search with this question then scores
// those, by their rarity in the scope: a long question has many words that are rarer in the tenant.
func (q *Question) LookIn(scope *Memories) error {
	occupied := *scope.index // most segments have no memory of one user
	occupied.segments = nil
	var numbers []int
	for i, members := range scope.docs {
		if len(members) > 0 {
			occupied.segments, numbers = append(occupied.segments, scope.segments[i]), append(numbers, i)
		}
	}
	words, seen := slices.Clone(q.words), map[term]bool{}
	slices.SortStableFunc(words, func(a, b contentWord) int { return cmp.Compare(b.evidence, a.evidence) })
	for _, w := range words {
		if seen[w.term] {
			continue
		}
		seen[w.term] = true
		either, err := occupied.postingsOfWord(w.word)
		if err = cmp.Or(err, q.ctx.Err()); err != nil {
			return err
		}
		for _, p := range either {
			if p.docs > 0 {
				q.addClue(w, scope.within(p, numbers), scope.size)
			}
		}
	}
	slices.SortStableFunc(q.clues, func(a, b clue) int { return cmp.Compare(b.weight, a.weight) })
	return nil
}

func (q *Question) addClue(w contentWord, p *postings, memories int) {
	p.weight = rarity(p.docs, memories)
	if w.evidence != strong {
		p.weight *= weakWeight
	}
	if p.docs > 0 {
		q.clues = append(q.clues, clue{w, p, p.docs <= max(rareMemories, int(rareShare*float64(memories)))})
	}
}

// useClues makes a search score the clues of a question, which may be nil.
func (s *searcher) useClues(q *Question) {
	if q == nil {
		return
	}
	s.terms, s.prefixes = nil, nil
	for _, c := range q.clues[:min(len(q.clues), maxTerms)] {
		s.terms = append(s.terms, c.postings)
	}
}

// termsOf returns the terms of texts, without the function words of each text's own language, which a question may be
// too short to show. One with a capital stays, because it may be a name.
func termsOf(texts ...string) map[term]bool {
	a, has := analyzers.Get().(*analyzer), map[term]bool{}
	defer analyzers.Put(a)
	for _, text := range texts {
		text = plainText(text)
		var d detector
		a.tokens(text, func(t token) { d.add(text, t) })
		own := d.languages(1)
		a.allTerms(text, func(t token) {
			if own == 0 || functionWords()[text[t.start:t.end]]&own == 0 {
				has[t.term] = true
			}
		})
	}
	return has
}

// Coverage returns how much of the question, or of its best sentence, a text and its key or speaker have.
func (q *Question) Coverage(name, text string) float64 { return q.coverage(termsOf(name, text)) }

func (q *Question) coverage(has map[term]bool) (best float64) {
	for _, p := range q.passages {
		best = max(best, p.coverage(has))
	}
	return min(best, 1)
}

// MemoryRelevance is Coverage for a memory of the scope of [Question.LookIn], for which one rare word is enough.
func (q *Question) MemoryRelevance(key, text string) float64 {
	has := termsOf(key, text)
	relevance := q.coverage(has)
	if relevance >= rareRelevance {
		return relevance
	}
	var characters []rune
	for _, c := range q.clues {
		switch {
		case !c.rare || c.evidence == weak || !c.in(has):
		case c.evidence == strong:
			return rareRelevance
		default:
			r, _ := utf8.DecodeRuneInString(q.text[c.start:])
			characters = append(characters, r)
		}
	}
	if len(characters) > 0 && hasAlone(text, characters) {
		return rareRelevance
	}
	return relevance
}

// hasAlone reports whether a text has one of some Han characters as a word of its own.
func hasAlone(text string, characters []rune) bool {
	letters := []rune(text)
	slices.Sort(characters)
	for i, r := range letters {
		if _, found := slices.BinarySearch(characters, r); found && standsAlone(letters, i) {
			return true
		}
	}
	return false
}

// Best returns the part of a memory that has the greatest weight of the clues that its key lacks, or "" if none has any.
func (q *Question) Best(key string, parts iter.Seq[string]) (best string) {
	a := analyzers.Get().(*analyzer)
	defer analyzers.Put(a)
	inKey, wanted, bestWeight := termsOf(key), map[term]bool{}, 0.0
	clues := slices.DeleteFunc(slices.Clone(q.clues[:min(len(q.clues), maxTerms)]), func(c clue) bool { return c.in(inKey) })
	for _, c := range clues {
		for _, t := range c.terms {
			wanted[t] = true
		}
	}
	has := map[term]bool{}
	for part := range parts {
		if part == "" {
			continue
		}
		clear(has)
		a.allTerms(plainText(part), func(t token) {
			if wanted[t.term] {
				has[t.term] = true
			}
		})
		weight := 0.0
		for i := 0; i < len(clues) && len(has) > 0; i++ {
			if clues[i].in(has) {
				weight += clues[i].weight
			}
		}
		if weight > bestWeight {
			best, bestWeight = part, weight
		}
	}
	return best
}

// Repeats returns a test of whether a text has a content word of another.
func Repeats(text string) func(other string) bool {
	has := termsOf(text)
	return func(other string) bool {
		a := analyzers.Get().(*analyzer)
		defer analyzers.Put(a)
		return slices.ContainsFunc(a.contentWords(a.parse(other)), func(w contentWord) bool { return w.evidence == strong && w.in(has) })
	}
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
