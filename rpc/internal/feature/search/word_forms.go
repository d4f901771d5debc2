package search

// Stems join the inflections of a word, but seldom its derivations: "pregnant" and "pregnancy" have different stems, and so
// do "schwanger" and "Schwangerschaft". Where a miss would give a model a forgotten fact, words that begin alike count too.

import (
	"slices"
	"strings"
	"unicode"
)

// beginningLetters is how many letters two forms of a word share at least.
const beginningLetters = 6

// beginningOf returns the term for the first letters of a word, if it has enough.
func beginningOf(written string) (term, bool) {
	letters := []rune(strings.ToLower(written))
	if len(letters) < beginningLetters || slices.ContainsFunc(letters, unicode.IsDigit) {
		return 0, false
	}
	return newTerm("begins " + string(letters[:beginningLetters])), true
}

// FormsOf is [TermsOf], with the beginnings that [AnyFormOf] looks for.
func FormsOf(text string) Terms {
	terms := termsOf(text)
	plain := plainText(text)
	new(analyzer).tokens(plain, func(t token) {
		if beginning, ok := beginningOf(plain[t.start:t.end]); ok {
			terms[beginning] = true
		}
	})
	return terms
}

// AnyFormOf is [AnyWordOf] for the results of [FormsOf]. It also accepts a word that begins like a meaningful one.
func AnyFormOf(statement string) func(Terms) bool {
	a := new(analyzer)
	q := a.parse(statement)
	var beginnings []term
	for _, w := range a.contentWords(q) {
		if beginning, ok := beginningOf(q.text[w.start:w.end]); ok && w.evidence == strong {
			beginnings = append(beginnings, beginning)
		}
	}
	hasWord := AnyWordOf(statement)
	return func(text Terms) bool {
		return hasWord(text) || slices.ContainsFunc(beginnings, func(t term) bool { return text[t] })
	}
}
