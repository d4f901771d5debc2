package search

import (
	"slices"
	"strings"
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
)

// snippet sets the passage of a hit that has the greatest weight of distinct terms, or else the start of its first text.
func (s *searcher) snippet(hit *pb.SearchHit, fields []field) {
	if len(fields) == 0 {
		return
	}
	weights := map[term]float64{}
	for _, p := range s.terms {
		for _, t := range p.terms {
			weights[t] = max(weights[t], p.weight/float64(len(p.terms)))
		}
	}
	best, bestWeight, start := fields[0], 0.0, 0
	for _, f := range fields {
		var passage []token // the latest occurrence of each term in it
		s.analyzer.tokens(f.text, func(t token) {
			if weights[t.term] == 0 {
				return
			}
			passage = append(slices.DeleteFunc(passage, func(o token) bool { return o.term == t.term || t.end-o.start > passageBytes }), t)
			weight := 0.0
			for _, o := range passage {
				weight += weights[o.term]
			}
			if weight > bestWeight*(1+1e-9) { // the order of a sum must not prefer a later passage
				best, bestWeight, start = f, weight, passage[0].start
			}
		})
	}
	from, to := cut(best.text, start)
	hit.Field, hit.Snippet = best.name, best.text[from:to]
	if from > 0 {
		hit.Snippet = ellipsis + hit.Snippet
	}
	s.highlight(hit, weights)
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

// highlight marks the terms in the snippet, and with them the stop words of the required phrases that it has.
func (s *searcher) highlight(hit *pb.SearchHit, weights map[term]float64) {
	var tokens []token
	s.analyzer.tokens(hit.Snippet, func(t token) { tokens = append(tokens, t) })
	var marked []token
	for i, t := range tokens {
		end := 0
		if weights[t.term] > 0 && (!t.stop || s.query.words[0].stop) {
			end = t.end
		}
		for _, p := range s.query.required {
			if len(p) <= len(tokens)-i && slices.EqualFunc(p, tokens[i:i+len(p)], func(w word, t token) bool { return w.term == t.term }) {
				end = max(end, tokens[i+len(p)-1].end)
			}
		}
		if last := len(marked) - 1; end > 0 && last >= 0 && t.start <= marked[last].end {
			marked[last].end = max(marked[last].end, end)
		} else if end > 0 {
			marked = append(marked, token{start: t.start, end: end})
		}
	}
	for _, m := range marked {
		start := utf8.RuneCountInString(hit.Snippet[:m.start])
		hit.Highlights = append(hit.Highlights, &pb.TextRange{Start: int32(start), End: int32(start + utf8.RuneCountInString(hit.Snippet[m.start:m.end]))})
	}
}
