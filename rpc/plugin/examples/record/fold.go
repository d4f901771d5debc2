package record

// Scanners read ASCII, but people also write ０９０－１２３４, ٠٥١٢ or ann＠example.com. This file makes an ASCII copy of such
// characters, and maps a match in the copy back to the text.

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// fold replaces each character with its meaning in [readForm]. A replacement is always shorter than its character.
func fold(text string) string {
	var plain strings.Builder
	done := 0
	for i := asciiPrefix(text); i < len(text); {
		meaning, size := readForm(text[i:])
		if len(meaning) < size {
			plain.Grow(len(text) - done)
			plain.WriteString(text[done:i])
			plain.WriteString(meaning)
			done = i + size
		}
		i += size
		if size == 1 {
			i += asciiPrefix(text[i:])
		}
	}
	if done == 0 {
		return text
	}
	plain.WriteString(text[done:])
	return plain.String()
}

// asciiPrefix returns the number of ASCII bytes with which a text begins.
func asciiPrefix(text string) int {
	rest := text
	for len(rest) >= 64 {
		first := Eight(rest, 0) | Eight(rest, 8) | Eight(rest, 16) | Eight(rest, 24)
		second := Eight(rest, 32) | Eight(rest, 40) | Eight(rest, 48) | Eight(rest, 56)
		if Foreign(first|second) != 0 {
			break
		}
		rest = rest[64:]
	}
	for len(rest) >= 8 && Foreign(Eight(rest, 0)) == 0 {
		rest = rest[8:]
	}
	for rest != "" && rest[0] < utf8.RuneSelf {
		rest = rest[1:]
	}
	return len(text) - len(rest)
}

// readForm returns the meaning and the length of the character with which a text begins. A digit of any script, a space
// or a full-width character means its ASCII form, and an invisible one nothing. The punctuation of Chinese and Japanese
// sentences stays, because it ends a value. So do dashes and parentheses, except before a digit.
func readForm(text string) (meaning string, size int) {
	const wideOffset = '！' - '!'
	r, size := utf8.DecodeRuneInString(text)
	rest := text[size:]
	switch {
	case r < utf8.RuneSelf, 0x4E00 <= r && r <= 0x9FFF: // the most frequent cases
	case strings.ContainsRune("，；！？", r):
	case r == '（':
		if digitsAhead(rest, 2) {
			return "(", size
		}
	case r == '）':
		if digitsAhead(rest, 1) {
			return ")", size
		}
	case '！' <= r && r <= '～':
		return string(r - wideOffset), size
	case r == '﹫':
		return "@", size
	case r == '٫': // the Arabic decimal separator
		return ".", size
	case r == 'ー', r == 'ｰ', r == '−', unicode.Is(unicode.Pd, r): // a Japanese keyboard types ー for a dash
		if digitsAhead(rest, 1) {
			return "-", size
		}
	case unicode.IsDigit(r):
		return string('0' + digitValue(r)), size
	case unicode.Is(unicode.Zs, r):
		return " ", size
	case unicode.Is(unicode.Cf, r): // such as the direction marks around a number in Arabic text
		return "", size
	}
	return text[:size], size
}

// digitsAhead reports whether a text begins with n digits, after at most one space.
func digitsAhead(text string, n int) bool {
	for i, r := range text {
		switch {
		case i == 0 && unicode.Is(unicode.Zs, r):
		case !unicode.IsDigit(r):
			return false
		case n == 1:
			return true
		default:
			n--
		}
	}
	return false
}

// digitValue relies on Unicode encoding each script's digits in a row, from 0 to 9.
func digitValue(digit rune) rune {
	first := digit
	for unicode.IsDigit(first - 1) {
		first--
	}
	return (digit - first) % 10
}

// foldedOffsets maps ascending offsets in the result of fold to those in its text.
type foldedOffsets struct {
	text            string
	plain, original int
}

func (o *foldedOffsets) of(plain int) int {
	for o.plain < plain {
		meaning, size := readForm(o.text[o.original:])
		o.plain += len(meaning)
		o.original += size
	}
	return o.original
}
