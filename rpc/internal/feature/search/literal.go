package search

// This file finds what is pasted rather than typed: paths, URLs, identifiers, and the numbers within them.

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

const (
	// exactWeight exceeds the sum of the signals of words, the graph and vectors.
	exactWeight = 4
	// A query has at most maxLiterals literals, each of up to maxLiteralBytes.
	maxLiterals     = 4
	maxLiteralBytes = 1024
	// For each literal a search reads at most maxExactReads nodes, and stops once a full page of nodes contains the
	// literal.
	maxExactReads = 256
	// minDigits is the shortest run of digits within a word that becomes a term.
	minDigits = 3
	// minNameLetters is the shortest run of letters before a number that becomes a term.
	minNameLetters = 3
	// An identifier with more than maxAlternations is a hash or base64, and has no fragments.
	maxAlternations = 4
)

// fragments emits the pieces of an identifier that are neither the whole nor a part: get_weather in self.get_weather,
// 2378156 in W2378156, 1.2.3 and 1.2 in v1.2.3, and python in python3.11.
func (a *analyzer) fragments(text string, of token, emit func(token)) {
	written := text[of.start:of.end]
	if isASCII(written) {
		a.asciiFragments(text, of, emit)
		return
	}
	plain := asciiDigits(written)
	a.asciiFragments(plain, token{end: len(plain), span: of.span, traits: of.traits}, func(t token) {
		t.start, t.end = of.start+t.start, of.start+t.end
		if plain != written { // its offsets differ
			t.start, t.end = of.start, of.end
		}
		emit(t)
	})
}

// asciiFragments is fragments for an identifier whose digits are 0 to 9.
func (a *analyzer) asciiFragments(text string, of token, emit func(token)) {
	add := func(start, end int) {
		if end-start < of.end-of.start {
			emit(token{term: a.token(text, start, end).term, start: start, end: end, span: extraSpan})
		}
	}
	if alternations(text[of.start:of.end]) > maxAlternations {
		return
	}
	for start, i, joined := of.start, of.start, false; of.span > 2 && i <= of.end; i++ {
		if i < of.end && text[i] != '.' && text[i] != '@' {
			if !joined && i > start {
				joined = text[i] == '_' || text[i] == '-' || isCamelHump(text, i)
			}
			continue
		}
		if joined {
			add(start, i)
		}
		start, joined = i+1, false
	}
	if of.traits&mixedTrait == 0 || of.end-of.start > maxIdentifier {
		return
	}
	isLetter := func(i int) bool { return i >= of.start && i < of.end && (text[i]|0x20)-'a' < 26 }
	isAnyLetter := func(i int) bool { return isLetter(i) || i >= of.start && i < of.end && text[i] >= utf8.RuneSelf }
	for i := of.start; i < of.end; i++ {
		start, groups := i, 0
		for ; i < of.end && isDigit(text[i]); i++ { // groups of digits that . or - join
			from := i
			for i < of.end && isDigit(text[i]) {
				i++
			}
			if i-from >= minDigits && (isAnyLetter(from-1) || isAnyLetter(i)) {
				add(from, i)
			}
			name := from
			for isLetter(name - 1) {
				name--
			}
			endsName := from-name >= minNameLetters && !isLetter(i)
			if endsName && (name == of.start || !isDigit(text[name-1])) {
				emit(token{term: numbered(a.token(text, name, from).term), start: name, end: from, span: extraSpan})
			}
			groups++
			hasSeparator := i+1 < of.end && (text[i] == '.' || text[i] == '-')
			last := !hasSeparator || !isDigit(text[i+1])
			if groups == 2 || groups > 2 && last {
				add(start, i)
			}
			if last {
				break
			}
		}
	}
}

// isCamelHump reports whether the byte at i, which is not the first, is a capital after a lower-case letter.
func isCamelHump(text string, i int) bool { return text[i]-'A' < 26 && text[i-1]-'a' < 26 }

// numbered returns the term of a word that a number follows. It differs from the word's own term, so that -python does
// not exclude python3.
func numbered(t term) term { return t ^ 1<<(64-8*termBytes) }

var version = regexp.MustCompile(`^[vV]\d+(\.\d+)+$`)

