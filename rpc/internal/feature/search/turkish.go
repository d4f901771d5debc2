package search

// Turkish adds a chain of suffixes to a word, and only a dictionary could tell where the chain begins: "kalem" is a pen, or
// "kale" with the suffix for "my". So a word gets every stem that valid suffixes can follow, and two words match if they
// share one. The rules read folded letters, because many people type s for ş and i for ı.

import (
	"regexp"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

const turkishVowels = "aeiou"

// turkishSuffixes returns the pattern for all suffixes of a word. After a vowel, a suffix loses its own first vowel, or
// gains a consonant before it.
func turkishSuffixes(afterVowel bool) *regexp.Regexp {
	const (
		// In a pattern, A and I are the vowels that vary with the stem, and D is d or t. Y, N and S occur only after a
		// vowel, and J only after a consonant.
		cases      = `(?:YI|YA|DA(?:n|ki)?|NIn|YlA)`
		possessive = `(?:J[mn](?:Iz)?(?:I|A|dA(?:n|ki)?|In|lA)?|SI(?:nIn?|nA|ndA(?:n|ki)?|ylA)?)`
		noun       = `(?:` + possessive + `|` + cases + `)`
		person     = `(?:Im|sIn(?:Iz)?|Iz|lAr)`
		past       = `DI(?:m|n|k|nIz|lAr)?`
		predicate  = `(?:DIr|y?` + past + `|y?mIs` + person + `?|y?sA|yIm|yIz|sInIz)`
		verb       = `(?:mA` + past + `|mAk|mAyA|(?:mI|J)yor` + person + `?|(?:mAy|Y)AcA[kg]` + person + `?)`
	)
	vowel := strings.NewReplacer("Y", "y", "N", "n", "S", "s", "J", "")
	consonant := strings.NewReplacer("Y", "", "N", "", "S", "", "J", "I")
	stem := consonant
	if afterVowel {
		stem = vowel
	}
	chain := `^(?:lAr` + consonant.Replace(noun) + `?|` + stem.Replace(noun+`|`+verb) + `)?` + predicate + `?$`
	return regexp.MustCompile(strings.NewReplacer("A", "[ae]", "I", "[iu]", "D", "[dt]").Replace(chain))
}

var (
	suffixesAfterVowel     = sync.OnceValue(func() *regexp.Regexp { return turkishSuffixes(true) })
	suffixesAfterConsonant = sync.OnceValue(func() *regexp.Regexp { return turkishSuffixes(false) })
)

// stemTurkish returns a word and its possible stems. Common nouns such as "ev" have only two letters.
func stemTurkish(word string) []string {
	word = foldUnicode(word)
	stems := []string{word}
	for i := 2; i < len(word); i++ {
		stem, suffixes := word[:i], word[i:]
		pattern := suffixesAfterConsonant
		if isTurkishVowel(word[i-1]) {
			pattern = suffixesAfterVowel
		}
		if !soundsAgree(stem, suffixes) || !pattern().MatchString(suffixes) {
			continue
		}
		stems = append(stems, stem)
		if alone := withoutSoundChange(stem); alone != stem && isTurkishVowel(suffixes[0]) {
			stems = append(stems, alone)
		}
	}
	return stems
}

func isTurkishVowel(letter byte) bool { return strings.IndexByte(turkishVowels, letter) >= 0 }

// soundsAgree reports whether suffixes have the first vowel, and the d or t, that a stem requires.
func soundsAgree(stem, suffixes string) bool {
	last := strings.LastIndexAny(stem, turkishVowels)
	if last < 0 {
		return false
	}
	end := stem[len(stem)-1:]
	if suffixes[0] == 't' && !strings.Contains("cfhkpst", end) {
		return false
	}
	if suffixes[0] == 'd' && strings.Contains("fhkpst", end) {
		return false
	}
	next := strings.IndexAny(suffixes, turkishVowels)
	if next < 0 {
		return true
	}
	isRounded := stem[last] == 'o' || stem[last] == 'u'
	switch suffixes[next] {
	case 'i':
		return !isRounded
	case 'u':
		return isRounded
	case 'a':
		return stem[last] != 'e'
	case 'e':
		return stem[last] != 'a' || strings.Contains("bfklpt", end) // loanwords, as in saatler
	}
	return true
}

// withoutSoundChange undoes what a following vowel does to a stem: kitap becomes kitab-ı, hak hakk-ı, and isim ism-i.
func withoutSoundChange(stem string) string {
	rest, end := stem[:len(stem)-1], stem[len(stem)-1:]
	if i := strings.Index("bdg", end); i >= 0 {
		return rest + "ptk"[i:i+1]
	}
	if strings.HasSuffix(rest, end) {
		return rest
	}
	if isTurkishVowel(rest[len(rest)-1]) || !strings.Contains("lmnrz", end) {
		return stem
	}
	if last := strings.LastIndexAny(rest, turkishVowels); rest[last] == 'o' || rest[last] == 'u' {
		return rest + "u" + end
	}
	return rest + "i" + end
}

// guessedSuffixes are how suffixes may begin after a stem of four letters: the plural, "my", "our", and two cases.
var guessedSuffixes = regexp.MustCompile(`^(?:$|l[ae]r|[iu]m|[iu]$|[iu]n[iu]|[dt][ae]n$)`)

// mayGuessTurkish reports whether a stem is used in a text that does not show its language. Many English words are four
// letters and a Turkish suffix, as "plane" and "refuse" are, so such a stem counts only before some suffixes.
func mayGuessTurkish(word, stem string) bool {
	word = foldUnicode(word)
	return len(stem) > minGuessedTurkishStem || guessedSuffixes.MatchString(word[minGuessedTurkishStem:])
}

var turkishEnding = regexp.MustCompile(`[iu]yor(?:um|uz|sun|sunuz|lar|du|dum)?$|(?:lari|leri)(?:m|miz|niz|ni|nin|nda|nde)$|(?:ecegi|acagi)[mz]$`)

// looksTurkish reports whether a word has a letter or an ending that hardly another language has. A Turkish sentence often
// has no function word, because suffixes do their work.
func looksTurkish(word string) bool {
	if strings.ContainsAny(word, "ığşİĞŞ") {
		return true
	}
	mayHaveEnding := strings.Contains(word, "yor") || strings.Contains(word, "ri") || strings.Contains(word, "gi")
	return mayHaveEnding && turkishEnding.MatchString(word)
}

// isCapitalized reports whether a word may be a name, which says nothing about the language around it.
func isCapitalized(word string) bool {
	first, _ := utf8.DecodeRuneInString(word)
	last, _ := utf8.DecodeLastRuneInString(word)
	return unicode.IsUpper(first) && unicode.IsLower(last)
}
