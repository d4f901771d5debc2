package search

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/blevesearch/snowballstem"
	"github.com/blevesearch/snowballstem/english"
)

// A token is a term at a range of bytes.
type token struct {
	term       term
	start, end int
	// span is 0 for a part: a word, a piece of an identifier, or one character of a script without spaces. The token of
	// a whole identifier, or of a pair of such characters, comes just before its parts, and its span is the number of
	// parts. An additional term of a word has the span extraSpan.
	span int
	// stop marks a stop word, and character a token of a script without spaces.
	stop, character bool
	traits          traits
}

const extraSpan = -1

// traits are the properties of a word as it is written. They fit into the bits that a term leaves free.
type traits uint8

const (
	// stopTrait marks a function word of English, or of a script other than Latin.
	stopTrait traits = 1 << iota
	// englishTrait marks a function word that shows a text to be English, and foreignTrait one that shows it is not.
	englishTrait
	foreignTrait
	// latinTrait and scriptTrait mark a word that can be stemmed: of Latin letters, or of another script with a stemmer.
	latinTrait
	scriptTrait
	// mixedTrait marks a word or identifier that has both digits and other characters.
	mixedTrait
	// umlautTrait marks a word or identifier with ä, ö or ü, and turkishTrait a word that looks Turkish.
	umlautTrait
	turkishTrait
)

// Limits of analysis. Longer words and identifiers are still terms, but are not stemmed, split at capitals or
// kept whole, respectively.
const (
	maxStemmed    = 40
	maxCamelCase  = 64
	maxIdentifier = 128
)

// An analyzer splits text into tokens. It is not safe for concurrent use.
type analyzer struct {
	parts  []token
	folded []byte
}

type class uint8

const (
	separator class = iota
	lower           // also letters without case
	upper
	digit
	mark     // continues the character before it
	unspaced // of a script that is written without spaces
	symbol   // an emoji, for example
)

func classAt(text string, i int) (c class, size int) {
	if i >= len(text) {
		return separator, 0
	}
	switch b := text[i]; {
	case b-'a' < 26:
		return lower, 1
	case b-'A' < 26:
		return upper, 1
	case b-'0' < 10:
		return digit, 1
	case b < utf8.RuneSelf:
		return separator, 1
	}
	r, size := utf8.DecodeRuneInString(text[i:])
	switch {
	case unicode.IsMark(r), r == 0xad, r == 0xff9e, r == 0xff9f, r >= 0x1160 && r <= 0x11ff: // soft hyphen, voicing marks, Hangul vowels and finals
		return mark, size
	case r >= 0x660 && unicode.IsDigit(r): // also of a script without spaces
		return digit, size
	case r >= 0xe00 && unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Hangul, unicode.Thai, unicode.Lao,
		unicode.Khmer, unicode.Myanmar), r == 'ー', r == 'ｰ':
		return unspaced, size
	case unicode.IsUpper(r):
		return upper, size
	case unicode.IsLetter(r):
		return lower, size
	case unicode.IsNumber(r):
		return digit, size
	case r != utf8.RuneError && unicode.Is(unicode.So, r) && inEmojiBlock(r):
		return symbol, size
	}
	return separator, size
}

// inEmojiBlock reports whether a rune is in one of the Unicode blocks that hold most emoji.
func inEmojiBlock(r rune) bool {
	isSymbolOrDingbat := r >= 0x2600 && r < 0x2800
	isSymbolOrArrow := r >= 0x2b00 && r < 0x2c00
	return r >= 0x1f000 || isSymbolOrDingbat || isSymbolOrArrow
}

func (c class) inWord() bool { return c >= lower && c <= digit }

// tokens calls emit with the tokens of a text, in order.
func (a *analyzer) tokens(text string, emit func(token)) {
	for i := 0; i < len(text); {
		switch c, size := classAt(text, i); {
		case c.inWord():
			i = a.identifier(text, i, emit)
		case c == unspaced:
			i = a.characters(text, i, emit)
		case c == symbol:
			emit(a.token(text, i, i+size))
			i += size
		case text[i] == '%' && isEncodedSeparator(text[i:]):
			i += len("%20")
		default:
			i += size
		}
	}
}

// isEncodedSeparator reports whether a text begins with a URL-encoded space or punctuation mark, followed by a letter.
func isEncodedSeparator(text string) bool {
	c, _ := classAt(text, len("%20"))
	if c != lower && c != upper {
		return false
	}
	switch text[1] {
	case '2':
		return strings.IndexByte("0123456789BCFbcf", text[2]) >= 0
	case '3':
		return strings.IndexByte("ADFadf", text[2]) >= 0
	}
	return false
}

