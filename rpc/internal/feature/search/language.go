package search

// This file handles the languages other than English. A word's own term does not depend on its language, so the form as
// written is found whatever the detection says. A text in another language also gets the stem of each word in that
// language. A query is too short to show its language, so it looks for the stems of every language that uses its
// script.

import (
	_ "embed"
	"math/bits"
	"slices"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/blevesearch/snowballstem"
	"github.com/blevesearch/snowballstem/danish"
	"github.com/blevesearch/snowballstem/dutch"
	"github.com/blevesearch/snowballstem/finnish"
	"github.com/blevesearch/snowballstem/french"
	"github.com/blevesearch/snowballstem/hungarian"
	"github.com/blevesearch/snowballstem/italian"
	"github.com/blevesearch/snowballstem/norwegian"
	"github.com/blevesearch/snowballstem/portuguese"
	"github.com/blevesearch/snowballstem/romanian"
	"github.com/blevesearch/snowballstem/russian"
	"github.com/blevesearch/snowballstem/spanish"
	"github.com/blevesearch/snowballstem/swedish"
	"github.com/blevesearch/snowballstem/tamil"
	"golang.org/x/text/unicode/norm"
)

type language struct {
	code string
	// script is nil for Latin. A word of another script is always stemmed as the first language of that script.
	script *unicode.RangeTable
	// stem is nil for a language that only has function words.
	stem stemmer
}

// A stemmer gets a word in lower case, with its accents. It returns several stems if the word can be read in several ways.
type stemmer func(string) []string

// languages begins with those that are guessed for a short text. A language's position is part of its terms.
var languages = []language{
	{"de", nil, stemGerman}, {"nl", nil, snowball(dutch.Stem)}, {"fr", nil, snowball(french.Stem)},
	{"es", nil, snowball(spanish.Stem)}, {"pt", nil, snowball(portuguese.Stem)}, {"it", nil, snowball(italian.Stem)},
	{"sv", nil, snowball(swedish.Stem)}, {"tr", nil, stemTurkish}, {"da", nil, snowball(danish.Stem)}, {"no", nil, snowball(norwegian.Stem)},
	{"fi", nil, snowball(finnish.Stem)}, {"hu", nil, snowball(hungarian.Stem)}, {"ro", nil, stemRomanian},
	{"pl", nil, affixes("", "ami ach ego emu ych ich ymi owi iem iom ow om em ej ym ie ia iu a e i o u y", 1)},
	{"cs", nil, affixes("", "ami ach ich ych ech eho emu ymi ovi ove ou em um am ym a e i o u y", 1)},
	{"id", nil, affixes("", "nya lah kah kan ku mu an", 2)}, {"vi", nil, nil},
	{"ru", unicode.Cyrillic, stemCyrillic}, {"ta", unicode.Tamil, snowball(tamil.Stem)},
	{"el", unicode.Greek, affixes("", "ματων ματοσ ματα ουσ ειοσ εισ εων εσ οσ ου ων οι ασ ησ μα α ε η ι ο υ ω", 2)},
	{"ar", unicode.Arabic, stemArabic},
	{"he", unicode.Hebrew, affixes("ו ה ב ל מ ש כ", "ימ ות ה ת י", 2)},
	{"hi", unicode.Devanagari, affixes("", "ियों ियां ियाँ ाओं ाएं ाएँ ों ें ा ि ी ु ू े ो", 1)},
}

// A languageSet has a bit for each position in languages, and the three flags that follow.
type languageSet uint32

const (
	// guessed stands for the first guessedLanguages together, in a short text that does not show its language.
	guessed languageSet = 1 << (29 + iota)
	// ambiguous marks a function word that is also an English word or a name.
	ambiguous
	// nonLatin marks a function word of another script.
	nonLatin
)

const (
	guessedLanguages = 8
	// germanPosition and turkishPosition are positions in languages.
	germanPosition, turkishPosition = 0, 7
	maxGuessedWords                 = 12
	maxFunctionWord                 = len("themselves")
	// A stem shorter than minStem characters is not used. A guessed stem must be longer, or "care" would find "cars".
	minStem               = 3
	minGuessedStem        = 5
	minGuessedTurkishStem = 4
)

func snowball(stem func(*snowballstem.Env) bool) stemmer {
	return func(word string) []string {
		env := snowballstem.NewEnv(word)
		stem(env)
		return []string{env.Current()}
	}
}

// stemCyrillic is the Russian stemmer. With these letters replaced it also removes most Ukrainian endings.
func stemCyrillic(word string) []string { return snowball(russian.Stem)(russianLetters.Replace(word)) }

