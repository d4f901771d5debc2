package search

import (
	"cmp"
	"context"
	"iter"
	"math"
	"regexp"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// coveredWords is the longest query of which a text needs every word for full coverage. For a longer query, the
	// weight needed grows with the square root of its length: no text has all words of a long message, but many texts
	// share one word with it by chance.
	coveredWords = 5
	// sentenceFactor discounts the coverage of a single sentence of a query. A text must share two words with the
	// sentence, because one may be chance.
	sentenceFactor = 0.7
	maxSentences   = 64
	// halfVocabularyTexts is the index size at which a word that occurs nowhere counts half as evidence that the query
	// is about another topic. A small index lacks most words of any topic.
	halfVocabularyTexts = 100

	// A word is frequent in a scope if more than rareMemories memories have it, and more than rareShare of all
	// memories.
	rareMemories, rareShare = 10, 0.05
	// weakWeight discounts a word whose evidence is not strong.
	weakWeight = 0.5
)

var sentenceEnd = regexp.MustCompile(`[.?!]\s|[\n。？！]|$`)

// A weightedWord is a word weighted by its rarity. A word that occurs in no node is unknown, and is weighted as if it
// occurred in one.
type weightedWord struct {
	word
	weight  float64
	unknown bool
	// passages are the indexes of the question's passages that have the word.
	passages []int
}

// A passage is a query or one of its sentences.
type passage struct {
	words []*weightedWord
	// A text's coverage is scale times the weight of the words that it has, or 0 if it has fewer than minWords of them.
	scale    float64
	minWords int
}

// A Question is the query of a recall. It measures how relevant a text is, from 0 to 1. Unlike a search score,
// relevance does not depend on the other hits, so a recall can require a minimum. Function words have no weight.
type Question struct {
	ctx context.Context
	*query
	// asked is the text before analysis.
	asked    string
	words    []contentWord
	passages []passage
	// wordsWith has the words of the passages, by each term that helps to match them.
	wordsWith map[term][]*weightedWord
	// shareWeight is the sum of the share weights of the distinct words.
	shareWeight float64
	times       namedTimes
	// personal is set if the question is about the user or asks for advice. onlyTime is set if it only asks what was
	// said at some time.
	personal, onlyTime bool
	// clues are the question's words that occur in the memories of a scope, highest weight first. margins are the
	// vector margins of those memories.
	clues   []clue
	margins map[graph.Position]float64
	// ForProfile must be set before the memories of a profile are ranked.
	ForProfile bool
	// cueMatches has the memories whose cues have a word of the question. basic has the basic facts of a profile.
	cueMatches map[graph.Position]wordMatch
	basic      map[graph.Position]bool
	// earlier are the user's messages before the question. Only they have screened.
	earlier  []*Question
	screened Screened
}

// A clue is a word with its postings and its rarity within a scope of memories.
type clue struct {
	contentWord
	*postings
	frequent bool
}

// NewQuestion analyzes a text without operators.
func NewQuestion(ctx context.Context, text string, now time.Time) *Question {
	a := new(analyzer)
	q := &Question{ctx: ctx, asked: text, query: a.parse(blankThaiFunctionWords(text))}
	q.words = a.contentWords(q.query)
	q.times = timesIn(q.text, now)
	q.personal = firstPerson.MatchString(q.text) || asksForAdvice.MatchString(q.text)
	var phrases [][]int
	if !q.times.isEmpty() {
		phrases = timePhrases(q.text)
		q.onlyTime = asksAboutPast.MatchString(q.text)
	}
	isSubject := func(w contentWord) bool { return !w.isWithin(phrases) }
	hasSubject := slices.ContainsFunc(q.words, func(w contentWord) bool { return isSubject(w) && w.evidence != weak })
	seen := map[term]bool{}
	for i := range q.words {
		w := &q.words[i]
		if !isSubject(*w) {
			w.piece = hasSubject
		} else if w.evidence != weak && !reportingVerb.MatchString(q.text[w.start:w.end]) {
			q.onlyTime = false
		}
		if !seen[w.term] && !w.piece {
			seen[w.term] = true
			q.shareWeight += w.shareWeight()
		}
	}
	return q
}

