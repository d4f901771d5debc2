package search

// This file computes the relevance of a memory to a question. See ../memory/DESIGN.md.

import (
	"math"
	"regexp"
	"sync"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// DefaultMinRelevance is the lowest relevance at which a recall returns an item.
const DefaultMinRelevance = 0.15

// The evidence of one shared word. Without a vector, a memory needs enoughEvidence, or a share of the question.
const (
	rareEvidence   = 1.0
	enoughEvidence = 0.5
	// commonEvidence applies to a common word or a synonym. In a personal question, such a word has enoughEvidence.
	commonEvidence                      = 0.3
	generalEvidence, maxGeneralEvidence = 0.05, 0.15
	// frequentFactor discounts a word that many memories of the scope have.
	frequentFactor = 0.25
)

const (
	// maxWordBonus bounds what words add to the margin of a vector.
	maxWordBonus = 0.16
	// unrelatedMargin is about the margin of two unrelated texts. It has the relevance 0.
	unrelatedMargin = -0.37
	// A vector loses the details of a memory longer than longMemoryBytes, and the part of a question beyond
	// longQuestionBytes.
	longMemoryBytes, longQuestionBytes = 600, 2000
	// A question is a look-up of a memory's words if the memory has at least lookUpShare of the question.
	lookUpShare = 0.75
	// For a memory from the time that the question names, dateGain is the share of the gap to relevance 1 that is
	// added.
	dateGain = 0.5
	// tieGain is the corresponding share for words that are rare in the scope. It only orders memories that are
	// otherwise equal.
	tieGain = 0.01
	// earlierFactor discounts the relevance to an earlier message, because the subject may have changed.
	earlierFactor = 0.6
)

var (
	asksForAdvice = regexp.MustCompile(`(?i)\b(?:we|our|you|user|recommend\w*|suggest\w*|should|best|good|ideas?|tips?)\b`)
	asksAboutPast = regexp.MustCompile(`(?i)\b(?:did|said|told|happened|mentioned|remember|talked|discussed|spoke|(?:were|have) we|recap|summari[sz]e)\b`)
	reportingVerb = regexp.MustCompile(`(?i)^(?:mention|talk|discuss|remember|remind$|chat(?:s|ted|ting)?$|speak|spoke|conversation|topic|recap$|summari[sz]e)`)
)

// A wordMatch sums up the words that a memory shares with a question.
type wordMatch struct {
	evidence float64
	// share is the weighted share of the question's words, and scopeWeight the sum of their rarities in the scope.
	share, scopeWeight float64
	hasRare            bool
	// exact is set for an identifier or a word of the key, which the memory's vector does not represent.
	exact bool
}

// shareWeight is the weight of a word within its question.
func (w contentWord) shareWeight() float64 {
	switch {
	case w.piece:
		return 0
	case w.evidence == weak:
		return 0.4
	case !w.isRare():
		return 0.7
	}
	return 1
}

// matchWords compares clues with a text. has are the terms of the text and of its key, and inKey those of the key alone.
func (q *Question) matchWords(clues []clue, text string, has, inKey map[term]bool) (m wordMatch) {
	alone := sync.OnceValue(func() map[rune]bool { return loneCharacters(text) })
	counted := map[term]bool{}
	general := 0.0
	for _, c := range clues {
		written := q.text[c.start:c.end]
		first, _ := utf8.DecodeRuneInString(written)
		if counted[c.term] || !c.withRelated().in(has) {
			continue
		}
		if c.evidence == ifAlone && !alone()[first] {
			continue
		}
		counted[c.term] = true
		share := c.shareWeight() / max(q.shareWeight, math.SmallestNonzeroFloat64)
		if !c.in(has) {
			share /= 2
		}
		m.share += share
		m.scopeWeight += c.weight
		evidence := commonEvidence
		switch {
		case c.evidence == weak:
			general += generalEvidence
			continue
		case c.isRare() && c.in(has):
			evidence = rareEvidence
			m.hasRare = true
		case q.personal:
			evidence = enoughEvidence
		}
		if c.frequent {
			evidence *= frequentFactor
		}
		m.evidence += evidence
		if !m.exact && evidence == rareEvidence {
			m.exact = c.in(inKey) || isIdentifier(written)
		}
	}
	m.evidence += min(general, maxGeneralEvidence)
	return m
}

// loneCharacters returns the Han characters that a text has as words of their own.
func loneCharacters(text string) map[rune]bool {
	letters := []rune(text)
	alone := map[rune]bool{}
	for i, r := range letters {
		if isContentHan(r) && standsAlone(letters, i) {
			alone[r] = true
		}
	}
	return alone
}

// relevance returns the relevance of a memory without a vector.
func (m wordMatch) relevance() float64 {
	share := min(m.share, 1)
	if !m.hasRare {
		share *= math.Sqrt(share)
	}
	if m.evidence < enoughEvidence {
		return max(share, DefaultMinRelevance*m.evidence/enoughEvidence)
	}
	return max(share, DefaultMinRelevance+0.5*math.Tanh((m.evidence-enoughEvidence)/4.5)) // one rare word gives 0.2
}

// relevanceWith returns the relevance of a memory whose vector has a margin. partial says that the vectors omit part of
// the texts.
func (m wordMatch) relevanceWith(margin float64, partial bool) float64 {
	vectorMayMissWord := partial && m.evidence >= rareEvidence
	if m.exact || m.share >= lookUpShare || vectorMayMissWord {
		margin = max(margin, 0)
	}
	margin += maxWordBonus * m.evidence / (1 + m.evidence)
	if margin < 0 {
		return DefaultMinRelevance * max(1-margin/unrelatedMargin, 0)
	}
	return DefaultMinRelevance + (1-DefaultMinRelevance)*math.Sqrt(min(margin/(1+maxWordBonus), 1))
}

// Score returns a memory in the scope of [Run.RankMemories] with its relevance.
func (q *Question) Score(n stored.Node) RankedMemory {
	best := q.scoreAlone(n)
	for _, earlier := range q.earlier {
		m := earlier.scoreAlone(n)
		best.MatchesText = best.MatchesText || m.MatchesText
		if relevance := earlierFactor * m.Relevance; relevance > best.Relevance {
			best.Relevance = relevance
			best.Question = earlier
		}
	}
	return best
}

// HasVector reports whether the vector of a memory was compared with that of the question itself.
func (q *Question) HasVector(at graph.Position) bool {
	_, compared := q.margins[at]
	return compared
}

// scoreAlone is like Score, but ignores the earlier messages.
func (q *Question) scoreAlone(n stored.Node) RankedMemory {
	memory := stored.Memory(n.Node)
	text := graph.WithoutRecalled(graph.MemoryValue(memory))
	m := q.matchWords(q.clues, text, termsOf(givenKey(memory), text), termsOf(givenKey(memory)))
	margin, hasVector := q.margins[n.Record.Position]
	relevance := q.withCues(m.relevance(), n.Record.Position)
	matchesText := m.relevance() >= DefaultMinRelevance
	if hasVector {
		relevance = m.relevanceWith(margin, len(text) > longMemoryBytes || len(q.text) > longQuestionBytes)
		matchesText = m.evidence > 0
		_, matchesCues := q.cueMatches[n.Record.Position]
		if byCues := q.withCues(0, n.Record.Position); matchesCues && byCues > relevance {
			matchesText = matchesText && relevance >= DefaultMinRelevance // a text that the vector rejects does not lower the minimum
			relevance = byCues
		}
	}
	dated := q.times.match(saidAt(n.Node))
	if q.onlyTime && dated > nearTime {
		relevance = max(relevance, DefaultMinRelevance)
		matchesText = true
	}
	rarity := m.scopeWeight / (1 + m.scopeWeight + float64(len(text)/longMemoryBytes))
	ceiling := 1.0
	if relevance < DefaultMinRelevance { // neither gain may lift a memory over the minimum
		ceiling = min(DefaultMinRelevance, 2*relevance+tieGain*rarity)
	}
	relevance += (ceiling - relevance) * (dateGain*dated + tieGain*rarity)
	return RankedMemory{Node: n.Node, Relevance: relevance, Question: q, HasVector: hasVector, MatchesText: matchesText, dated: dated}
}

// givenKey returns the key of a memory, or "" if the memory was stored without a key, in which case the key equals the
// id.
func givenKey(m *pb.Memory) string {
	if m.Key == m.Id {
		return ""
	}
	return m.Key
}
