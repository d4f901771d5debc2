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
	// coveredWords is the length up to which a text needs all of a query's words for a full coverage. Beyond it, what is
	// needed grows with the square root of the length: no text has all of a long message, but many share a word by chance.
	coveredWords = 5
	// sentenceFactor discounts the coverage of one sentence of a query. It needs two words, for the same reason.
	sentenceFactor = 0.7
	maxSentences   = 64
	// halfVocabularyTexts is the size of an index at which a word's absence counts half as evidence of another topic.
	// A small index lacks most words of any topic.
	halfVocabularyTexts = 100

	// A word is frequent in a scope if over rareMemories of its memories have it, and over rareShare of them.
	rareMemories, rareShare = 10, 0.05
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
	ctx context.Context
	*query
	// asked is the text before analysis.
	asked    string
	words    []contentWord
	passages []passage
	// shareWeight is the sum of that of its distinct words.
	shareWeight float64
	times       namedTimes
	// personal is set if it is about the user or asks for advice, and onlyTime if it only asks what was said at some time.
	personal, onlyTime bool
	// clues are the words that a scope's memories have, highest weight first. margins are those of their vectors.
	clues   []clue
	margins map[graph.Position]float64
}

// A clue is a word with its postings and its rarity within a scope.
type clue struct {
	contentWord
	*postings
	frequent bool
}

// NewQuestion analyzes a text without operators.
func NewQuestion(ctx context.Context, text string, now time.Time) *Question {
	a := analyzers.Get().(*analyzer)
	defer analyzers.Put(a)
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
	counted := slices.DeleteFunc(slices.Clone(q.words), func(w contentWord) bool { return w.piece })
	var whole []*weightedWord
	byTerm := map[term]*weightedWord{}
	for i, w := range counted {
		if len(whole) >= maxWords && i < len(counted)-tailWords || byTerm[w.term] != nil {
			continue
		}
		either, err := x.postingsOfWord(w.word)
		if err != nil {
			return err
		}
		found := max(either[0].docs, either[len(either)-1].docs)
		byTerm[w.term] = &weightedWord{w.word, rarity(max(1, found), int(x.texts)), found == 0}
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
		if !slices.Contains(words, nil) { // beyond maxWords, the rest of the sentence must not pass for all of it
			q.passages = append(q.passages, passage{words, sentenceFactor * x.coverageScale(words), 2})
		}
	}
	return nil
}

// rarity is the inverse document frequency of BM25.
func rarity(docs, all int) float64 {
	return math.Log(1 + (float64(max(all-docs, 0))+0.5)/(float64(docs)+0.5))
}

// lookIn finds the words of the whole question that the memories of a scope have.
func (q *Question) lookIn(scope *Memories) error {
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
		either, err := occupied.postingsOfWord(w.withRelated())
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
		q.clues = append(q.clues, clue{w, p, p.docs > max(rareMemories, int(rareShare*float64(memories)))})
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

// Coverage returns how much of the question, or of its best sentence, a turn and its speaker have.
func (q *Question) Coverage(name, text string) (best float64) {
	has := termsOf(name, text)
	for _, p := range q.passages {
		best = max(best, p.coverage(has))
	}
	return min(best, 1)
}

// Best returns the part of a memory that has the greatest weight of the clues that its key lacks, or "" if none has any.
func (q *Question) Best(m *pb.Memory, parts iter.Seq[string]) (best string) {
	a := analyzers.Get().(*analyzer)
	defer analyzers.Put(a)
	inKey, wanted, bestWeight := termsOf(givenKey(m)), map[term]bool{}, 0.0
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
