package search

// Arabic joins prepositions and pronouns to a noun, and the same letters also begin and end many nouns: بطاقة is a card, or
// "with energy". So a word gets a stem with these letters and one without, and two words match if they share one.
// Snowball's Arabic stemmer decides for one reading, and takes the last letter of many nouns for a pronoun.

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

var (
	// trimArabic removes "and", the article, and the endings of gender and number. It also serves Persian.
	trimArabic = affixes("و بال كال فال لل ال", "هاي ها ان ات ون ين ه ة ي ى ی", 3)

	arabicArticle = regexp.MustCompile(`^و?(?:[بكف]?ال|لل)...`)
	// arabicPreposition captures the word after "with" or "for".
	arabicPreposition = regexp.MustCompile(`^و?[بل](...+)`)
	// arabicPronoun captures the word before a possessive pronoun, or before the ending of the accusative or the dual.
	arabicPronoun = regexp.MustCompile(`^(...+?)(?:هما|كما|ها|هم|هن|كم|نا|ك|ه|ي|ا|ان|ين)$`)
)

// stemArabic returns the stems of each reading of a word.
func stemArabic(word string) (stems []string) {
	word = foldUnicode(word)
	readings := []string{word}
	hasArticle := arabicArticle.MatchString(word)
	if match := arabicPreposition.FindStringSubmatch(word); match != nil && !hasArticle {
		readings = append(readings, match[1])
	}
	for _, reading := range readings {
		stems = append(stems, trimArabic(reading)...)
		match := arabicPronoun.FindStringSubmatch(reading)
		if match == nil {
			continue
		}
		if !hasArticle { // a noun has the article or a pronoun, never both
			stems = append(stems, trimArabic(match[1])...)
		}
		if alone := withoutJoiningForm(match[1]); alone != match[1] {
			stems = append(stems, trimArabic(alone)...)
		}
	}
	return stems
}

// withoutJoiningForm restores a last letter that is written differently before a suffix: فاتورة becomes فاتورت-ي, and دواء دوائ-ي.
func withoutJoiningForm(stem string) string {
	end, size := utf8.DecodeLastRuneInString(stem)
	rest := stem[:len(stem)-size]
	isHamzaSeat := end == 'ي' || end == 'و' // folding has removed the hamza
	switch {
	case end == 'ت':
		return rest + "ة"
	case isHamzaSeat && strings.HasSuffix(rest, "ا"):
		return rest + "ء"
	}
	return stem
}
