package search

import (
	"slices"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A snippet has up to snippetRunes characters, of which up to leadRunes come before its first match, unless the text
// ends early.
const (
	snippetRunes = 200
	leadRunes    = 40
	// passageBytes bounds the distance between the matches of one passage.
	passageBytes = 140
	ellipsis     = "…"
	// literalWeight exceeds the weight of all words of a query.
	literalWeight = 1e6
)

// A highlight is a range of a text that matches the query. Highlights of the same word of the query have the same id.
type highlight struct {
	start, end int
	id         term
	weight     float64
}

// highlightsOf returns the matches in a text, ordered by their start.
func (s *searcher) highlightsOf(text string) (all []highlight) {
	byTerm := map[term]highlight{}
	var prefixes []*postings
	for _, p := range slices.Backward(s.terms) { // the highest weight last
		for _, t := range p.terms {
			if p.alternatives {
				byTerm[t] = highlight{id: p.terms[0], weight: p.weight}
			} else if weight := p.weight / float64(len(p.terms)); weight > byTerm[t].weight {
				byTerm[t] = highlight{id: t, weight: weight}
			}
		}
		if p.prefix != nil {
			prefixes = append(prefixes, p)
		}
	}
	var possible [1 << 10]bool // saves most look-ups in the map
	slot := func(t term) int { return int(t>>8) % len(possible) }
	for t := range byTerm {
		possible[slot(t)] = true
	}
	s.analyzer.allTerms(text, func(t token) {
		if possible[slot(t.term)] && (!t.stop || s.query.words[0].stop) {
			if h, ok := byTerm[t.term]; ok {
				all = append(all, highlight{t.start, t.end, h.id, h.weight})
			}
		}
		for _, p := range prefixes {
			if end := p.prefix.end(s.analyzer, text, t); end > 0 {
				all = append(all, highlight{t.start, end, newTerm(p.prefix.folded), p.weight})
			}
		}
	})
	for _, l := range s.query.literals {
		if start := l.index(lowerASCII(text)); start >= 0 {
			all = append(all, highlight{start, start + len(l.text), newTerm(l.text), literalWeight})
		}
	}
	slices.SortStableFunc(all, func(a, b highlight) int { return a.start - b.start })
	return all
}

// setSnippet sets the snippet of a hit, or leaves that to [Options.LazySnippets].
func (s *searcher) setSnippet(hit *pb.SearchHit, fields []field) {
	if s.options.LazySnippets == nil {
		s.snippet(hit, fields)
		return
	}
	s.options.LazySnippets[hit] = sync.OnceValue(func() string {
		s.snippet(hit, fields)
		return hit.Snippet
	})
}

// snippet sets the passage of a hit that has the greatest weight of distinct words, or else the start of its first text.
func (s *searcher) snippet(hit *pb.SearchHit, fields []field) {
	if len(fields) == 0 {
		return
	}
	best := fields[0]
	bestWeight := 0.0
	start := 0
	var highlights []highlight
	for _, f := range fields {
		var passage []highlight // the latest occurrence of each word in the passage
		all := s.highlightsOf(f.text)
		for _, h := range all {
			passage = append(slices.DeleteFunc(passage, func(o highlight) bool {
				return o.id == h.id || h.end-o.start > passageBytes
			}), h)
			weight := 0.0
			for _, o := range passage {
				weight += o.weight
			}
			if weight > bestWeight*(1+1e-9) { // a rounding error in the sum must not favor a later passage
				best, bestWeight = f, weight
				highlights = all
				start = passage[0].start
			}
		}
	}
	from, to := cut(best.text, start)
	end := to
	for _, h := range highlights {
		if h.weight == literalWeight && h.start >= from && h.start < to {
			end = max(end, h.end) // a literal is shown whole
		}
	}
	to = end
	hit.Field, hit.Snippet = best.name, best.text[from:to]
	offset := 0
	if from > 0 {
		hit.Snippet, offset = ellipsis+hit.Snippet, len(ellipsis)
	}
	shown := s.phrasesIn(hit.Snippet)
	for _, h := range highlights {
		if h.start >= from && h.start < to {
			shown = append(shown, highlight{start: h.start - from + offset, end: min(h.end, to) - from + offset})
		}
	}
	hit.Highlights = textRanges(hit.Snippet, shown)
	if to < len(best.text) {
		hit.Snippet += ellipsis
	}
}

// cut returns the range of a snippet whose first match is at start. It cuts at spaces where there are any.
func cut(text string, start int) (from, to int) {
	back := func(i, runes int) int {
		for ; runes > 0 && i > 0; runes-- {
			_, size := utf8.DecodeLastRuneInString(text[:i])
			i -= size
		}
		return i
	}
	from = min(back(start, leadRunes), back(len(text), snippetRunes))
	if i := strings.IndexFunc(text[from:min(start, from+leadRunes)], unicode.IsSpace); i >= 0 && from > 0 {
		_, size := utf8.DecodeRuneInString(text[from+i:])
		from += i + size
	}
	to = from
	for range snippetRunes {
		_, size := utf8.DecodeRuneInString(text[to:])
		to += size
	}
	if i := strings.LastIndexFunc(text[from:to], unicode.IsSpace); to < len(text) && from+i > max(to-leadRunes, start) {
		to = from + i
	}
	return from, to
}

// phrasesIn returns the required phrases in a snippet, so that their stop words are marked too.
func (s *searcher) phrasesIn(snippet string) (found []highlight) {
	if len(s.query.required) == 0 {
		return nil
	}
	var tokens []token
	s.analyzer.tokens(snippet, func(t token) { tokens = append(tokens, t) })
	same := func(w word, t token) bool { return w.term == t.term }
	for i, t := range tokens {
		for _, p := range s.query.required {
			if len(p) <= len(tokens)-i && slices.EqualFunc(p, tokens[i:i+len(p)], same) {
				found = append(found, highlight{start: t.start, end: tokens[i+len(p)-1].end})
			}
		}
	}
	return found
}

// textRanges joins the highlights that touch, and converts them to code points.
func textRanges(text string, highlights []highlight) (ranges []*pb.TextRange) {
	slices.SortFunc(highlights, func(a, b highlight) int { return a.start - b.start })
	for _, h := range highlights {
		start, end := int32(utf8.RuneCountInString(text[:h.start])), int32(utf8.RuneCountInString(text[:h.end]))
		if last := len(ranges) - 1; last >= 0 && start <= ranges[last].End {
			ranges[last].End = max(ranges[last].End, end)
		} else {
			ranges = append(ranges, &pb.TextRange{Start: start, End: end})
		}
	}
	return ranges
}