// identifier emits the words from start on that are joined by `_`, `-`, `.` or `@`, and returns their end.
func (a *analyzer) identifier(text string, start int, emit func(token)) (end int) {
	a.parts = a.parts[:0]
	for next := start; ; {
		end = a.word(text, next)
		for next = end; next < len(text) && text[next] == '_'; {
			next++
		}
		if next == end && end < len(text) && isJoiningSign(text[end]) {
			next++
		}
		if next == end || end-start > maxIdentifier {
			break
		}
		if c, _ := classAt(text, next); !c.inWord() {
			break
		}
	}
	if len(a.parts) > 1 && end-start <= maxIdentifier {
		whole := a.token(text, start, end)
		whole.span = len(a.parts)
		emit(whole)
	}
	for _, part := range a.parts {
		emit(part)
	}
	return end
}

// word appends the parts of the word at start, split where a capital begins one, and returns its end.
func (a *analyzer) word(text string, start int) (end int) {
	capitals := false
	for end = start; end < len(text); {
		if text[end]-'a' < 26 {
			end++
			continue
		}
		c, size := classAt(text, end)
		if !c.inWord() && c != mark {
			break
		}
		if c == upper && end > start {
			capitals = true
		}
		end += size
	}
	if capitals && end-start <= maxCamelCase && !looksRandom(text[start:end]) {
		for i, before := start, separator; i < end; {
			c, size := classAt(text, i)
			after, _ := classAt(text, i+size)
			// The S of HTTPServer begins a part, but the L of URLs does not.
			endsAcronym := before == upper && after == lower
			followsAcronym := c == upper && endsAcronym && text[i+size:end] != "s"
			followsLowerCase := c == upper && before == lower
			if followsLowerCase || followsAcronym {
				a.parts = append(a.parts, a.token(text, start, i))
				start = i
			}
			i += size
			if c != mark {
				before = c
			}
		}
	}
	end += languageSuffix(text, start, end)
	a.parts = append(a.parts, a.token(text, start, end))
	return end
}

// languageSuffix returns the length of the ++ or # after a word of one letter, so that C++, C# and C are three words.
func languageSuffix(text string, start, end int) int {
	if end-start != 1 || (text[start]|0x20)-'a' >= 26 {
		return 0
	}
	if strings.HasPrefix(text[end:], "++") {
		return len("++")
	}
	if after, _ := classAt(text, end+1); strings.HasPrefix(text[end:], "#") && !after.inWord() {
		return len("#")
	}
	return 0
}

// looksRandom reports whether a word is more like base64 than like camel case: it often changes between digits and
// letters, or has single small letters. Its parts would be noise.
func looksRandom(word string) bool {
	const limit = 5
	oddities := 0
	for i := 1; i < len(word) && oddities < limit; i++ {
		if (word[i]-'0' < 10) != (word[i-1]-'0' < 10) {
			oddities++
		}
		endsLowerCase := word[i-1]-'a' < 26 && word[i]-'a' >= 26
		if endsLowerCase && (i == 1 || word[i-2]-'a' >= 26) {
			oddities++
		}
	}
	return oddities >= limit
}

// characters emits each character of a run without spaces, and each pair of neighbors. It returns the end of the run.
func (a *analyzer) characters(text string, start int, emit func(token)) int {
	characterEnd := func(i int) int {
		c, size := classAt(text, i)
		for ok := c == unspaced; ok; ok = c == mark {
			i += size
			c, size = classAt(text, i)
		}
		return i
	}
	for end := characterEnd(start); end > start; {
		next := characterEnd(end)
		if next > end {
			pair := a.token(text, start, next)
			pair.span, pair.character = 2, true
			emit(pair)
		}
		single := a.token(text, start, end)
		single.character = true
		emit(single)
		start, end = end, next
	}
	return start
}

func (a *analyzer) token(text string, start, end int) token {
	key := knownWords.keyOf(text[start:end])
	known, found := knownWords.get(key)
	if !found {
		t, of := a.termOf(text[start:end])
		known = t | term(withSpellingTraits(of, text[start:end]))
		knownWords.put(key, known)
	}
	of := traits(known)
	return token{term: known & termMask, start: start, end: end, stop: of&stopTrait != 0, traits: of}
}

// withSpellingTraits adds the traits that folding would hide.
func withSpellingTraits(of traits, word string) traits {
	if !isASCII(word) && hasUmlaut(word) {
		of |= umlautTrait
	}
	if of&latinTrait != 0 && looksTurkish(word) {
		of |= turkishTrait
	}
	return of
}

