package search

// Without the keys for ä, ö and ü, people write ae, oe and ue, so Mueller is Müller. Folding cannot join the two, because
// Muller is Müller too, and "poet" is not "pot". A word with an umlaut therefore has the other spelling as a further term.

import (
	"strings"

	"github.com/blevesearch/snowballstem/german"
	"golang.org/x/text/unicode/norm"
)

var (
	umlautsToPairs = strings.NewReplacer("ä", "ae", "ö", "oe", "ü", "ue", "Ä", "Ae", "Ö", "Oe", "Ü", "Ue", "ß", "ss")
	// The ue of Quelle, Bauer and Feuer is no umlaut.
	pairsToUmlauts = strings.NewReplacer("que", "que", "aue", "aue", "eue", "eue", "ae", "ä", "oe", "ö", "ue", "ü")
)

func hasUmlaut(word string) bool { return strings.ContainsAny(norm.NFC.String(word), "äöüÄÖÜ") }

func withoutUmlauts(word string) string { return umlautsToPairs.Replace(norm.NFC.String(word)) }

// otherSpellings returns the term of a word without its umlauts, if it has any.
func (a *analyzer) otherSpellings(word string, of traits) []term {
	if of&umlautTrait == 0 {
		return nil
	}
	word = withoutUmlauts(word)
	return []term{a.token(word, 0, len(word)).term}
}

// stemGerman also reads ae, oe and ue as umlauts, so that Haeuser is a form of Haus.
func stemGerman(word string) []string {
	stem := snowball(german.Stem)
	if other := pairsToUmlauts.Replace(word); other != word {
		return append(stem(word), stem(other)...)
	}
	return stem(word)
}
