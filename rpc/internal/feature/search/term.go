package search

import "unicode/utf8"

// A term is the hash of a folded and stemmed word, or of a label, in the high termBytes. The index stores no text.
type term uint64

const (
	termBytes = 7
	termMask  = ^term(1<<(64-8*termBytes) - 1)
)

// newTerm returns the term of a label.
func newTerm(s string) term { return term(hashOf(s)) & termMask }

const fnvOffset, fnvPrime = 14695981039346656037, 1099511628211

// hashOf is FNV-1a with a final mix, because the high bits choose a term's page.
func hashOf(s string) uint64 {
	h := uint64(fnvOffset)
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * fnvPrime
	}
	return mix(h)
}

func mix(h uint64) uint64 {
	h = (h ^ h>>32) * 0xd6e8feb86659fd93
	return h ^ h>>32
}

// minPrefix is the number of characters that a prefix needs to be looked up.
const minPrefix = 3

// prefixLevels divides the high half of a word's term into hashes of ever longer beginnings of the word. The words
// with one beginning are then a range of terms in one page, and prefix queries need no further postings. The low 28 bits
// hash the whole word: among a thousand words with the same beginning, one look-up in 270,000 finds a wrong one.
var prefixLevels = [...]struct{ characters, bits int }{{minPrefix, 15}, {4, 3}, {5, 3}, {7, 4}, {12, 3}}

// wordTerm returns the term of a folded word. tag is 0, or separates the stems of a language from all other words.
func wordTerm[T string | []byte](word T, tag uint64) term {
	var t uint64
	h := uint64(fnvOffset)
	var i, characters, used int
	for _, level := range prefixLevels {
		for ; i < len(word) && (characters < level.characters || !utf8.RuneStart(word[i])); i++ {
			h = (h ^ uint64(word[i])) * fnvPrime
			if utf8.RuneStart(word[i]) {
				characters++
			}
		}
		t |= mix(h+uint64(used)) >> (64 - level.bits) << (64 - level.bits - used)
		used += level.bits
	}
	for ; i < len(word); i++ {
		h = (h ^ uint64(word[i])) * fnvPrime
	}
	return term(t|mix(^h+tag)>>used) & termMask
}

// A termRange is the terms from first to last, inclusive.
type termRange struct{ first, last term }

// prefixRange returns a range that has the terms of all words that begin with a folded prefix, and a few others.
func prefixRange(prefix string) termRange {
	known, characters := 0, utf8.RuneCountInString(prefix)
	for _, level := range prefixLevels {
		if level.characters <= characters {
			known += level.bits
		}
	}
	t, rest := wordTerm(prefix, 0), ^term(0)>>known
	return termRange{t &^ rest, t | rest}
}
