package search

import (
	"strings"
	"unicode"
)

// Letters returns the letters, digits and vowel signs of a text, without case, width or accents. Two texts with the same
// result differ only in how they are typed, such as "I CAN’T, sorry" and "i cant sorry.".
func Letters(text string) string {
	const tatweel = 'ـ' // it only stretches an Arabic word
	return strings.Map(func(r rune) rune {
		switch {
		case unicode.IsDigit(r):
			return asciiDigit(r)
		case r != tatweel && unicode.In(r, unicode.Letter, unicode.Number, unicode.Mark):
			return r
		}
		return -1
	}, foldUnicode(text))
}

// asciiDigit relies on Unicode keeping the digits of each script together, from 0 to 9.
func asciiDigit(digit rune) rune {
	first := digit
	for unicode.IsDigit(first - 1) {
		first--
	}
	return '0' + (digit-first)%10
}
