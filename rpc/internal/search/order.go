package search

// This file orders hits by time.

import (
	"cmp"
	"maps"
	"slices"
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

// prepareByTime takes the place of rank. The pool has only the matches of the signals, and all other hits need every word
// of the query: without a ranking, the commonest word would fill the page.
func (s *searcher) prepareByTime() (pool map[ref]*candidate, scale float64, err error) {
	extra, refs, err := s.furtherCandidates(nil, s.options.Signals)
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
	conditions := slices.Collect(maps.Values(s.byWord))
	for _, l := range s.query.literals {
		if len(l.words) > 1 { // a path or a URL
			possible, err := s.postingsOfLiteral(l, true)
			if err != nil {
				return nil, 0, err
			}
			conditions, s.requiredLiterals = append(conditions, []*postings{possible}), append(s.requiredLiterals, l)
		}
	}
	s.filter = s.requiring(conditions...)
	for _, t := range s.terms {
		scale += t.weight * (k1 + 1)
	}
	return pool, scale, nil
}

// first is top in order of time. It skips the segments whose times cannot enter the result.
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
			if s.request.OrderBy == newestFirst { // most documents are in order of time, and the others then need no test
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
