package search

// This file finds the best memories of a scope. It reads no node and no vector outside that scope.

import (
	"cmp"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A RankedMemory is a memory with its relevance to a question, from 0 to 1.
type RankedMemory struct {
	*pb.Node
	Relevance float64
	// Question is the question, or the earlier message, that gave the relevance.
	Question *Question
	// HasVector is set if its vector was compared. MatchesText is set if it matches by the words of its text or by its
	// time, and not only by its vector or the words of its cues.
	HasVector, MatchesText bool
	// dated is how well its time matches the question.
	dated float64
}

// AddEarlier adds a message that the user sent before the question. It counts for memories, and not for turns.
func (q *Question) AddEarlier(message *Question, screened Screened) {
	message.screened = screened
	message.ForProfile = q.ForProfile
	q.earlier = append(q.earlier, message)
}

// estimate prepares the scores of a scope, and returns rough ones by each signal, for the question and each earlier message.
func (r *Run) estimate(q *Question, scope *Memories) (estimates []map[graph.Position]float64, _ error) {
	if scope.size == 0 {
		return nil, nil
	}
	cues, err := r.newCueReader(scope, q.ForProfile)
	if err != nil {
		return nil, err
	}
	for _, message := range append([]*Question{q}, q.earlier...) {
		if err := message.lookIn(scope); err != nil {
			return nil, err
		}
		byWords, err := message.estimateByWords(scope)
		if err != nil {
			return nil, err
		}
		var vector QueryVector
		if message == q {
			vector = r.embed(q.asked)
		} else {
			vector = r.embedEarlier(message)
		}
		if message.margins, err = r.margins(vector, scope.NewestFirst()); err != nil {
			return nil, err
		}
		byCues, err := cues.match(message)
		if err != nil {
			return nil, err
		}
		estimates = append(estimates, byWords, message.margins, byCues)
	}
	return estimates, nil
}

// RankMemories returns up to limit memories by words, and as many by vectors and by cues, for the question and for each
// earlier message. The best comes first, and among equals the one that was said last.
func (r *Run) RankMemories(q *Question, scope *Memories, limit int, accept func(*pb.Node) bool) ([]RankedMemory, error) {
	if err := r.startScanning(); err != nil {
		return nil, err
	}
	defer r.stopScanning()
	signals, err := r.estimate(q, scope)
	if err != nil {
		return nil, err
	}
	var ranked []RankedMemory
	accepted := map[graph.Position]bool{}
	for _, estimates := range signals {
		best := slices.SortedFunc(maps.Keys(estimates), func(a, b graph.Position) int {
			return cmp.Or(cmp.Compare(estimates[b], estimates[a]), cmp.Compare(b, a))
		})
		for i, taken := 0, 0; i < min(len(best), maxCandidates) && taken < limit; i++ {
			if accepted[best[i]] {
				taken++
				continue
			}
			n, err := stored.Decode(r.State.Graph.NodeAt(best[i]))
			if err = cmp.Or(err, r.ctx.Err()); err != nil {
				return nil, err
			}
			if stored.Memory(n.Node) != nil && accept(n.Node) {
				accepted[best[i]] = true
				taken++
				ranked = append(ranked, q.Score(n))
			}
		}
	}
	slices.SortStableFunc(ranked, func(a, b RankedMemory) int {
		return cmp.Or(cmp.Compare(b.Relevance, a.Relevance), cmp.Compare(b.dated, a.dated), cmp.Compare(saidAt(b.Node), saidAt(a.Node)))
	})
	return ranked, nil
}

func saidAt(n *pb.Node) int64 { return stored.SaidAt(stored.Memory(n)).AsTime().UnixNano() }

// estimateByWords scores the members that have a word of the question, from the index alone.
func (q *Question) estimateByWords(scope *Memories) (map[graph.Position]float64, error) {
	estimates := map[graph.Position]float64{}
	for segment, members := range scope.docs {
		weights := map[int32]float64{}
		for _, c := range q.clues {
			for _, p := range c.lists[segment].decode(nil) {
				weights[p.doc] += c.weight
			}
		}
		for _, p := range members {
			if weights[p.doc] == 0 && !q.onlyTime {
				continue
			}
			d, err := scope.document(ref{segment, int(p.doc)})
			if err != nil {
				return nil, err
			}
			dated := q.times.match(d.time)
			estimates[d.position] = weights[p.doc]*saturate(1, float64(max(d.length/passageWords, 1)))*(1+dated) + dated
		}
	}
	return estimates, nil
}

// Snippet returns the passage of a memory's text that matches the question best.
func (q *Question) Snippet(text string) string {
	if len(text) <= snippetRunes {
		return text
	}
	a := new(analyzer)
	s := &searcher{analyzer: a, query: q.query}
	for _, c := range q.clues[:min(len(q.clues), maxTerms)] {
		s.terms = append(s.terms, c.postings)
	}
	hit := &pb.SearchHit{}
	s.snippet(hit, []field{{text: graph.WithoutRecalled(plainText(text))}})
	return hit.Snippet
}
