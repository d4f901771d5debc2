package search

import (
	"cmp"
	"container/heap"
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
)

// The parameters of BM25.
const (
	k1 = 1.2
	b  = 0.75
)

// saturate is the part of BM25 that depends on a document: its count of a term, and its length over the average.
func saturate(count, relativeLength float64) float64 {
	return count * (k1 + 1) / (count + k1*(1-b+b*relativeLength))
}

// postings is the lists of one term, or of an intersection of terms, with one list for each segment.
type postings struct {
	terms []term
	lists []list
	// docs counts the documents of the whole index, also if the lists are cut to some of them.
	docs int
	// weight is the inverse document frequency, times the weight of the term in the query.
	weight float64
	// alternatives is set if each of terms stands for the whole word. A prefix has no terms.
	alternatives bool
	prefix       *prefix
}

// A goroutine reads the lists of at least minSegmentsPerReader segments, and there are at most maxListReaders of them. In a
// large index most look-ups miss the block cache, and concurrent ones overlap their disk reads.
const (
	minSegmentsPerReader = 8
	maxListReaders       = 4
)

// postingsOf returns the documents that have all the terms, each with its lowest count.
func (x *index) postingsOf(terms ...term) (*postings, error) {
	return x.readPostings(&postings{terms: terms}, func(i int) ([]list, error) {
		l, err := x.commonList(x.segments[i], terms)
		return []list{l}, err
	})
}

// postingsOfAny returns the documents that have one of the terms.
func (x *index) postingsOfAny(terms []term) (*postings, error) {
	ranges := rangesOf(terms)
	p := &postings{terms: terms, alternatives: true}
	return x.readPostings(p, func(i int) ([]list, error) { return x.listsIn(x.segments[i], ranges) })
}

// rangesOf adds a range for each term to the given ranges, and sorts all ranges by their first term.
func rangesOf(terms []term, ranges ...termRange) []termRange {
	for _, t := range terms {
		ranges = append(ranges, termRange{t, t})
	}
	slices.SortFunc(ranges, func(a, b termRange) int { return cmp.Compare(a.first, b.first) })
	return ranges
}

// readPostings fills in the lists and the count of p, and returns p. A segment's list is the union of its listsOf.
func (x *index) readPostings(p *postings, listsOf func(segment int) ([]list, error)) (*postings, error) {
	p.lists = make([]list, len(x.segments))
	docs := make([]int, len(x.segments))
	known := x.counts.of(x, p.terms, p.alternatives)
	errs := make([]error, max(1, min(len(x.segments)/minSegmentsPerReader, maxListReaders)))
	read := func(reader int) {
		for i := reader; i < len(x.segments) && errs[reader] == nil; i += len(errs) {
			p.lists[i], docs[i], errs[reader] = x.listIn(i, known, listsOf)
		}
	}
	var readers panics.Group
	defer readers.Wait() // if read panics, the snapshot must outlast the others
	for reader := 1; reader < len(errs); reader++ {
		readers.Go(func() { read(reader) })
	}
	read(0)
	readers.Wait()
	for _, n := range docs {
		p.docs += n
	}
	return p, cmp.Or(errs...)
}

// commonList returns the documents of one segment that have all the terms.
func (x *index) commonList(s *segment, terms []term) (common list, err error) {
	for n, t := range terms {
		l, err := x.list(s, t)
		if err != nil {
			return list{}, err
		}
		if n > 0 {
			l = intersectLists(common, l)
		}
		common = l
		if l.docs == 0 {
			break
		}
	}
	return common, nil
}

// postingsOfWord returns the postings of the whole word and, for an identifier, the postings of its parts.
func (x *index) postingsOfWord(w word) ([]*postings, error) {
	whole, err := x.postingsOfAny(append([]term{w.term}, w.stems...))
	if err != nil || len(w.parts) == 0 {
		return []*postings{whole}, err
	}
	// Look up the last part first: in an id it is the rarest, and an empty intersection ends the look-ups in a segment.
	terms := slices.Clone(w.parts)
	slices.Reverse(terms)
	parts, err := x.postingsOf(terms...)
	return []*postings{whole, parts}, err
}

// A query uses its first maxWords distinct words, and scores the maxTerms rarest terms among them.
const (
	maxWords = 128
	maxTerms = 32
	// A recall also uses its last tailWords words, because a question often follows a pasted text.
	tailWords = 64
)