// stemRomanian accepts the comma below of today's spelling. This version of the stemmer knows only the cedilla.
func stemRomanian(word string) []string { return snowball(romanian.Stem)(cedillas.Replace(word)) }

var (
	cedillas       = strings.NewReplacer("ș", "ş", "ț", "ţ")
	russianLetters = strings.NewReplacer("ё", "е", "ів", "ов", "і", "и", "ї", "и", "є", "е", "\u0301", "")
	finalLetters   = strings.NewReplacer("ך", "כ", "ם", "מ", "ן", "נ", "ף", "פ", "ץ", "צ")
)

// affixes returns a light stemmer for folded words. It removes any number of prefixes, and then up to rounds suffixes.
func affixes(prefixes, suffixes string, rounds int) stemmer {
	trim := func(word string, list []string, cut func(string, string) (string, bool)) string {
		for _, affix := range list {
			if rest, found := cut(word, affix); found && utf8.RuneCountInString(rest) >= minStem {
				return rest
			}
		}
		return word
	}
	before, after := strings.Fields(prefixes), strings.Fields(suffixes)
	return func(word string) []string {
		word = finalLetters.Replace(foldUnicode(word))
		for previous := ""; word != previous; {
			previous, word = word, trim(word, before, strings.CutPrefix)
		}
		for range rounds {
			word = trim(word, after, strings.CutSuffix)
		}
		return []string{word}
	}
}

//go:embed function_words.txt
var functionWordLists string

// functionWords maps the spelling of a function word to its languages. It does not have English.
var functionWords = sync.OnceValue(func() map[string]languageSet {
	words := map[string]languageSet{}
	var set languageSet
	for line := range strings.Lines(functionWordLists) {
		line, _, _ = strings.Cut(line, "#")
		for word := range strings.FieldsSeq(line) {
			code, heading := strings.CutSuffix(word, ":")
			i := slices.IndexFunc(languages, func(l language) bool { return l.code == code && l.script == nil })
			switch {
			case !heading && set == 1<<germanPosition:
				words[word] |= set
				words[withoutUmlauts(word)] |= set
			case !heading:
				words[spelling(word)] |= set
			case code == "ambiguous":
				set = ambiguous
			case i >= 0:
				set = 1 << i
			default:
				set = nonLatin
			}
		}
	}
	return words
})

// spelling returns a word in lower case. A Latin word keeps its accents, because "thé" is not "the", nor "für" "fur".
func spelling(word string) string {
	switch r, _ := utf8.DecodeRuneInString(word); {
	case isASCII(word):
		return strings.ToLower(word)
	case unicode.Is(unicode.Latin, r):
		return strings.ToLower(norm.NFKC.String(word))
	}
	return foldUnicode(word)
}

// IsFunctionWord reports whether a word is an article, pronoun, preposition, conjunction, auxiliary or question word of
// a common language. In Chinese, Japanese and Korean a word is one character or two. It reports false for function
// words that are also English words or names, such as "car" and "die". Parsing removes those words from a query that is
// in their language.
func IsFunctionWord(word string) bool { return functionTraits(word)&(stopTrait|foreignTrait) != 0 }

// functionTraits returns the traits that say whether a word is a function word, and of which kind of language.
func functionTraits(word string) traits {
	if len(word) > maxFunctionWord && isASCII(word) {
		return 0
	}
	word = spelling(word)
	set := functionWords()[word]
	first, size := utf8.DecodeRuneInString(word)
	if size > 1 && len(word) == 2*size && unicode.Is(unicode.Han, first) {
		set |= functionWords()[word[:size]] & functionWords()[word[size:]]
	}
	switch {
	case stopWords[word] && set == 0:
		return stopTrait | englishTrait
	case stopWords[word], set&nonLatin != 0:
		return stopTrait
	case set != 0 && set&ambiguous == 0:
		return foreignTrait
	}
	return 0
}

// scriptLanguage returns the language of a word that is not in the Latin script, or the empty set.
func scriptLanguage(word string) languageSet {
	r, _ := utf8.DecodeRuneInString(word)
	for i := 0; r >= 0x370 && i < len(languages); i++ {
		if script := languages[i].script; script != nil && unicode.Is(script, r) {
			return 1 << i
		}
	}
	return 0
}

// A detector finds the languages of a text from its function words.
type detector struct {
	// words counts the words in the Latin script. english counts the words that are function words only in English.
	// counts has, for each other language, the number of its function words that English does not share.
	words, english int
	counts         [32]int
	// turkish counts the words that look Turkish, except names.
	turkish int
	// codes counts the identifiers and the words with digits.
	codes int
	// otherScript is set if a word of another script has a stemmer.
	otherScript bool
}