// versionTerms returns the further terms that match a word of a query: python3 for python, and 1.2.3 for v1.2.3.
func (a *analyzer) versionTerms(text string, w word) []term {
	switch {
	case w.traits&latinTrait != 0 && !w.stop && w.end-w.start >= minNameLetters:
		return []term{numbered(w.term)}
	case w.traits&mixedTrait != 0 && version.MatchString(text[w.start:w.end]):
		return []term{a.token(text, w.start+1, w.end).term}
	}
	return nil
}

// alternations counts the places where a letter meets a digit.
func alternations(word string) (n int) {
	for i := 1; i < len(word); i++ {
		before, at := byteTraits[word[i-1]], byteTraits[word[i]]
		n += int(before.letter&at.digit | before.digit&at.letter)
	}
	return n
}

// pathTerm returns the term of two parts with a slash or :: between them, or 0. These terms select the few nodes that
// may have a path from the many that have its words.
func pathTerm(text string, before, after token) term {
	if before.end == 0 {
		return 0
	}
	gap := text[before.end:after.start]
	isPathSeparator := gap == "/" || gap == `\` || gap == "::"
	if !isPathSeparator {
		return 0
	}
	return term(mix(uint64(before.term)*fnvPrime+uint64(after.term))) & termMask
}

// A literal is a piece of a query that a node may have exactly as it is written.
type literal struct {
	// text is in lower case as far as it is ASCII.
	text  string
	words phrase
	path  []term
	// technical is false for a literal that also occurs in prose, such as "follow-up" and "and/or".
	technical bool
	// loose accepts a match anywhere but within a longer number. open accepts a match whatever follows it.
	loose, open bool
}

// literalOf returns the literal from the first of some words to the last, and the number of its parts.
func (q *query) literalOf(a *analyzer, words phrase) (l literal, parts int) {
	text, before := q.text[words[0].start:words[len(words)-1].end], token{}
	l = literal{text: lowerASCII(text), words: words}
	a.tokens(text, func(t token) {
		if t.span == 0 {
			if pair := pathTerm(text, before, t); pair != 0 {
				l.path = append(l.path, pair)
			}
			before, parts = t, parts+1
		}
	})
	return l, parts
}

// addLiteral adds a clause without spaces, if it is more than one plain word.
func (q *query) addLiteral(a *analyzer, words phrase) {
	if n := len(words); n > 1 && q.text[words[n-1].start:words[n-1].end] == "s" { // a possessive
		words = words[:n-1]
	}
	text := q.text[words[0].start:words[len(words)-1].end]
	if len(text) > maxLiteralBytes || strings.ContainsAny(text, " \t\n") {
		return
	}
	l, parts := q.literalOf(a, words)
	l.technical = isTechnical(text, len(words), parts)
	if l.technical || isCompoundClause(text, words, parts) {
		q.literals = append(q.literals, l)
	}
}

// isTechnical reports whether a clause is in camel case, looks like an id, has a sign of code, or is a path.
func isTechnical(text string, words, parts int) bool {
	isOneIdentifier := words == 1 && parts > 1
	beginsLowerCase := isOneIdentifier && text[0]-'a' < 26 && text[1]-'a' < 26
	isCamelCase := beginsLowerCase && !strings.ContainsAny(text, "-.")
	if isCamelCase || looksLikeID(text) {
		return true
	}
	if strings.ContainsAny(text, `_@\`) || strings.Contains(text, "::") {
		return true
	}
	return parts > 2 && strings.ContainsAny(text, "/.")
}

// isCompoundClause reports whether a clause has several parts that a sign joins, or begins with a word that has parts.
func isCompoundClause(text string, words phrase, parts int) bool {
	return parts > 1 && (strings.ContainsAny(text, "/.-:=#") || words[0].span > 0)
}

func lowerASCII(text string) string {
	b := []byte(text)
	for i, c := range b {
		b[i] = byteTraits[c].lower
	}
	return string(b)
}

// index returns the offset of the literal's first occurrence in a text from lowerASCII, or -1. An occurrence within a
// longer word or version does not count, but a number may touch a letter, as in v1.2.3.
func (l literal) index(text string) int {
	continues := func(inner byte, outer int) bool {
		c, _ := classAt(text, outer)
		if l.loose {
			return c == digit && isDigit(inner)
		}
		if outer < len(text) && text[outer] == '_' {
			return true
		}
		return c.inWord() && (c == digit || !isDigit(inner))
	}
	last := l.text[len(l.text)-1]
	mayBeVersion := !l.loose && isDigit(last)
	endsAtBoundary := func(end int) bool {
		if l.open {
			return true
		}
		hasDot := mayBeVersion && end+1 < len(text) && text[end] == '.'
		isLongerVersion := hasDot && isDigit(text[end+1])
		return !isLongerVersion && !continues(last, end)
	}
	for from := 0; ; {
		i := strings.Index(text[from:], l.text)
		if i < 0 {
			return -1
		}
		start, end := from+i, from+i+len(l.text)
		_, size := utf8.DecodeLastRuneInString(text[:start])
		startsAtBoundary := start == 0 || !continues(l.text[0], start-size)
		if startsAtBoundary && endsAtBoundary(end) {
			return start
		}
		from = start + max(1, len(l.text)/8) // so that a repetitive text takes linear time
	}
}

func (l literal) in(fields []field) bool {
	return slices.ContainsFunc(fields, func(f field) bool { return l.index(f.text) >= 0 || l.index(lowerASCII(f.text)) >= 0 })
}

// postingsOfLiteral returns the documents that may have a literal: with its identifiers whole or, if byParts, also
// within longer ones. It skips the segments without a document of x.own, so the result's count is not the tenant's.
func (x *index) postingsOfLiteral(l literal, byParts bool) (*postings, error) {
	return x.readPostings(&postings{}, func(i int) ([]list, error) {
		if !x.hasOwn(i) {
			return nil, nil
		}
		s := x.segments[i]
		common, err := x.commonList(s, l.path[:min(len(l.path), maxConditions)])
		for i, w := range l.words[:min(len(l.words), maxConditions)] {
			isFirstList := i == 0 && len(l.path) == 0
			intersectionIsEmpty := !isFirstList && common.docs == 0
			if err != nil || intersectionIsEmpty {
				break
			}
			var whole, parts list
			if whole, err = x.list(s, w.term); err == nil && byParts {
				parts, err = x.commonList(s, w.parts)
			}
			if either := unite([]list{whole, parts}); !isFirstList {
				common = intersectLists(common, either)
			} else {
				common = either
			}
		}
		return []list{common}, err
	})
}

// exactSignal returns the signal of the nodes that contain the query's literals. A node's value is its number of
// literals, divided by the highest such number.
func (s *searcher) exactSignal() Signal {
	return Signal{Name: "exact", Weight: exactWeight, Scores: func(string, func(graph.Position) (bool, error)) (Scores, error) {
		counts, most := map[graph.Position]float64{}, 0.0
		for _, l := range s.query.literals {
			found, err := s.nodesWith(l)
			if err != nil {
				return Scores{}, err
			}
			for _, at := range found {
				counts[at]++
				most = max(most, counts[at])
			}
		}
		for at := range counts {
			counts[at] /= most
		}
		return Scores{Matches: counts}, nil
	}}
}

// nodesWith reads the best of the nodes that may contain a literal, and returns the nodes that contain it. It first
// reads the nodes that have the literal's identifiers whole, because many more have only their parts.
func (s *searcher) nodesWith(l literal) (found []graph.Position, err error) {
	read, spent := map[ref]bool{}, 0
	for _, byParts := range []bool{false, true} {
		hasParts := func(w word) bool { return len(w.parts) > 0 }
		if byParts && (len(found) == MaxLimit || !slices.ContainsFunc(l.words, hasParts)) {
			break
		}
		possible, err := s.postingsOfLiteral(l, byParts)
		if err != nil {
			return nil, err
		}
		narrowed := *s
		narrowed.filter = s.requiring([]*postings{possible})
		best, err := narrowed.top(maxExactReads, nil)
		if err != nil {
			return nil, err
		}
		for _, m := range best {
			atLimit := len(read) == maxExactReads || len(found) == MaxLimit || spent >= maxRejected
			if read[m.ref] || atLimit {
				continue
			}
			d, err := s.document(m.ref)
			if err != nil {
				return nil, err
			}
			_, fields, err := s.readTexts(d.position)
			if err != nil {
				return nil, err
			}
			if l.in(fields) {
				found = append(found, d.position)
			}
			read[m.ref] = true
			spent += readCost(fields)
		}
	}
	return found, nil
}
