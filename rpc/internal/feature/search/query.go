package search

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A word of a query matches its whole term, or else all its parts.
type word struct {
	token
	parts []term
	// stems are its terms in the languages other than English, its otherSpellings and its versionTerms. Any of them matches too.
	stems []term
	// prefix is not nil if longer words match too.
	prefix *prefix
}

// in reports whether a text with these terms, from allTerms, has the word.
func (w word) in(terms map[term]bool) bool {
	isPresent := func(t term) bool { return terms[t] }
	isMissing := func(t term) bool { return !terms[t] }
	if terms[w.term] || slices.ContainsFunc(w.stems, isPresent) {
		return true
	}
	return len(w.parts) > 0 && !slices.ContainsFunc(w.parts, isMissing)
}

// A phrase is words that follow each other.
type phrase []word

// query is a parsed query. Every text parses: anything that is not an operator is a word or a separator.
type query struct {
	text string
	// asks is set if the text ends with a question mark. In a question, quotes enclose titles and do not make a phrase
	// required.
	asks bool
	// words are scored, and include those of the required phrases. Their offsets are in text.
	words []word
	// parts are the parts of all words outside exclusions, in which names are looked for.
	parts              []token
	required, excluded []phrase
	// bigrams are the character pairs of the required phrases. They select far fewer documents than single characters
	// do.
	bigrams []term
	// literals are the paths, URLs and identifiers.
	literals []literal
	// compounds are the literals of several words that a hit in order of time must have.
	compounds []literal
	// shortPrefix is set if a star follows a word that is too short to be a prefix.
	shortPrefix bool
}

// maxPhraseWords bounds the part of a phrase that is compared, and so the work for each token of a text.
const maxPhraseWords = 64

// maxExamined bounds the words of a query that may be literals or prefixes, or have stems in other languages.
const maxExamined = 256

const quotes = `"“”„`

func (a *analyzer) parse(text string) *query {
	if !strings.HasPrefix(text, `"`) { // these quotes make a phrase, not a string
		text = plainText(text)
	}
	last, _ := utf8.DecodeLastRuneInString(strings.TrimSpace(text))
	q := &query{text: text, asks: last == '?' || last == '？'}
	clauses, prefixes := 0, 0
	for i := 0; i < len(text); {
		r, size := utf8.DecodeRuneInString(text[i:])
		if unicode.IsSpace(r) {
			i += size
			continue
		}
		// A minus excludes a word or a phrase, but not in --verbose, in -5 or as a dash between words.
		next, _ := utf8.DecodeRuneInString(text[i+size:])
		before, _ := utf8.DecodeLastRuneInString(text[:i])
		isLeadingMinus := r == '-' && (i == 0 || unicode.IsSpace(before))
		exclude := isLeadingMinus && (unicode.IsLetter(next) || strings.ContainsRune(quotes, next))
		if exclude {
			i++
		}
		start, end, after, quoted := clause(text, i)
		words, sequence := a.words(text, start, end)
		sequence = sequence[:min(len(sequence), maxPhraseWords)]
		i = after
		switch {
		case len(sequence) == 0:
		case exclude:
			if len(sequence) == 1 && !quoted && text[end-1] == '*' {
				sequence[0].prefix = a.prefixOf(q, sequence[0])
			}
			q.excluded = append(q.excluded, sequence)
		default:
			mayHavePrefixes := !quoted && clauses < maxExamined
			for i := 0; mayHavePrefixes && i < len(words) && prefixes < maxPrefixes; i++ {
				words[i].prefix = a.prefixOf(q, words[i])
				if words[i].prefix != nil {
					words[i].stop = false
					prefixes++
				}
			}
			q.add(words, sequence, quoted && !q.asks)
			if clauses < maxExamined {
				q.addLiteral(a, sequence)
			}
			clauses++
			a.tokens(text[start:end], func(t token) {
				t.start, t.end = t.start+start, t.end+start
				if t.span == 0 {
					q.parts = append(q.parts, t)
				}
			})
		}
	}
	prose := q.asks || clauses >= questionWords
	q.selectCompounds(prose)
	if prose {
		q.literals = slices.DeleteFunc(q.literals, func(l literal) bool { return !l.technical })
	}
	q.literals = q.literals[:min(len(q.literals), maxLiterals)]
	a.selectWords(q)
	return q
}

// selectWords removes the stop words unless there is no other word, and adds the stems of the remaining words.
func (a *analyzer) selectWords(q *query) {
	q.markFunctionWords()
	if slices.ContainsFunc(q.words, func(w word) bool { return !w.stop }) {
		q.words = slices.DeleteFunc(q.words, func(w word) bool { return w.stop })
	}
	for i := range min(len(q.words), maxExamined) {
		w := &q.words[i]
		if w.prefix != nil {
			continue
		}
		w.stems = append(a.versionTerms(q.text, *w), a.otherSpellings(q.text[w.start:w.end], w.traits)...)
		if w.span == 0 {
			w.stems = a.stems(w.stems, q.text[w.start:w.end], w.traits, ^languageSet(0))
		}
	}
}

