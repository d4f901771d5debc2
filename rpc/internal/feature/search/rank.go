package search

import (
	"maps"
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The weights of the signals, each of which is from 0 to 1. Words and neighbors together weigh 1.
const (
	sessionWeight = 0.5
	speakerWeight = 0.3
	dateWeight    = 0.5
	// roleWeight replaces speakerWeight for the side of a conversation that a question is about.
	roleWeight = 0.25
	// nameWeight scales a query's word that names a speaker. The word is still scored, because an agent may be called
	// Billing.
	nameWeight = 0.1
)

// neighborWeights weighs the terms that count for a turn: the terms of the two turns before it, of the turn itself, and
// of the two turns after it.
var neighborWeights = [...]float64{0.25, 0.5, 1, 0.25, 0.125}

// A neighbor longer than neighborWords counts less: a long turn is about more than the turns next to it.
const neighborWords = 40

const (
	// seeds is how many of the best matches by words are ranked with the graph. Reading their sessions is most of the
	// cost of a search.
	seeds      = 48
	datedSeeds = 32
	// A session of up to maxWholeSession nodes is scored as a whole. In a longer session, window turns on each side of
	// a seed are scored.
	maxWholeSession = 256
	window          = 16
	// questionWords is the shortest query that may be a question without a question mark.
	questionWords = 4
)

// A Signal is a further source of candidates and scores, such as the similarity of embeddings.
type Signal struct {
	// Name is the key in a hit's signals.
	Name   string
	Weight float64
	// Scores gets the query without exclusions and without the name of a speaker, and the query's filters as admits.
	Scores func(text string, admits func(graph.Position) (bool, error)) (Scores, error)
}

// Scores are the values of a signal, from 0 to 1.
type Scores struct {
	// Matches are up to a few dozen nodes that are hits even if they have no word of the query.
	Matches map[graph.Position]float64
	// Boosts count only for nodes that are hits for another reason.
	Boosts map[graph.Position]float64
	// Compared is set by the local model, which has no vector for most nodes. It reports whether the query was compared
	// with a node.
	Compared func(graph.Position) (bool, error)
}

// A candidate is a document that is ranked with all signals.
type candidate struct {
	match
	document
	// frequencies has the frequency of each of the searcher's terms.
	frequencies []frequency
	// signaled is set if a Signal makes it a hit, whatever its words.
	signaled bool
	// lacksVector is set if the local model knows neither it nor its prompt.
	lacksVector bool
	// words is the BM25 of the document alone, context the BM25 with its neighbors, and run the BM25 of its run as one
	// document.
	words, context, run float64
	signals             map[string]float64
	// withoutVector is the sum of the other signals.
	withoutVector float64
}

// A run is consecutive turns of a session, or one node that is not a turn.
type run []*candidate

// rank scores the seeds, the turns around them and the candidates of further signals. It returns them, and the divisor
// that turns a BM25 into the words signal.
func (s *searcher) rank(best []match, signals []Signal) (pool map[ref]*candidate, scale float64, err error) {
	times := timesIn(s.query.text, s.options.Now)
	extra, refs, err := s.furtherCandidates(times, signals)
	if err != nil {
		return nil, 0, err
	}
	pool = map[ref]*candidate{}
	for i, m := range best {
		refs = slices.Insert(refs, i, m.ref)
	}
	runs, err := s.loadRuns(refs, pool)
	if err != nil {
		return nil, 0, err
	}
	s.countTerms(pool)
	hasLocalVectors, err := s.shareWithAnswers(pool, extra)
	if err != nil {
		return nil, 0, err
	}
	var bestSession float64
	oneHasAllWords := false
	for _, r := range runs {
		s.scoreRun(r)
	}
	for _, c := range pool {
		ok, err := s.admits(c.ref, nil)
		if err != nil {
			return nil, 0, err
		}
		if !ok {
			delete(pool, c.ref)
			continue
		}
		scale, bestSession = max(scale, c.words, c.context), max(bestSession, c.run)
		if !oneHasAllWords && len(s.terms) >= s.topics {
			oneHasAllWords = !slices.Contains(c.frequencies, 0)
		}
	}
	// In a look-up of a few words, or of words that one node has, a hit without any of them would be unexpected.
	isLookUp := oneHasAllWords || s.topics < questionWords
	isQuestion := s.query.asks || !isLookUp
	contextHits := !s.request.MatchesOnly && isQuestion
	var role pb.NodeType
	if s.speaker == nil {
		role = askedRole(s.query.text)
	}
	scale = max(scale, math.SmallestNonzeroFloat64)
	for _, c := range pool {
		for i, signal := range signals {
			c.add(signal.Name, signal.Weight*extra[i].Matches[c.position])
		}
		c.signaled = c.score > 0
		isContextHit := contextHits && c.context != 0 && c.length != 0
		if c.words == 0 && !c.signaled && !isContextHit {
			delete(pool, c.ref)
			continue
		}
		for i, signal := range signals {
			c.add(signal.Name, signal.Weight*extra[i].Boosts[c.position])
		}
		c.add("words", c.words/scale)
		c.add("neighbors", (c.context-c.words)/scale)
		c.add("session", sessionWeight*c.run/bestSession)
		c.add("date", dateWeight*times.match(c.time))
		if c.nodeType == role {
			c.add("speaker", roleWeight)
		}
		if err := s.addSpeaker(c); err != nil {
			return nil, 0, err
		}
	}
	if hasLocalVectors {
		s.offsetVectors(pool, role)
	}
	return pool, scale, nil
}

// add adds a signal's share to the score. It ignores a share that is negative or not a number.
func (c *candidate) add(signal string, share float64) {
	if share > 0 {
		if c.signals == nil {
			c.signals = map[string]float64{}
		}
		c.signals[signal] = share
		c.score += share
		if signal != vectorName {
			c.withoutVector += share
		}
	}
}

func (s *searcher) addSpeaker(c *candidate) error {
	if s.speaker == nil {
		return nil
	}
	handled, err := s.handledBy(c.document, s.speaker.agents)
	if handled || c.speaker == speakerHash(s.speaker.name) {
		c.add("speaker", speakerWeight)
	}
	return err
}

// furtherCandidates returns the scores of each signal, and the documents that are candidates although their words alone
// may not rank among the seeds: the matches of the signals, and the best matches at the dates that the query names.
func (s *searcher) furtherCandidates(times namedTimes, signals []Signal) (scores []Scores, refs []ref, err error) {
	if !times.isEmpty() {
		dated, err := s.top(datedSeeds, func(d document) bool { return times.match(d.time) > 0 })
		if err != nil {
			return nil, nil, err
		}
		for _, m := range dated {
			refs = append(refs, m.ref)
		}
	}
	for _, signal := range signals {
		values, err := signal.Scores(s.topicText(), s.admitsPosition)
		if err != nil {
			return nil, nil, err
		}
		scores = append(scores, values)
		for _, at := range slices.Sorted(maps.Keys(values.Matches)) {
			r, found, err := s.find(at)
			if err != nil {
				return nil, nil, err
			}
			if found {
				refs = append(refs, r)
			}
		}
	}
	return scores, refs, nil
}

func (s *searcher) admitsPosition(at graph.Position) (bool, error) {
	r, found, err := s.find(at)
	if err != nil || !found {
		return false, err
	}
	return s.admits(r, nil)
}

// topicText returns the query without its exclusions and the name of its speaker.
func (s *searcher) topicText() string {
	text := s.query.withoutExclusions()
	if s.speaker != nil && s.topics > 0 {
		for _, m := range s.speaker.mentions {
			blank(text[m[0]:m[1]])
		}
	}
	return string(text)
}

// loadRuns loads the run around each document that is not in a run yet, and puts the turns of those runs into pool.
func (s *searcher) loadRuns(refs []ref, pool map[ref]*candidate) (runs []run, err error) {
	for _, seed := range refs {
		if pool[seed] != nil {
			continue
		}
		d, err := s.document(seed)
		if err != nil {
			return nil, err
		}
		members, err := s.turnsAround(d)
		if err != nil {
			return nil, err
		}
		var r run
		for _, at := range members {
			member, found, err := s.find(at)
			if err == nil && found && pool[member] == nil {
				pool[member] = &candidate{match: match{ref: member}, frequencies: make([]frequency, len(s.terms))}
				pool[member].document, err = s.document(member)
			}
			if err != nil {
				return nil, err
			}
			if found {
				r = append(r, pool[member])
			}
		}
		runs = append(runs, r)
	}
	return runs, nil
}

// turnsAround returns the positions of a document's run, in the order of the conversation.
func (s *searcher) turnsAround(d document) ([]graph.Position, error) {
	if !isTurn(d.nodeType) || d.session == 0 {
		return []graph.Position{d.position}, nil
	}
	turns := func(w graph.Walk, limit int) (list []graph.Position, err error) {
		for e, err := range s.view.Walk(w) {
			if err != nil || len(list) == limit {
				return list, err
			}
			if isTurn(e.Type) {
				list = append(list, e.Position)
			}
		}
		return list, nil
	}
	size, err := s.view.CountNodes(d.session, 0)
	if err != nil {
		return nil, err
	}
	if size <= maxWholeSession {
		return turns(graph.Walk{Session: d.session, OldestFirst: true}, maxWholeSession)
	}
	place := &graph.Place{Time: d.time, Position: d.position}
	before, err := turns(graph.Walk{Session: d.session, From: place}, window)
	if err != nil {
		return nil, err
	}
	slices.Reverse(before)
	after, err := turns(graph.Walk{Session: d.session, From: place, OldestFirst: true}, window)
	return slices.Concat(before, []graph.Position{d.position}, after), err
}

// countTerms fills in the frequencies of the candidates, decoding each list once.
func (s *searcher) countTerms(pool map[ref]*candidate) {
	bySegment := map[int][]*candidate{}
	for r, c := range pool {
		bySegment[r.segment] = append(bySegment[r.segment], c)
	}
	for segment, candidates := range bySegment {
		for n, t := range s.terms {
			s.buffer = t.lists[segment].decode(s.buffer[:0])
			for _, c := range candidates {
				if i, found := slices.BinarySearchFunc(s.buffer, posting{doc: int32(c.doc)}, byDoc); found {
					c.frequencies[n] = s.buffer[i].frequency
				}
			}
		}
	}
}

func (s *searcher) bm25(counts []float64, relativeLength float64) (score float64) {
	for i, t := range s.terms {
		if counts[i] > 0 {
			score += t.weight * saturate(counts[i], relativeLength)
		}
	}
	return score
}

// scoreRun computes the three BM25 scores of each turn. A turn in two windows keeps the higher ones.
func (s *searcher) scoreRun(r run) {
	perWord := 1 / s.averagePassage()
	total, blended, totalLength := make([]float64, len(s.terms)), make([]float64, len(s.terms)), 0
	counts, all := make([][]float64, len(r)), make([]float64, len(r)*len(s.terms))
	for i, c := range r {
		counts[i] = all[i*len(s.terms):][:len(s.terms)]
		s.bestPassage(c, counts[i])
	}
	for i, c := range r {
		c.words = s.bm25(counts[i], passageLength(c.length)*perWord)
		clear(blended)
		var length, weights float64
		for j := max(i-2, 0); j < min(i+3, len(r)); j++ {
			weight := neighborWeights[j-i+2]
			if j != i && r[j].length > neighborWords {
				weight *= neighborWords / float64(r[j].length)
			}
			length, weights = length+weight*passageLength(r[j].length), weights+weight
			for n, count := range counts[j] {
				blended[n] += weight * count
			}
		}
		if !slices.Equal(blended, counts[i]) {
			c.context = max(c.context, s.bm25(blended, length/weights*perWord))
		}
		for n, f := range c.frequencies {
			total[n] += float64(f.count())
		}
		totalLength += c.length
	}
	averageRun := min(float64(s.length)/float64(max(s.sessions, 1)), maxWholeSession*s.averageLength())
	score := s.bm25(total, float64(totalLength)/max(averageRun, 1))
	for _, c := range r {
		c.run = max(c.run, score)
	}
}