// Weigh prepares [Question.Coverage]: it weighs the words by their rarity in the tenant.
func (q *Question) Weigh(r *Run) error {
	x, err := r.sharedIndex()
	if err != nil {
		return err
	}
	x = x.narrowedTo(make([][]posting, len(x.segments))) // only the counts are needed
	counted := slices.DeleteFunc(slices.Clone(q.words), func(w contentWord) bool { return w.piece })
	var whole []*weightedWord
	byTerm := map[term]*weightedWord{}
	for i, w := range counted {
		isBeyondLimit := len(whole) >= maxWords && i < len(counted)-tailWords
		if isBeyondLimit || byTerm[w.term] != nil {
			continue
		}
		either, err := x.postingsOfWord(w.word)
		if err != nil {
			return err
		}
		found := max(either[0].docs, either[len(either)-1].docs)
		byTerm[w.term] = &weightedWord{word: w.word, weight: rarity(max(1, found), int(x.texts)), unknown: found == 0}
		whole = append(whole, byTerm[w.term])
	}
	whole = whole[:min(len(whole), maxWords)] // the tail counts only by its sentences
	q.passages = []passage{{whole, x.coverageScale(whole), 1}}
	for i, end := range sentenceEnd.FindAllStringIndex(q.text, -1) {
		var words []*weightedWord
		for ; len(counted) > 0 && counted[0].start < end[1]; counted = counted[1:] {
			if known := byTerm[counted[0].term]; !slices.Contains(words, known) {
				words = append(words, known)
			}
		}
		if i >= maxSentences && (len(words) == 0 || len(counted) >= tailWords) {
			continue
		}
		if !slices.Contains(words, nil) { // a sentence that lost words to maxWords must not count as complete
			q.passages = append(q.passages, passage{words, sentenceFactor * x.coverageScale(words), 2})
		}
	}
	q.indexPassages()
	return nil
}

// rarity is the inverse document frequency of BM25.
func rarity(docs, all int) float64 {
	return math.Log(1 + (float64(max(all-docs, 0))+0.5)/(float64(docs)+0.5))
}

// lookIn sets the clues: the words of the whole question that occur in the memories of a scope.
func (q *Question) lookIn(scope *Memories) error {
	occupied := *scope.index // most segments have no memory of one user
	occupied.segments = nil
	occupied.counts = nil // they are in the order of all segments
	var numbers []int
	for i, members := range scope.docs {
		if len(members) > 0 {
			occupied.segments = append(occupied.segments, scope.segments[i])
			numbers = append(numbers, i)
		}
	}
	for _, w := range q.distinctWords() {
		either, err := occupied.postingsOfWord(w.withRelated())
		if err = cmp.Or(err, q.ctx.Err()); err != nil {
			return err
		}
		for _, p := range either {
			if p.docs > 0 {
				q.clues = appendClue(q.clues, w, scope.within(p, numbers), scope.size)
			}
		}
	}
	slices.SortStableFunc(q.clues, func(a, b clue) int { return cmp.Compare(b.weight, a.weight) })
	return nil
}

// distinctWords returns each of the question's words once, with its strongest evidence.
func (q *Question) distinctWords() []contentWord {
	words := slices.Clone(q.words)
	slices.SortStableFunc(words, func(a, b contentWord) int { return cmp.Compare(b.evidence, a.evidence) })
	seen := map[term]bool{}
	return slices.DeleteFunc(words, func(w contentWord) bool {
		isRepeat := seen[w.term]
		seen[w.term] = true
		return isRepeat
	})
}

// appendClue adds a word to clues if it occurs in any of a number of memories.
func appendClue(clues []clue, w contentWord, p *postings, memories int) []clue {
	if p.docs == 0 {
		return clues
	}
	p.weight = rarity(p.docs, memories)
	if w.evidence != strong {
		p.weight *= weakWeight
	}
	return append(clues, clue{w, p, p.docs > max(rareMemories, int(rareShare*float64(memories)))})
}

// termsOf returns the terms that [contentTokens] finds in texts.
func termsOf(texts ...string) map[term]bool {
	has := map[term]bool{}
	for _, text := range texts {
		for _, t := range contentTokens(plainText(text), func(term) bool { return true }) {
			has[t.term] = true
		}
	}
	return has
}

// contentTokens returns the wanted terms of a plain text, in no particular order. It drops the function words of the text's
// own language, because a question may be too short to show that language. A capitalized function word stays, because
// it may be a name.
func contentTokens(text string, isWanted func(term) bool) (tokens []token) {
	var d detector
	new(analyzer).allTerms(text, func(t token) {
		if t.span != extraSpan {
			d.add(text, t)
		}
		if isWanted(t.term) {
			tokens = append(tokens, t)
		}
	})
	own := d.languages(1)
	if own == 0 {
		return tokens
	}
	return slices.DeleteFunc(tokens, func(t token) bool { return functionWords()[text[t.start:t.end]]&own != 0 })
}

// Best returns the part of a memory with the greatest weight of clues, or "" if no part has a clue. Clues that occur in
// the memory's key do not count.
func (q *Question) Best(m *pb.Memory, parts iter.Seq[string]) (best string) {
	a := new(analyzer)
	inKey := termsOf(givenKey(m))
	wanted := map[term]bool{}
	bestWeight := 0.0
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
			if clues[i].withRelated().in(has) {
				weight += clues[i].weight
			}
		}
		if weight > bestWeight {
			best, bestWeight = part, weight
		}
	}
	return best
}

// coverageScale returns the inverse of the weight needed for full coverage. Unknown words lower the result by their
// share: if a query's other words occur nowhere, it is about something else.
func (x *index) coverageScale(words []*weightedWord) float64 {
	if len(words) == 0 {
		return 0
	}
	var weights []float64
	var total, known, rarest float64
	for _, w := range words {
		weights = append(weights, w.weight)
		total += w.weight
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
			weight += w.weight
			count++
		}
	}
	if count < p.minWords {
		return 0
	}
	return weight * p.scale
}