// markFunctionWords makes stop words of the function words of the query's language. It takes two function words to show
// the language, because one may be a name or a technical term.
func (q *query) markFunctionWords() {
	var d detector
	for _, w := range q.words {
		d.add(q.text, w.token)
	}
	set := d.languages(2)
	if set == 0 {
		return
	}
	for i, w := range q.words {
		isFunctionWord := func(part string) bool { return functionWords()[spelling(part)]&set != 0 }
		first, second, joined := strings.Cut(q.text[w.start:w.end], "-") // as in est-ce
		if !w.stop && w.prefix == nil {
			q.words[i].stop = isFunctionWord(first) && (!joined || isFunctionWord(second))
		}
	}
}

func (q *query) add(words []word, sequence phrase, required bool) {
	q.words = append(q.words, words...)
	if !required {
		return
	}
	q.required = append(q.required, sequence)
	for _, w := range words {
		if w.character {
			q.bigrams = append(q.bigrams, w.term)
		}
	}
}

// withoutExclusions returns the text with spaces in place of its exclusions.
func (q *query) withoutExclusions() []byte {
	text := []byte(q.text)
	for _, p := range q.excluded {
		blank(text[p[0].start-1 : p[len(p)-1].end])
	}
	return text
}

func blank(text []byte) {
	for i := range text {
		text[i] = ' '
	}
}

// clause returns the range of the quoted phrase or of the run without spaces at i, and where the next clause may begin. A
// quote that is not closed, or that is inside a word, is a separator.
func clause(text string, i int) (start, end, after int, quoted bool) {
	r, size := utf8.DecodeRuneInString(text[i:])
	if strings.ContainsRune(quotes, r) { // checked first: a scan for quotes at every word would be quadratic
		if n := strings.IndexAny(text[i+size:], quotes); n >= 0 {
			_, closing := utf8.DecodeRuneInString(text[i+size+n:])
			return i + size, i + size + n, i + size + n + closing, true
		}
	}
	n := strings.IndexFunc(text[i:], unicode.IsSpace)
	if n < 0 {
		n = len(text) - i
	}
	return i, i + n, i + n, false
}

// words analyzes text[start:end]. It returns the words to score and the sequence that a phrase must match. They differ
// in scripts without spaces: pairs of characters are scored, and single characters follow each other.
func (a *analyzer) words(text string, start, end int) (scored []word, sequence phrase) {
	missing, pairedUntil := 0, 0
	a.tokens(text[start:end], func(t token) {
		t.start, t.end = t.start+start, t.end+start
		switch {
		case missing > 0:
			w := &sequence[len(sequence)-1]
			w.parts = append(w.parts, t.term)
			missing--
			scored[len(scored)-1] = *w
		case t.character && t.span > 0:
			scored = append(scored, word{token: t})
			pairedUntil = t.end
		case t.end <= pairedUntil:
			sequence = append(sequence, word{token: t})
		default:
			scored = append(scored, word{token: t})
			sequence = append(sequence, word{token: t})
			missing = t.span
		}
	})
	return scored, sequence
}

// in reports whether a text has the phrase.
func (p phrase) in(a *analyzer, text string) (found bool) {
	// A partial match has matched some words, and some parts of the next. It continues at the part numbered at.
	type partial struct{ words, parts, at int }
	var open []partial
	at := 0
	a.tokens(text, func(t token) {
		if isCharacterPair := t.character && t.span > 0; found || isCharacterPair {
			return
		}
		advance := func(m partial) {
			w := p[m.words]
			matchesWhole := m.parts == 0 && t.term == w.term
			matchesPart := t.span == 0 && m.parts < len(w.parts) && t.term == w.parts[m.parts]
			matchesLastPart := matchesPart && m.parts+1 == len(w.parts)
			if matchesWhole || matchesLastPart {
				m = partial{m.words + 1, 0, at + max(t.span, 1)}
			} else if matchesPart {
				m = partial{m.words, m.parts + 1, at + 1}
			} else {
				return
			}
			found = found || m.words == len(p)
			if !found && (len(w.parts) == 0 || !slices.Contains(open, m)) {
				open = append(open, m)
			}
		}
		for _, m := range open {
			if m.at == at {
				advance(m)
			}
		}
		advance(partial{})
		if t.span == 0 {
			at++
			open = slices.DeleteFunc(open, func(m partial) bool { return m.at < at })
		}
	})
	return found
}

var (
	firstPerson = regexp.MustCompile(`(?i)(?:^|[^\pL\pN_./-])(?:i|my|me|ich|mein\pL*|mijn|je|j|mon|mes|yo|mis|meu|minha|mi[ao]|я|мо[йяиею]|меня)` +
		`(?:$|[ '’,?])|我|私`)
	assistantSaid = regexp.MustCompile(`(?i)\b(?:did you|you (?:said|told|gave|wrote|\w+[^e]ed))\b`)
)

// askedRole returns the type of the turns that a question is about: prompts if it is in the first person, responses if it
// asks what "you" said, and otherwise 0.
func askedRole(text string) pb.NodeType {
	text = text[:min(len(text), 2048)]
	switch {
	case assistantSaid.MatchString(text):
		return responseType
	case firstPerson.MatchString(text):
		return promptType
	}
	return 0
}
