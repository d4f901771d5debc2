package search

// The local model embeds only memories and the prompts of users. Added as it is, its signal would rank any similar prompt
// above the tool result that has the very error text of the query, and no answer would be found. This file gives an answer
// the value of its prompt, and lets the other signals stand in for a missing vector.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const (
	// localRoleWeight replaces roleWeight, because a prompt and its answer are equal in their vectors.
	localRoleWeight = 0.5
	// A text that has quotedShare of the words of a query is probably what the query was copied from.
	quotedShare = 0.75
	// Of a question it needs all words, and at least minQuotedQuestion.
	minQuotedQuestion = 3
)

// hasLocalVectors reports whether a search may find a vector among some nodes. If not, its query need not be embedded.
func (s *searcher) hasLocalVectors(view *store.View, nodes Positions) (has bool, err error) {
	hasTurns := s.types[promptType] || s.types[responseType]
	if excludesUsers(s.request.SessionMetadata) || !hasTurns && !s.types[stored.MemoryType] {
		return false, nil
	}
	err = view.Vectors(func(store.Vector) bool {
		has = true
		return false
	})
	if err != nil || !has || nodes == nil {
		return has, err
	}
	for at, err := range nodes {
		if err != nil {
			return false, err
		}
		if v, _, err := view.Vector(at); err != nil || len(v.Values) > 0 {
			return true, err
		}
	}
	return false, nil
}

// orItsAnswer extends a test to the prompts whose answer passes it, if the search is for answers but not for prompts.
func (s *searcher) orItsAnswer(admits func(graph.Position) (bool, error)) func(graph.Position) (bool, error) {
	if s.types[promptType] || !s.types[responseType] {
		return admits
	}
	return func(at graph.Position) (bool, error) {
		for e, err := range s.view.Edges(graph.EdgeWalk{Node: at, Type: pb.EdgeType_EDGE_TYPE_RESPONDS_TO, Incoming: true}) {
			if err != nil {
				return false, err
			}
			if ok, err := admits(e.From); err != nil || ok {
				return ok, err
			}
		}
		return admits(at)
	}
}

// shareWithAnswers gives each answer of the pool the local model's score of its prompt, and marks the candidates that lack a
// vector. It reports whether all has scores of that model.
func (s *searcher) shareWithAnswers(pool map[ref]*candidate, all []Scores) (bool, error) {
	i := slices.IndexFunc(all, func(v Scores) bool { return v.Compared != nil && len(v.Matches)+len(v.Boosts) > 0 })
	if i < 0 {
		return false, nil
	}
	scores := all[i]
	for _, c := range pool {
		at, err := s.embeddedFor(c)
		if err != nil {
			return false, err
		}
		match, isMatch := scores.Matches[at]
		boost, isBoost := scores.Boosts[at]
		switch {
		case at == 0:
			c.lacksVector = true
		case !isMatch && !isBoost:
			isCompared, err := scores.Compared(at)
			if err != nil {
				return false, err
			}
			c.lacksVector = !isCompared
		case at == c.position: // it has a value of its own
		case isMatch && !s.request.MatchesOnly:
			scores.Matches[c.position] = match
		default:
			scores.Boosts[c.position] = match + boost
		}
	}
	return true, nil
}

// embeddedFor returns the node whose vector would stand for a candidate, or 0.
func (s *searcher) embeddedFor(c *candidate) (graph.Position, error) {
	if c.nodeType == promptType || c.nodeType == stored.MemoryType {
		return c.position, nil
	}
	if c.nodeType == responseType && c.length > 0 {
		for e, err := range s.view.Edges(graph.EdgeWalk{Node: c.position, Type: pb.EdgeType_EDGE_TYPE_RESPONDS_TO}) {
			return e.To, err
		}
	}
	return 0, nil
}

// offsetVectors raises the candidates that lack a vector, and those that the query quotes. Each gets the similarity of its score
// without vectors, divided by the best such score. If the first hit by words is one of them, the query is a look-up, and that hit
// stays the first. Otherwise the role that the query asks for gets localRoleWeight.
func (s *searcher) offsetVectors(pool map[ref]*candidate, role pb.NodeType) {
	isRaised := func(c *candidate) bool { return c.lacksVector || s.quotes(c) }
	highest, isLookUp := 0.0, false
	for _, c := range pool {
		highest = max(highest, c.withoutVector)
	}
	for _, c := range pool {
		isLookUp = isLookUp || c.withoutVector == highest && isRaised(c)
	}
	for _, c := range pool {
		if c.nodeType == role && !isLookUp {
			c.add("speaker", localRoleWeight-roleWeight)
			c.signals["speaker"] = localRoleWeight
			highest = max(highest, c.withoutVector)
		}
	}
	for _, c := range pool {
		if c.withoutVector > 0 && isRaised(c) {
			c.assumeSimilarity(c.withoutVector / highest)
		}
	}
}

// assumeSimilarity raises the score to what it would be with a value of the vector signal. The other signals show the gain.
func (c *candidate) assumeSimilarity(value float64) {
	gain := value - c.signals[vectorName]
	if gain <= 0 {
		return
	}
	for name := range c.signals {
		if name != vectorName {
			c.signals[name] *= 1 + gain/c.withoutVector
		}
	}
	c.score = c.withoutVector + value
}

// quotes reports whether the query may be a piece of a candidate's text, such as a phrase or an error message.
func (s *searcher) quotes(c *candidate) bool {
	shared := 0
	for _, f := range c.frequencies {
		if f != 0 {
			shared++
		}
	}
	words := min(s.topics, maxTerms)
	if s.query.asks {
		return words >= minQuotedQuestion && shared >= words
	}
	return float64(shared) >= quotedShare*float64(words)
}
