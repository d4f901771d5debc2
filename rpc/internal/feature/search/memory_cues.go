package search

// This file has what the metadata `cues` and `basic` change in the relevance of a memory. The index has labels for both
// entries, but not the words of cues. One cue hardly moves a memory's vector, so those words count even if it has one.

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const (
	// maxCuesRead bounds the memories whose cues are read for one message.
	maxCuesRead = 1000
	// In a profile, basicGain is added to the margin of a basic fact. Without a vector, it is the share of the gap to
	// relevance 1 that is added.
	basicGain = 0.14
	// halfCueWeight is the sum of the rarities of matching cues at which that share is a half.
	halfCueWeight = 6.0
)

// A cueReader reads the cues of a scope, once for all messages of a recall.
type cueReader struct {
	run       *Run
	scopeSize int
	withCues  *Memories
	// basic is empty outside a profile.
	basic map[graph.Position]bool
	read  map[graph.Position]analyzedCues
}

type analyzedCues struct {
	text  string
	terms map[term]bool
}

func (r *Run) newCueReader(scope *Memories, forProfile bool) (c *cueReader, err error) {
	c = &cueReader{run: r, scopeSize: scope.size, basic: map[graph.Position]bool{}, read: map[graph.Position]analyzedCues{}}
	c.withCues, err = scope.with(label("memory key", stored.CuesMetadata))
	if err != nil || !forProfile {
		return c, err
	}
	basic, err := scope.with(label("memory entry", stored.BasicMetadata, "true"))
	if err != nil {
		return nil, err
	}
	for at, err := range basic.NewestFirst() {
		if err != nil {
			return nil, err
		}
		c.basic[at] = true
	}
	return c, nil
}

// newest returns the cues of the newest memories.
func (c *cueReader) newest() (map[graph.Position]analyzedCues, error) {
	found := map[graph.Position]analyzedCues{}
	for at, err := range c.withCues.NewestFirst() {
		if err = cmp.Or(err, c.run.Err()); err != nil || len(found) == maxCuesRead {
			return found, err
		}
		if _, known := c.read[at]; !known {
			n, err := stored.Decode(c.run.State.Graph.NodeAt(at))
			if err != nil {
				return nil, err
			}
			text := stored.Cues(stored.Memory(n.Node))
			c.read[at] = analyzedCues{text, termsOf(text)}
		}
		found[at] = c.read[at]
	}
	return found, nil
}

// match applies cues and basic facts to a question that has its margins. It returns estimates for the memories that gain
// by the words of their cues, and for basic facts without a vector.
func (c *cueReader) match(q *Question) (map[graph.Position]float64, error) {
	newest, err := c.newest()
	if err != nil {
		return nil, err
	}
	q.basic = c.basic
	q.cueMatches = map[graph.Position]wordMatch{}
	estimates := map[graph.Position]float64{}
	for at, clues := range c.cluesIn(newest, q) {
		q.cueMatches[at] = q.matchWords(clues, newest[at].text, newest[at].terms, nil)
		estimates[at] = q.withCues(0, at)
	}
	for at := range c.basic {
		if _, hasVector := q.margins[at]; hasVector {
			q.margins[at] += basicGain
		} else {
			estimates[at] = q.withCues(0, at)
		}
	}
	return estimates, c.run.Err()
}

// cluesIn returns the words of a question that each memory's cues have, weighted by their rarity in the scope.
func (c *cueReader) cluesIn(all map[graph.Position]analyzedCues, q *Question) map[graph.Position][]clue {
	clues := map[graph.Position][]clue{}
	if len(all) == 0 {
		return clues
	}
	words := q.distinctWords()
	related := make([]word, len(words))
	byTerm := map[term][]int{}
	for i, w := range words {
		related[i] = w.withRelated()
		for _, t := range slices.Concat([]term{w.term}, related[i].stems, related[i].parts) {
			byTerm[t] = append(byTerm[t], i)
		}
	}
	holders := make([][]graph.Position, len(words))
	for at, cues := range all {
		for t := range cues.terms {
			for _, i := range byTerm[t] {
				isCounted := len(holders[i]) > 0 && holders[i][len(holders[i])-1] == at
				if !isCounted && related[i].in(cues.terms) {
					holders[i] = append(holders[i], at)
				}
			}
		}
	}
	memories := c.scopeSize - c.withCues.size + len(all)
	for i, w := range words {
		p := &postings{docs: len(holders[i])}
		for _, at := range holders[i] {
			clues[at] = appendClue(clues[at], w, p, memories)
		}
	}
	return clues
}

// withCues returns the relevance of a memory by words, given that of its text. A profile only needs an order, so
// every match counts by its rarity. Any other recall has a minimum, so cues must match as well as a text would have to.
func (q *Question) withCues(relevance float64, at graph.Position) float64 {
	m := q.cueMatches[at]
	if !q.ForProfile {
		return max(relevance, m.relevance())
	}
	relevance += (1 - relevance) * m.scopeWeight / (m.scopeWeight + halfCueWeight)
	if q.basic[at] {
		relevance += (1 - relevance) * basicGain
	}
	return relevance
}
