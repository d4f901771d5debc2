package search

// This file removes the differences in how a text is typed.

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// Letters returns the letters, digits and vowel signs of a text, without case, width or accents. Two texts with the same
// result differ only in how they are typed, such as "I CAN’T, sorry" and "i cant sorry.".
func Letters(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.In(r, unicode.Letter, unicode.Number, unicode.Mark) {
			return r
		}
		return -1
	}, foldUnicode(text))
}

// letterFolds are the letters that have no decomposition into a base letter and an accent.
var letterFolds = strings.NewReplacer("ß", "ss", "æ", "ae", "œ", "oe", "ø", "o", "ł", "l", "đ", "d", "ð", "d", "þ", "th", "ı", "i", "ς", "σ")

// foldUnicode removes case, width, accents and the script of digits. Marks that are vowels, as in Devanagari, or that voice
// kana, stay.
func foldUnicode(word string) string {
	word = strings.Map(func(r rune) rune {
		isAccent := r >= 0x300 && r <= 0x36f
		isHebrewOrArabicMark := r >= 0x591 && r <= 0x65f && unicode.IsMark(r)
		isInvisible := r == 0xad || r >= 0xfe00 && r <= 0xfe0f // the soft hyphen and the variation selectors
		isOptional := r == 0x640 || r == 0x93c                 // the tatweel, which stretches an Arabic word, and the Devanagari nukta
		if isAccent || isHebrewOrArabicMark || isInvisible || isOptional {
			return -1
		}
		return unicode.ToLower(asciiDigit(r))
	}, norm.NFKD.String(word))
	return letterFolds.Replace(word)
}

// asciiDigits replaces the digits of every script with 0 to 9.
func asciiDigits(text string) string { return strings.Map(asciiDigit, text) }

// asciiDigit returns any other rune as it is. It relies on Unicode keeping the digits of each script together, from 0 to 9.
func asciiDigit(r rune) rune {
	if r < utf8.RuneSelf || !unicode.IsDigit(r) {
		return r
	}
	first := r
	for unicode.IsDigit(first - 1) {
		first--
	}
	return '0' + (r-first)%10
}
