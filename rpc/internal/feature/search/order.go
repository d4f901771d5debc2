package search

// This file orders hits by time.

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// The values of order_by besides the default.
const (
	newestFirst = "time"
	oldestFirst = "time_asc"
)

func byTime(order string) bool { return order == newestFirst || order == oldestFirst }

// sortKey returns the key of a time or a position, which is higher for what comes first.
func (s *searcher) sortKey(n int64) int64 {
	if s.request.OrderBy == oldestFirst {
		return ^n
	}
	return n
}

func (s *searcher) timedMatch(r ref, d document, score float64) match {
	return match{ref: r, score: score, order: [2]int64{s.sortKey(d.time), s.sortKey(int64(d.position))}}
}

// prepareByTime replaces rank when hits are ordered by time. The pool has only the matches of the signals. All other
// hits need every word of the query: without a ranking, the most common word would fill the page.
func (s *searcher) prepareByTime() (pool map[ref]*candidate, scale float64, err error) {
	extra, refs, err := s.furtherCandidates(namedTimes{}, s.options.Signals)
	if err != nil {
		return nil, 0, err
	}
	pool = map[ref]*candidate{}
	for _, r := range refs {
		c := &candidate{signaled: true}
		if c.document, err = s.document(r); err != nil {
			return nil, 0, err
		}
		c.match = s.timedMatch(r, c.document, 0)
		for i, signal := range s.options.Signals {
			c.add(signal.Name, signal.Weight*extra[i].Matches[c.position])
		}
		if ok, err := s.admits(r, nil); err != nil {
			return nil, 0, err
		} else if ok {
			pool[r] = c
		}
	}
	conditions, err := s.conditionsByTime()
	if err != nil {
		return nil, 0, err
	}
	s.filter = s.requiring(conditions...)
	for _, t := range s.terms {
		scale += t.weight * (k1 + 1)
	}
	return pool, scale, nil
}

// maxCompounds bounds the literals that a time-ordered search requires. For further literals, it requires only their
// words.
const maxCompounds = 16

// selectCompounds chooses the compounds among all literals. A literal with a star inside is a pattern, so only its
// words are required.
func (q *query) selectCompounds(prose bool) {
	for _, l := range q.literals {
		if len(l.words) < 2 || len(q.compounds) >= maxCompounds || strings.Contains(l.text, "*") {
			continue
		}
		if !prose || l.technical || len(q.touchingNumbers(l)) > 0 {
			q.compounds = append(q.compounds, l)
		}
	}
}

// touchingNumbers returns the short numbers at the ends of a time or a date. In a text they may touch a letter, as 11
// and 33 do in 09T11:22:33Z, and are then not indexed as terms.
func (q *query) touchingNumbers(l literal) (numbers []word) {
	for _, ends := range [][2]int{{0, 0}, {len(l.words) - 1, len(l.words) - 2}} {
		w := l.words[ends[0]]
		left, right := l.words[ends[1]], l.words[ends[1]+1]
		if w.end-w.start <= minDigits && isDigit(q.text[left.end-1]) && isDigit(q.text[right.start]) {
			numbers = append(numbers, w)
		}
	}
	return numbers
}

// conditionsByTime returns what the index can require of a hit, and sets requiredLiterals. A compound may begin or end
// within a word of the text, so the terms of such an end are not required.
func (s *searcher) conditionsByTime() (conditions [][]*postings, err error) {
	q, words := s.query, maps.Clone(s.byWord)
	for _, l := range q.compounds {
		last, whole := l.words[len(l.words)-1], l.words
		l.loose = true
		l.open = slices.ContainsFunc(q.words, func(w word) bool { return w.start == last.start && w.prefix != nil })
		s.requiredLiterals = append(s.requiredLiterals, l)
		numbers := q.touchingNumbers(l)
		for _, w := range numbers {
			delete(words, w.term)
		}
		beginsWithTouchingNumber := len(numbers) > 0 && numbers[0].start == whole[0].start
		if isDigit(l.text[0]) || beginsWithTouchingNumber {
			whole = whole[1:]
		}
		if l.open || isDigit(q.text[last.start]) {
			whole = whole[:len(whole)-1]
		}
		if len(whole) == 0 {
			continue
		}
		inner, _ := q.literalOf(s.analyzer, whole)
		possible, err := s.postingsOfLiteral(inner, true)
		if err != nil {
			return nil, err
		}
		conditions = append(conditions, []*postings{possible})
	}
	return slices.AppendSeq(conditions, maps.Values(words)), nil
}

// first is like top, but orders by time. It skips the segments whose times cannot enter the result.
func (s *searcher) first(k int) ([]match, error) {
	bound := func(i int) int64 { return max(s.sortKey(s.segments[i].earliest), s.sortKey(s.segments[i].latest)) }
	order := make([]int, len(s.segments))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(i, j int) int { return cmp.Compare(bound(j), bound(i)) })
	var best worstFirst
	for _, i := range order {
		if len(best) == k && bound(i) < best[0].order[0] {
			break
		}
		scores, err := s.scoreSegment(i, 0)
		if err = cmp.Or(err, s.ctx.Err()); err != nil {
			return nil, err
		}
		for doc := range scores {
			// Most documents are in order of time, so after the newest ones the rest need no filter test.
			if s.request.OrderBy == newestFirst {
				doc = len(scores) - 1 - doc
			}
			if scores[doc] == 0 {
				continue
			}
			var m match
			ok, err := s.admits(ref{i, doc}, func(d document) bool {
				m = s.timedMatch(ref{i, doc}, d, scores[doc])
				return len(best) < k || compareMatches(m, best[0]) < 0
			})
			if err != nil {
				return nil, err
			}
			if ok {
				best.offer(m, k)
			}
		}
	}
	slices.SortFunc(best, compareMatches)
	return best, nil
}
