package minilm

import (
	"slices"
	"strings"
	"unicode"
)

// twoLetterWords are those of English, and the endings of its contractions.
var twoLetterWords = strings.Fields("am an as at be by do go he hi if in is it me my no of oh ok on or so to up us we ll re ve")

const (
	// The vocabulary lists words by their frequency in English. The first thousand have ids below commonIDs.
	commonIDs = 3000
	// The articles, pronouns and prepositions of most languages have at most shortWordBytes.
	shortWordBytes = 4
	// A word with the weight foreignWeight is more likely to be foreign than to be a rare English word.
	foreignWeight = -2
)

// readsLanguage guesses whether a text is English. To the model, all texts of another language are similar.
func (v wordPiece) readsLanguage(text string) bool {
	var words, known, sum int
	for word := range strings.FieldsFuncSeq(strings.ToLower(text), func(r rune) bool { return !unicode.IsLetter(r) }) {
		weight := v.englishWeight(word)
		sum += weight
		words++
		if _, found := v[word]; found && weight > foreignWeight {
			known++
		}
	}
	return sum > 0 || words > 0 && known == words
}

// isForeign skips identifiers, paths and compact JSON, and needs the evidence of two foreign words.
func (v wordPiece) isForeign(text string) bool {
	isNotLetter := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsMark(r) }
	var sum int
	for field := range strings.FieldsSeq(strings.ToLower(text)) {
		word := strings.TrimFunc(field, unicode.IsPunct)
		if word != "" && !strings.ContainsFunc(word, isNotLetter) {
			sum += v.englishWeight(word)
		}
	}
	return !v.readsScript(text) || sum <= 2*foreignWeight
}

// englishWeight is positive for a word that suggests English. A long unknown word weighs little, because English requests
// have names and jargon too. The weights were fitted to English chats and to program messages in nine other languages.
func (v wordPiece) englishWeight(word string) int {
	id, isKnown := v[word]
	isShort := len(word) <= shortWordBytes
	switch {
	case strings.ContainsFunc(word, func(r rune) bool { return r > unicode.MaxASCII }):
		return foreignWeight
	case len(word) == 1:
		return 0
	case slices.Contains(twoLetterWords, word):
		return 1
	case len(word) == 2, isShort && !isKnown:
		return foreignWeight
	case !isKnown, isShort && id >= commonIDs:
		return -1
	}
	return 2
}

// readsScript reports whether at least two thirds of a text's letters are Latin. The model knows few others.
func (wordPiece) readsScript(text string) bool {
	var latin, other int
	for _, r := range text {
		if unicode.Is(unicode.Latin, r) {
			latin++
		} else if unicode.IsLetter(r) {
			other++
		}
	}
	return latin >= 2*other
}
