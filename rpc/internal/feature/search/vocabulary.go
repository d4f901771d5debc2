package search

// This file says how rare a word is in the language.

import (
	_ "embed"
	"regexp"
	"slices"
	"strings"
	"sync"
)

//go:embed common_words.txt
var commonWordsText string

// wordLists are the sections of common_words.txt.
type wordLists struct {
	general, common map[term]bool
	related         map[term][]term
}

var vocabulary = sync.OnceValue(func() wordLists {
	lists := wordLists{map[term]bool{}, map[term]bool{}, map[term][]term{}}
	a := new(analyzer)
	section := ""
	for line := range strings.Lines(commonWordsText) {
		if strings.HasPrefix(line, "[") {
			section, _, _ = strings.Cut(line, " ")
			continue
		}
		var terms []term
		a.tokens(line, func(t token) { terms = append(terms, t.term) })
		for _, t := range terms {
			switch section {
			case "[general]":
				lists.general[t] = true
			case "[common]":
				lists.common[t] = true
			case "[related]":
				lists.related[t] = terms
			}
		}
	}
	return lists
})

func (w contentWord) isRare() bool { return w.evidence != weak && !vocabulary().common[w.term] }

// withRelated returns a word that also matches its synonyms.
func (w word) withRelated() word {
	w.stems = slices.Concat(w.stems, vocabulary().related[w.term])
	return w
}

var (
	identifierPart = regexp.MustCompile(`[_@]|\d{3}|\d\pL+\d`)
	everydayNumber = regexp.MustCompile(`^(?:(?:19|20)\d\d|\d+00|\d{3})(?:s|th)?$`)
)

// isIdentifier reports whether a word is a code such as ZK4471, which has no meaning for an embedding model.
func isIdentifier(written string) bool {
	written = asciiDigits(written)
	return identifierPart.MatchString(written) && !everydayNumber.MatchString(written)
}

// Terms are the analyzed words of a text.
type Terms map[term]bool

// TermsOf analyzes a text.
func TermsOf(text string) Terms { return termsOf(text) }

// Overlap returns a function that computes which share of a statement's words a text has. General words do not count.
func Overlap(statement string) func(Terms) float64 {
	a := new(analyzer)
	words := slices.DeleteFunc(a.contentWords(a.parse(statement)), func(w contentWord) bool { return w.evidence != strong })
	return func(text Terms) float64 {
		shared := 0
		for _, w := range words {
			if w.in(text) {
				shared++
			}
		}
		return float64(shared) / float64(max(len(words), 1))
	}
}

// SharesWord reports whether a text has a meaningful word of a statement. General words and small numbers count only if the
// statement has no other, as in "Is 34".
func SharesWord(statement string, text Terms) bool { return AnyWordOf(statement)(text) }

// AnyWordOf is [SharesWord] for many texts.
func AnyWordOf(statement string) func(Terms) bool {
	a := new(analyzer)
	words := a.contentWords(a.parse(statement))
	hasStrong := slices.ContainsFunc(words, func(w contentWord) bool { return w.evidence == strong })
	return func(text Terms) bool {
		return slices.ContainsFunc(words, func(w contentWord) bool { return (w.evidence == strong || !hasStrong) && w.in(text) })
	}
}

// AnyWordOfBoth returns the test for a meaningful word that a statement shares with another text. If they share none, every
// text passes.
func AnyWordOfBoth(statement string, other Terms) func(Terms) bool {
	a := new(analyzer)
	shared := slices.DeleteFunc(a.contentWords(a.parse(statement)), func(w contentWord) bool { return w.evidence != strong || !w.in(other) })
	return func(text Terms) bool {
		return len(shared) == 0 || slices.ContainsFunc(shared, func(w contentWord) bool { return w.in(text) })
	}
}
