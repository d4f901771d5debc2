package ownership

// One name has several encodings: José with é, or with e and a combining accent, or in full-width letters. They are
// different users, because digests cover bytes, but each is a near miss of the others. A stored text is compared in its
// folded form. A digest cannot be folded, so it is compared with the digests of the usual forms.

import (
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
	"golang.org/x/text/width"
)

// maxCallValueBytes is the length of the longest value that the usage index finds without reading other calls.
const maxCallValueBytes = 64

// folded returns a text in lower case and NFKC, without invisible characters and surrounding spaces.
func folded(text string) string {
	var visible strings.Builder
	for _, r := range text {
		switch {
		case r <= unicode.MaxASCII:
			visible.WriteRune(r)
		case unicode.In(r, unicode.Cf, unicode.Variation_Selector):
		case unicode.Is(unicode.So, r): // NFKC spells № with letters, which must not join the next word
			visible.WriteString(" " + string(r) + " ")
		default:
			visible.WriteRune(r)
		}
	}
	upper := strings.ToUpper(norm.NFKC.String(visible.String())) // σ and ς share their capital
	return strings.TrimSpace(strings.ToLower(upper))
}

// unicodeForms returns a value, its normalization forms, and the widths in which East Asian keyboards type it.
func unicodeForms(value string) []string {
	plain := norm.NFKC.String(value)
	widened := func(characters string) string {
		return strings.Map(func(r rune) rune {
			if strings.ContainsRune(characters, r) {
				return width.LookupRune(r).Wide()
			}
			return r
		}, plain)
	}
	forms := []string{
		value, plain, norm.NFC.String(value), norm.NFD.String(value), norm.NFKD.String(value),
		width.Widen.String(plain), widened("@"), widened("0123456789"),
	}
	if strings.ContainsFunc(plain, func(r rune) bool { return unicode.Is(unicode.Katakana, r) }) {
		forms = append(forms, width.Narrow.String(norm.NFD.String(plain)))
	}
	slices.Sort(forms)
	return slices.Compact(forms)
}

// withFloat returns a value and, for an integer, the form that pandas writes in a column with missing values.
func withFloat(value string) []string {
	if value != "" && strings.Trim(strings.TrimPrefix(value, "-"), "0123456789") == "" {
		return []string{value, value + ".0"}
	}
	return []string{value}
}

// Spellings returns the values to look up for [CallNearMisses]: a subject's value and its other forms.
func Spellings(value string) []string {
	others := slices.DeleteFunc(unicodeForms(value), func(form string) bool {
		makesLookupSlow := len(form) > maxCallValueBytes && len(value) <= maxCallValueBytes
		return form == value || makesLookupSlow
	})
	return append(withFloat(value), others...)
}
