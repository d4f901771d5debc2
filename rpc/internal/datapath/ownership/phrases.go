package ownership

// This file cuts a text into phrases, by which a part of it is recognized in any other text. For example, "Kept the whole
// deposit!" and "kept\nthe whole  DEPOSIT" both have the letters "keptthewholedeposit", and so the same four phrases.

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"unicode"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// phraseLength is the number of letters and digits in a phrase.
const phraseLength = 16

// asciiLetters has the lower case of each ASCII letter and digit. Only those have the bit 0x20 here.
const asciiLetters = "________________________________________________0123456789______" +
	"_abcdefghijklmnopqrstuvwxyz______abcdefghijklmnopqrstuvwxyz_____"

// Scripts need different numbers of characters for the same words. These ranges make a phrase say about as much in each.
const (
	// Hebrew and Arabic leave most vowels out, so every fourth letter of their alphabets counts twice.
	firstAbjadRune, lastAbjadRune = 0x0590, 0x08ff
	// The scripts of South and Southeast Asia write vowels as marks, which count as letters. Other marks are optional.
	firstAbugidaRune, lastAbugidaRune = 0x0900, 0x1aaf
	// The characters of Chinese, Japanese and Korean count twice.
	firstWideRune = 0x2e80
	// tatweel only stretches an Arabic word.
	tatweel = 0x0640
)

// letters has one byte for each letter and digit of a text. Letters of different scripts may share a byte.
type letters []byte

// read replaces the letters by those of a text. It ignores case, everything between words, and the escapes of JSON, so it
// can read an encoded node of any kind.
func (l letters) read(text []byte) letters {
	l = slices.Grow(l[:0], len(text))[:len(text)]
	n := 0
	for i := 0; i < len(text); {
		if c := text[i]; c < utf8.RuneSelf && c != '\\' { // no branch depends on the letter: mispredictions would triple the time
			letter := asciiLetters[c]
			l[n] = letter
			n += int(letter >> 5 & 1)
			i++
			continue
		}
		r, size := decodeEscaped(text[i:])
		n = len(l[:n].add(r))
		i += size
	}
	return l[:n]
}

// add appends at most as many bytes as the character has in UTF-8.
func (l letters) add(r rune) letters {
	isVowelSign := r >= firstAbugidaRune && r <= lastAbugidaRune && unicode.IsMark(r)
	isOfWord := isVowelSign || unicode.IsLetter(r) || unicode.IsNumber(r)
	if r == utf8.RuneError || r == tatweel || !isOfWord {
		return l
	}
	isAbjad := r >= firstAbjadRune && r <= lastAbjadRune
	if r >= firstWideRune || isAbjad && r%4 == 0 {
		return append(l, byte(r>>8&0xff), byte(r&0xff))
	}
	r = unicode.ToLower(unicode.ToUpper(r)) // the Turkish ı and the Greek ς have no capital of their own
	if r >= utf8.RuneSelf {
		r |= utf8.RuneSelf
	}
	return append(l, byte(r&0xff))
}

// decodeEscaped decodes the first character of a text, which may be escaped.
func decodeEscaped(text []byte) (r rune, size int) {
	switch {
	case text[0] != '\\' || len(text) == 1:
		return utf8.DecodeRune(text)
	case text[1] == 'n' || text[1] == 'r' || text[1] == 't':
		return ' ', 2
	}
	if unit, ok := rawjson.CodeUnit(text); ok {
		return unit, rawjson.CodeUnitBytes
	}
	return ' ', 1
}

func lettersOf(text string) letters { return letters(nil).read([]byte(text)) }

func (l letters) phraseCount() int { return max(len(l)-phraseLength+1, 0) }

// hashAt returns the hash of the phrase that begins at a letter. It has 48 bits.
func (l letters) hashAt(i int) uint64 {
	p := (*[phraseLength]byte)(l[i:])
	high, low := bits.Mul64(binary.LittleEndian.Uint64(p[:8])^0x9e3779b97f4a7c15, binary.LittleEndian.Uint64(p[8:])^0xd6e8feb86659fd93)
	return (high ^ low) >> 16
}

// A phraseFilter is a Bloom filter with all bits of a phrase in one word. When it is full, it passes one absent phrase in
// a hundred.
type phraseFilter []uint64

// filterBytes is the size of a filter for each phrase.
const filterBytes = 2

func newPhraseFilter(phrases int) phraseFilter { return make(phraseFilter, phrases*filterBytes/8+1) }

func (f phraseFilter) wordOf(hash uint64) *uint64 { return &f[hash>>18*uint64(len(f))>>30] }

func (f phraseFilter) add(hash uint64) {
	*f.wordOf(hash) |= 1<<(hash&63) | 1<<(hash>>6&63) | 1<<(hash>>12&63)
}

func (f phraseFilter) mayHave(hash uint64) bool {
	word := *f.wordOf(hash)
	return word>>(hash&63)&(word>>(hash>>6&63))&(word>>(hash>>12&63))&1 != 0
}

// next returns the first phrase from a letter on that the filter may have, or else their count.
func (f phraseFilter) next(l letters, from int) int {
	for ; from+phraseLength <= len(l); from++ {
		if f.mayHave(l.hashAt(from)) {
			return from
		}
	}
	return l.phraseCount()
}
