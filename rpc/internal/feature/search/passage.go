package search

// This file scores a long text by its best passage. The postings of such a text say which passages have a term instead of
// how often it occurs, so no node is read for this.

import "math/bits"

const (
	// A text of at least longText words is divided into up to maxPassages equal passages of about passageWords.
	longText     = 160
	passageWords = 80
	maxPassages  = 20
)

func passagesOf(length int) int {
	if length < longText {
		return 1
	}
	return min((length+passageWords-1)/passageWords, maxPassages)
}

// passageLength returns the length by which BM25 normalizes a document.
func passageLength(length int) float64 {
	if length < longText {
		return float64(length)
	}
	return float64(length) / float64(passagesOf(length))
}

// A frequency is a term's count shifted left by one bit. In a long text it is the bit set of the passages that have the
// term, shifted likewise, with the low bit set.
type frequency int32

const once frequency = 2

func inPassage(n int) frequency { return 2<<n | 1 }

// count is the number of occurrences, or of passages.
func (f frequency) count() int {
	if f&1 == 0 {
		return int(f >> 1)
	}
	return bits.OnesCount32(uint32(f >> 1))
}

// passages returns the bit set of passages, for a text with n passages.
func (f frequency) passages(n int) uint32 { return uint32(f>>1) & (1<<n - 1) }

// plus combines the occurrences of one term: it adds counts, and unites sets of passages.
func (f frequency) plus(g frequency) frequency {
	if (f|g)&1 == 0 {
		return f + g
	}
	return f | g
}

// either combines two terms that stand for the same word: it takes the higher count, and unites sets of passages.
func (f frequency) either(g frequency) frequency {
	if (f|g)&1 == 0 {
		return max(f, g)
	}
	return f | g
}

// both combines the frequencies of two parts of an identifier. If no passage has both parts, the result is the first
// passage of f.
func (f frequency) both(g frequency) frequency {
	switch set := f &^ 1; {
	case f&g&1 == 0:
		return min(f, g)
	case set&g == 0:
		return set&-set | 1
	}
	return f & g
}

// passageScores holds the BM25 of the passages of the long texts of one segment.
type passageScores struct {
	// first has, for each document, 1 more than the position of its passages in scores, or 0. It is empty until needed.
	first  []int32
	scores []float64
}

// add adds a term's share to its passages, and returns the highest score among them.
func (s *passageScores) add(segment *segment, p posting, share float64) (highest float64) {
	if len(s.first) == 0 {
		s.first, s.scores = append(s.first, make([]int32, segment.docs)...), s.scores[:0]
	}
	n := passagesOf(segment.length(int(p.doc)))
	if s.first[p.doc] == 0 {
		s.first[p.doc] = int32(len(s.scores) + 1)
		s.scores = append(s.scores, make([]float64, n)...)
	}
	scores := s.scores[s.first[p.doc]-1:]
	for set := p.frequency.passages(n); set != 0; set &= set - 1 {
		i := bits.TrailingZeros32(set)
		scores[i] += share
		highest = max(highest, scores[i])
	}
	return highest
}

// bestPassage fills in the count of each term in the best passage of a candidate.
func (s *searcher) bestPassage(c *candidate, counts []float64) {
	n := passagesOf(c.length)
	var weights [maxPassages]float64
	best := 0
	for i, f := range c.frequencies {
		counts[i] = float64(f.count())
		for set := f.passages(n); n > 1 && set != 0; set &= set - 1 {
			passage := bits.TrailingZeros32(set)
			weights[passage] += s.terms[i].weight
			if weights[passage] > weights[best] {
				best = passage
			}
		}
	}
	for i := 0; n > 1 && i < len(counts); i++ {
		counts[i] = float64(c.frequencies[i].passages(n) >> best & 1)
	}
}