func isASCII(s string) bool {
	for i := range len(s) {
		if s[i] >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

// byteTraits replaces branches, which the CPU mispredicts in ids and base64. letter and digit are 0 or 1.
var byteTraits = func() (table [256]struct {
	lower, letter, digit byte
	joins                bool
}) {
	for i := range table {
		b, t := byte(i), &table[i]
		t.lower, t.joins = b, strings.IndexByte("_-.@", b) >= 0
		if (b|0x20)-'a' < 26 {
			t.lower, t.letter = b|0x20, 1
		} else if isDigit(b) {
			t.digit = 1
		}
	}
	return table
}()

func isDigit(b byte) bool { return b-'0' < 10 }

// fold removes case, width and accents. It drops the separators of an identifier, so get_weather is getWeather, except
// between digits, so 3.14 is not 314. The result is valid until the next call.
func (a *analyzer) fold(word string) []byte {
	if !isASCII(word) {
		word = foldUnicode(word)
	}
	a.folded = a.folded[:0]
	for i := range len(word) {
		b := byteTraits[word[i]].lower
		if !byteTraits[b].joins || isBetweenDigits(word, i) {
			a.folded = append(a.folded, b)
		}
	}
	return a.folded
}

func isBetweenDigits(word string, i int) bool {
	isInner := i > 0 && i+1 < len(word)
	return isInner && isDigit(word[i-1]) && isDigit(word[i+1])
}

// isJoiningSign reports whether a byte is a sign, other than the underscore, that joins the words of an identifier.
func isJoiningSign(b byte) bool { return b == '-' || b == '.' || b == '@' }

// termOf folds a word, and stems it as English.
func (a *analyzer) termOf(word string) (term, traits) {
	folded := a.fold(word)
	letters, digits := 0, 0
	for _, b := range folded {
		letters, digits = letters+int(byteTraits[b].letter), digits+int(byteTraits[b].digit)
	}
	switch {
	case digits > 0 && digits < len(folded):
		return wordTerm(folded, 0), mixedTrait
	case digits > 0, len(folded) == 0, utf8.RuneCount(folded) > maxStemmed:
		return wordTerm(folded, 0), 0
	case letters < len(folded) && scriptLanguage(word) != 0:
		return wordTerm(folded, 0), functionTraits(word) | scriptTrait
	case letters < len(folded):
		return wordTerm(folded, 0), functionTraits(word)
	}
	of := functionTraits(word) | latinTrait
	if base, ok := irregular[string(folded)]; ok {
		folded = append(folded[:0], base...)
	}
	if strings.IndexByte(suffixEnds, folded[len(folded)-1]) < 0 {
		return wordTerm(folded, 0), of
	}
	env := snowballstem.NewEnv(string(folded))
	english.Stem(env)
	return wordTerm(env.Current(), 0), of
}

// allTerms calls emit with the tokens of a text and, in no particular order, with its further terms: the fragments of
// identifiers, the steps of paths, the spellings without umlauts, and the stems in its language.
func (a *analyzer) allTerms(text string, emit func(token)) {
	var d detector
	var before token
	joinedUntil := 0
	a.tokens(text, func(t token) {
		emit(t)
		for _, other := range a.otherSpellings(text[t.start:t.end], t.traits) {
			emit(token{term: other, start: t.start, end: t.end, span: extraSpan, stop: t.stop})
		}
		isOutermost := t.end > joinedUntil // not a part of the identifier that was just emitted
		isMixedWord := isOutermost && t.traits&mixedTrait != 0
		if t.span > 2 || isMixedWord {
			a.fragments(text, t, emit)
		}
		if isOutermost {
			d.add(text, t)
		}
		if t.span > 0 {
			joinedUntil = t.end
			return
		}
		if step := pathTerm(text, before, t); step != 0 {
			emit(token{term: step, start: before.start, end: t.end, span: extraSpan})
		}
		before = t
	})
	set := d.stemming(text)
	if set == 0 && !d.otherScript {
		return
	}
	var stems []term
	a.tokens(text, func(t token) {
		if t.span != 0 {
			return
		}
		stems = a.stems(stems[:0], text[t.start:t.end], t.traits, set)
		for _, stem := range stems {
			emit(token{term: stem, start: t.start, end: t.end, span: extraSpan})
		}
	})
}

// suffixEnds are the last letters of the suffixes that the stemmer knows. It leaves all other words unchanged.
const suffixEnds = "cdegilmnrsty"