// loadTerms reads the postings of the query's words, highest weight first.
func (s *searcher) loadTerms() error {
	s.byWord = map[term][]*postings{}
	for i, w := range s.query.words {
		if s.byWord[w.term] != nil {
			continue
		}
		isRecallTail := !s.options.Bounded && i >= len(s.query.words)-tailWords
		if len(s.byWord) >= maxWords && !isRecallTail {
			s.ignoresWords = true
			continue
		}
		either, err := s.postingsWithPrefix(w)
		s.byWord[w.term] = either
		if err = cmp.Or(err, s.ctx.Err()); err != nil {
			return err
		}
		for _, p := range either {
			p.weight = math.Log(1 + (float64(s.texts)-float64(p.docs)+0.5)/(float64(p.docs)+0.5))
			if s.speaker.mentionedBy(w) {
				p.weight *= nameWeight
			}
			if p.docs > 0 {
				s.terms = append(s.terms, p)
			}
		}
		if !s.speaker.mentionedBy(w) {
			s.topics++
		}
	}
	slices.SortStableFunc(s.terms, func(a, b *postings) int { return cmp.Compare(b.weight, a.weight) })
	s.ignoresWords = s.ignoresWords || len(s.terms) > maxTerms
	s.terms = s.terms[:min(len(s.terms), maxTerms)]
	return nil
}

// A match is a document with its score.
type match struct {
	ref
	score float64
	// order is zero unless hits are ordered by time.
	order [2]int64
}

// compareMatches puts the best match first, and among equals the newest.
func compareMatches(a, b match) int {
	if a.order != b.order {
		return slices.Compare(b.order[:], a.order[:])
	}
	return cmp.Or(cmp.Compare(b.score, a.score), b.compare(a.ref))
}

// worstFirst is a heap.
type worstFirst []match

func (h worstFirst) Len() int           { return len(h) }
func (h worstFirst) Less(i, j int) bool { return compareMatches(h[i], h[j]) > 0 }
func (h worstFirst) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *worstFirst) Push(m any)        { *h = append(*h, m.(match)) }
func (h *worstFirst) Pop() any          { panic("the worst match is replaced, not removed") }

// offer adds a match. If the heap already has k matches, the new match replaces the worst.
func (h *worstFirst) offer(m match, k int) {
	if len(*h) < k {
		heap.Push(h, m)
		return
	}
	(*h)[0] = m
	heap.Fix(h, 0)
}

// top returns the k documents with the highest BM25 that pass the filter and extra, best first. It reads no node, and
// reads a document's page only if its score would enter the result.
func (s *searcher) top(k int, extra func(document) bool) ([]match, error) {
	var best worstFirst
	threshold := 0.0
	for i := len(s.segments) - 1; i >= 0; i-- { // newest first, so an equal score need not enter
		scores, err := s.scoreSegment(i, threshold)
		if err = cmp.Or(err, s.ctx.Err()); err != nil {
			return nil, err
		}
		for doc := len(scores) - 1; doc >= 0; doc-- {
			if scores[doc] <= threshold {
				continue
			}
			m := match{ref: ref{i, doc}, score: scores[doc]}
			if ok, err := s.admits(m.ref, extra); err != nil {
				return nil, err
			} else if !ok {
				continue
			}
			best.offer(m, k)
			if len(best) == k {
				threshold = best[0].score
			}
		}
	}
	slices.SortFunc(best, compareMatches)
	return best, nil
}

// scoreSegment returns the BM25 of each document's best passage, valid until the next call. It adds the rarest term first, and returns
// nil as soon as the remaining terms cannot lift any document above threshold (MaxScore).
func (s *searcher) scoreSegment(i int, threshold float64) ([]float64, error) {
	if !s.admitsAny(i) {
		return nil, nil
	}
	remaining := 0.0
	for _, t := range s.terms {
		if t.lists[i].docs > 0 {
			remaining += t.weight * (k1 + 1)
		}
	}
	if remaining <= threshold {
		return nil, nil
	}
	segment := s.segments[i]
	if err := s.loadHead(segment); err != nil {
		return nil, err
	}
	if !s.admitsTypeIn(segment) {
		return nil, nil
	}
	s.scores = append(s.scores[:0], make([]float64, segment.docs)...)
	s.passages.first = s.passages.first[:0]
	scores := s.scores
	highest := 0.0
	perWord := 1 / s.averagePassage()
	for _, t := range s.terms {
		if t.lists[i].docs == 0 {
			continue
		}
		if highest+remaining <= threshold {
			return nil, nil
		}
		s.buffer = t.lists[i].decode(s.buffer[:0])
		for _, p := range s.buffer {
			if score := scores[p.doc]; score+remaining > threshold {
				if length := segment.length(int(p.doc)); length < longText {
					score += t.weight * saturate(float64(p.frequency>>1), float64(length)*perWord)
				} else {
					score = max(score, s.passages.add(segment, p, t.weight*saturate(1, passageLength(length)*perWord)))
				}
				scores[p.doc] = score
				if score > highest {
					highest = score
				}
			}
		}
		remaining -= t.weight * (k1 + 1)
	}
	return scores, nil
}

func (x *index) averageLength() float64 { return float64(max(x.length, 1)) / float64(max(x.texts, 1)) }

func (x *index) averagePassage() float64 { return min(x.averageLength(), passageWords) }