// add counts an identifier, or a word that is not part of one.
func (d *detector) add(text string, t token) {
	switch {
	case t.character:
	case t.span > 0 || t.traits&mixedTrait != 0:
		d.codes++
	case t.traits&scriptTrait != 0:
		d.otherScript = true
	case t.traits&latinTrait != 0:
		d.words++
		if t.traits&turkishTrait != 0 && (d.words == 1 || !isCapitalized(text[t.start:t.end])) {
			d.turkish++
		}
		if t.traits&englishTrait != 0 {
			d.english++
		} else if t.traits&foreignTrait != 0 {
			for set := functionWords()[spelling(text[t.start:t.end])]; set != 0; set &= set - 1 {
				d.counts[bits.TrailingZeros32(uint32(set))]++
			}
		}
	}
}

// languages returns the languages with the most function words, if they have at least minWords and a fair share of the
// text. A language also needs at least as many function words as English has in the text, but three are always enough
// for that.
func (d *detector) languages(minWords int) (set languageSet) {
	const wordsPerFunctionWord = 16
	most := slices.Max(d.counts[:])
	hasFairShare := most*wordsPerFunctionWord >= d.words
	matchesEnglish := most >= min(d.english, 3)
	if most < minWords || !hasFairShare || !matchesEnglish {
		return 0
	}
	for i, count := range d.counts {
		if count == most {
			set |= 1 << i
		}
	}
	return set
}

// stemming returns the languages in which the Latin words of a text are stemmed. One function word may be chance, so a
// short text is then also stemmed by guess, unless it is JSON or mostly codes.
func (d *detector) stemming(text string) languageSet {
	set := d.languages(1)
	// Words that look Turkish count like its function words, but take no other language's stems away.
	withTurkish := *d
	withTurkish.counts[turkishPosition] += d.turkish
	set |= withTurkish.languages(1) & (1 << turkishPosition)
	mayGuess := d.words > d.codes && d.words <= maxGuessedWords && d.english == 0
	if mayGuess && withTurkish.languages(2) == 0 && text[0] != '{' {
		set |= guessed
	}
	return set
}

// stems appends the distinct terms of a word's stems: in the language of its script, or else in a set of languages.
func (a *analyzer) stems(terms []term, word string, of traits, set languageSet) []term {
	switch {
	case of&(stopTrait|foreignTrait) != 0:
		return terms
	case of&scriptTrait != 0:
		set = scriptLanguage(word)
	case of&latinTrait == 0:
		return terms
	}
	for i, l := range languages {
		fitsScript := (l.script != nil) == (of&scriptTrait != 0)
		if set&(1<<i) != 0 && l.stem != nil && fitsScript {
			terms = appendStems(terms, word, i, false)
		}
		if set&guessed != 0 && i < guessedLanguages && len(word) >= shortestGuess(i) {
			terms = appendStems(terms, word, i, true)
		}
	}
	return terms
}

func shortestGuess(language int) int {
	if language == turkishPosition {
		return minGuessedTurkishStem
	}
	return minGuessedStem
}

// appendStems appends the terms of a word's stems in a language, unless terms has them.
func appendStems(terms []term, word string, language int, guess bool) []term {
	key := knownWords.keyOf(word) + uint64(2+language) // the cache has an entry for each language, and another for its guess
	if guess {
		key += uint64(len(languages))
	}
	var buffer [4]term
	stems, found := knownWords.getList(buffer[:0], key)
	if !found {
		stems = stemTerms(word, language, guess)
		knownWords.putList(key, stems)
	}
	for _, t := range stems {
		if !slices.Contains(terms, t) {
			terms = append(terms, t)
		}
	}
	return terms
}

// stemTerms returns the terms of a word's stems in a language, without guessed stems that are too short. No English word has
// the same terms.
func stemTerms(word string, language int, guess bool) (terms []term) {
	tag := uint64(2 + language) // 0 is for words as written, and 1 for all guessed stems
	if guess {
		tag = 1
	}
	lower := strings.ToLower(norm.NFKC.String(word))
	for _, stem := range languages[language].stem(lower) {
		stem = foldUnicode(stem)
		length := utf8.RuneCountInString(stem)
		switch {
		case guess && length < shortestGuess(language):
			continue
		case guess && language == turkishPosition && !mayGuessTurkish(lower, stem):
			continue
		case length < minStem && language != turkishPosition:
			stem = foldUnicode(lower)
		}
		terms = append(terms, wordTerm(stem, tag))
	}
	return slices.Compact(terms)
}
