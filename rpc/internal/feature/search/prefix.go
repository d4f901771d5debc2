package search

// This file finds words by their beginning. The index gives a superset of the nodes, and their text decides.

import (
	"bytes"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	// maxPrefixes bounds the words of a query that are looked up by their beginning.
	maxPrefixes = 8
	// An id has at least minIDBytes of letters and digits, or minHexBytes of hexadecimal digits, like a short commit hash.
	minIDBytes  = 6
	minHexBytes = 7
)

// A prefix is the beginning of a word or an identifier.
type prefix struct {
	// written is the word of the query, and folded is that word after analyzer.fold.
	written, folded string
	// starred is set if a star follows the word, so that only the beginning counts. fallback is set if the prefix
	// counts only when no node has the word itself.
	starred, fallback bool
}

func isHex(word string) bool {
	return len(word) >= minHexBytes && strings.Trim(word, "0123456789abcdefABCDEF") == ""
}

// looksLikeID reports whether a word is, or begins, an id or a hash.
func looksLikeID(word string) bool {
	pieces := strings.FieldsFunc(word, func(r rune) bool { return strings.ContainsRune("_-.@", r) })
	for i, piece := range pieces {
		isLongEnough := len(piece) >= minIDBytes || i > 0 && len(piece) > minPrefix
		if isHex(piece) || alternations(piece) > 0 && isLongEnough {
			return true
		}
	}
	return false
}

// prefixOf returns the prefix of a word that is followed by a star or looks like an id, or nil. A word between two
// stars is emphasis, not a prefix.
func (a *analyzer) prefixOf(q *query, w word) *prefix {
	written := q.text[w.start:w.end]
	starred := strings.HasPrefix(strings.TrimLeft(q.text[w.end:min(len(q.text), w.end+2)], "_-."), "*") &&
		!strings.HasSuffix(q.text[:w.start], "*")
	if w.character || len(written) > maxIdentifier {
		return nil
	}
	if !starred && !looksLikeID(written) {
		return nil
	}
	p := &prefix{written: written, folded: string(a.fold(written)), starred: starred}
	if utf8.RuneCountInString(p.folded) < minPrefix {
		q.shortPrefix = true
		return nil
	}
	// Serial numbers share long beginnings, so most nodes in their range would be read in vain. Their prefix is
	// therefore only a fallback. Hashes do not share beginnings, so their prefix always counts.
	p.fallback = !starred && !(isHex(written) && alternations(written) > 0)
	return p
}

// end returns the offset at which the match ends if the text has the prefix at the token, and otherwise 0.
func (p *prefix) end(a *analyzer, text string, t token) int {
	first := text[t.start]
	beginsDifferently := first < utf8.RuneSelf && first|0x20 != p.folded[0]|0x20 // 0x20 is the case bit of ASCII
	if t.span == extraSpan || beginsDifferently {
		return 0
	}
	if bytes.HasPrefix(a.fold(text[t.start:t.end]), []byte(p.folded)) {
		return t.end
	}
	if end := t.start + len(p.written); end <= len(text) && strings.EqualFold(text[t.start:end], p.written) {
		return end // within a longer identifier
	}
	return 0
}

func (p *prefix) in(a *analyzer, fields []field) (found bool) {
	for _, f := range fields {
		a.tokens(f.text, func(t token) { found = found || p.end(a, f.text, t) > 0 })
	}
	return found
}

// englishEndings are the endings that the stemmer removes. A prefix that reaches into an ending is longer than the
// word's term.
const englishEndings = "ings ed es ations ness ment ly ity ive ful ence ance able ible ous ism ize er al ent ant ic ate"

// rangesOfPrefix returns the terms of the words that begin with a text.
func (a *analyzer) rangesOfPrefix(text string) []termRange {
	folded := string(a.fold(text))
	all, words := prefixRange(folded), []string{folded}
	for ending := range strings.FieldsSeq(englishEndings) {
		for i := range ending {
			words = append(words, folded+ending[i:])
		}
	}
	for form := range irregular {
		if strings.HasPrefix(form, folded) {
			words = append(words, form)
		}
	}
	var outside []term
	for _, w := range words {
		if t, _ := a.termOf(w); (t < all.first || t > all.last) && !slices.Contains(outside, t) {
			outside = append(outside, t)
		}
	}
	return rangesOf(outside, all)
}

// postingsOfPrefix returns the documents that may have a word with the prefix.
func (s *searcher) postingsOfPrefix(p *prefix) (*postings, error) {
	var parts []token
	s.analyzer.tokens(p.written, func(t token) {
		if t.span == 0 {
			parts = append(parts, t)
		}
	})
	// A split divides the prefix into complete parts and the term ranges of the rest. A truncated id may split at
	// capitals where the whole id does not.
	type split struct {
		complete []term
		rest     []termRange
	}
	var splits []split
	splitAt := func(start int) {
		var at split
		for i := 0; parts[i].start < start; i++ {
			at.complete = append(at.complete, parts[i].term)
		}
		if utf8.RuneCount(s.analyzer.fold(p.written[start:])) >= minPrefix {
			at.rest = s.analyzer.rangesOfPrefix(p.written[start:])
		}
		splits = append(splits, at)
	}
	lastWord, lastPart := strings.LastIndexAny(p.written, "_-.@")+1, parts[len(parts)-1].start
	if utf8.RuneCountInString(p.written[lastWord:]) < minPrefix {
		splitAt(0)
	} else {
		splitAt(lastWord)
		if lastPart > lastWord {
			splitAt(lastPart)
		}
	}
	return s.readPostings(&postings{}, func(i int) ([]list, error) {
		segment := s.segments[i]
		var lists []list
		for _, at := range splits {
			l, err := s.listOfAny(segment, at.rest)
			mayMatch := l.docs > 0 || at.rest == nil
			if err == nil && len(at.complete) > 0 && mayMatch {
				rest := l
				l, err = s.commonList(segment, at.complete)
				if at.rest != nil {
					l = intersectLists(l, rest)
				}
			}
			if err != nil {
				return nil, err
			}
			lists = append(lists, l)
		}
		return lists, nil
	})
}

// postingsWithPrefix returns the result of postingsOfWord, and appends the postings of the word's prefix if the prefix
// counts.
func (s *searcher) postingsWithPrefix(w word) ([]*postings, error) {
	either, err := s.postingsOfWord(w)
	if err != nil || w.prefix == nil {
		return either, err
	}
	if w.prefix.fallback && either[0].docs > 0 {
		return either, nil
	}
	longer, err := s.postingsOfPrefix(w.prefix)
	if err != nil {
		return either, err
	}
	if longer.docs == 0 && !w.prefix.starred {
		return either, nil
	}
	if !slices.Contains(s.prefixes, w.prefix) {
		s.prefixes = append(s.prefixes, w.prefix)
	}
	longer.prefix = w.prefix
	return append(either, longer), nil
}
