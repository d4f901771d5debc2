package ownership

// This file cuts a text into phrases, by which a part of it is recognized in any other text.

import (
	"unicode"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

const (
	// phraseLength is the number of letters and digits in a phrase.
	phraseLength = 16
	// firstWideRune begins the scripts of Chinese, Japanese and Korean, whose characters count twice.
	firstWideRune = 0x2e80
)

// appendPhrases appends the hash of each run of phraseLength letters and digits, in order. It ignores case, everything
// between words, and the escapes of JSON, so it can read an encoded node of any kind.
func appendPhrases(hashes []uint64, text []byte) []uint64 {
	var hash uint64
	length := 0
	for i := 0; i < len(text); {
		r, size := rune(text[i]), 1
		switch {
		case r|0x20 >= 'a' && r|0x20 <= 'z':
			r |= 0x20
		case r >= '0' && r <= '9':
		case r == '\\' || r >= utf8.RuneSelf:
			r, size = decodeEscaped(text[i:])
			if !unicode.IsLetter(r) && !unicode.IsNumber(r) {
				i += size
				continue
			}
			r = unicode.ToLower(r)
		default:
			i++
			continue
		}
		i += size
		mixed := uint64(r) * 0x9e3779b97f4a7c15 // #nosec G115 -- a letter is positive
		mixed ^= mixed >> 29
		for again := r >= firstWideRune; ; again = false {
			hash = hash<<(64/phraseLength) + mixed // the shift drops the oldest letter
			length++
			if length >= phraseLength {
				hashes = append(hashes, hash)
			}
			if !again {
				break
			}
		}
	}
	return hashes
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

func phrasesOf(text string) []uint64 { return appendPhrases(nil, []byte(text)) }

// A phraseFilter rules out most absent phrases faster than a map does.
type phraseFilter struct {
	bits  []uint64
	shift int
}

func newPhraseFilter[T any](phrases map[uint64]T) phraseFilter {
	const minBitsLog, bitsPerPhrase = 16, 32
	f := phraseFilter{shift: 64 - minBitsLog}
	for 1<<(64-f.shift) < bitsPerPhrase*len(phrases) {
		f.shift--
	}
	f.bits = make([]uint64, 1<<(64-f.shift)/64)
	for hash := range phrases {
		at := f.bitOf(hash)
		f.bits[at/64] |= 1 << (at % 64)
	}
	return f
}

func (f phraseFilter) bitOf(hash uint64) uint64 { return hash * 0xd6e8feb86659fd93 >> f.shift }

func (f phraseFilter) mayHave(hash uint64) bool {
	at := f.bitOf(hash)
	return f.bits[at/64]&(1<<(at%64)) != 0
}
