package minilm

import (
	"slices"
	"strings"
	"unicode"
)

// functionWords are frequent in English requests, and rare in other languages.
var functionWords = strings.Fields("the is are what how my to of for and can you i it that this with which why should be")

// IsEnglish guesses whether a text is English. To the model, all texts of another language are similar.
func (m *Model) IsEnglish(text string) bool {
	var words, known, function int
	for word := range strings.FieldsFuncSeq(strings.ToLower(text), func(r rune) bool { return !unicode.IsLetter(r) }) {
		words++
		if _, found := m.vocabulary[word]; found && word[0] < unicode.MaxASCII {
			known++
		}
		if slices.Contains(functionWords, word) {
			function++
		}
	}
	isNearlyAllKnown := words > 0 && 6*known >= 5*words
	hasEnglishGrammar := 10*function >= words && 2*known > words
	return isNearlyAllKnown || hasEnglishGrammar
}

// IsMostlyLatin reports whether at least two thirds of a text's letters are Latin. The model knows few others.
func IsMostlyLatin(text string) bool {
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
