package piiredactor

// People write their phone number without a country code or a label, as in "ring me on 07700 900123". Only its grouping
// tells it from an order number, a date or a price, so this file takes the groupings that those seldom have.

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	minNationalDigits = 9
	maxNationalDigits = 13
)

var (
	centsPattern = regexp.MustCompile(`^[.,]\d\d(?:$|[^\d.]|\.(?:$|\D))`)
	currencyCode = regexp.MustCompile(`^ ?[A-Z]{3}\b`)
)

// national returns the end of the grouped national number at the start of g, or 0. done is the end of the last hit.
func national(text string, g *groups, done int) int {
	for n := g.n; n > 1; n-- {
		if !isNational(text, g, n) || continuesAfter(text, g, n) {
			continue
		}
		start, end := g.from[0], g.to[n-1]
		followsHit := done > 0 && start == done+1
		endsLongerValue := !followsHit && continuesBefore(text, g, n)
		if endsLongerValue || isAmount(text[:start], text[end:]) {
			return 0
		}
		return end
	}
	return 0
}

// isNational reports whether the first n groups are written like a phone number.
func isNational(text string, g *groups, n int) bool {
	digits := g.digits(n)
	if digits < minNationalDigits || g.size(0) > 6 {
		return false
	}
	for i := 1; i < n; i++ {
		if g.size(i) < 2 || !isPhoneSeparator(g, i, n) {
			return false
		}
	}
	number := text[g.from[0]:]
	switch {
	case hasDate(text, g, n):
		return false
	case strings.HasPrefix(number, "00"): // the international prefix: 0049 171 2345678
		isSpaced := g.between[1] == ' ' && !g.isUniform(n)
		return isSpaced && number[2] != '0' && 12 <= digits && digits <= 16
	case digits > maxNationalDigits:
		return false
	case number[0] == '0':
		return isTrunkShape(g, n)
	case g.between[1] == ')': // an area code: (11) 96123-4567
		return g.size(0) > 1 && !isYear(text, g, 0)
	}
	return isPlainShape(text, g, n)
}

// isPhoneSeparator reports whether a number of n groups can have the separator before group i. A slash only follows the
// area code. Dots must separate all of at least three groups, unlike those of decimals.
func isPhoneSeparator(g *groups, i, n int) bool {
	if g.between[i] == '.' || g.between[1] == '.' {
		return n > 2 && g.between[i] == g.between[1]
	}
	return g.between[i] != '/' || i == 1
}

// isTrunkShape reports whether n groups that begin with 0, the trunk prefix of most countries, are a phone number.
func isTrunkShape(g *groups, n int) bool {
	isPostcode := g.hasShape(n, 5, 4) && g.between[1] == '-' // 02134-1234
	isList := n > 3 && g.isUniform(n) && g.digits(n) > 10    // 03 11 22 33 44 49, or 010.001.002.003
	isTimestamp := g.size(0) == 6 && g.between[1] == '-'     // 050124-103000
	isOther := isPostcode || isList || isTimestamp
	return g.size(0) > 1 && !isOther
}

// isPlainShape reports whether n groups are a phone number of a country without the trunk prefix 0. 512 345 678 is not
// taken, because amounts look the same.
func isPlainShape(text string, g *groups, n int) bool {
	number := text[g.from[0]:]
	switch {
	case g.between[1] == '.' || g.between[1] == '/' || isRound(text, g, n):
		return false
	case g.hasShape(n, 1, 3, 3, 2, 2): // 8 (912) 345-67-89
		return number[0] == '8' || number[0] == '7'
	case g.hasShape(n, 3, 3, 2, 2), g.hasShape(n, 3, 2, 2, 2), g.hasShape(n, 2, 3, 2, 2): // 612 34 56 78
		return true
	case g.hasShape(n, 3, 4, 4): // 131 2345 6789
		return number[0] == '1' && number[1] >= '3'
	case g.between[1] != ' ': // order numbers have dashes
		return false
	case g.hasShape(n, 5, 5): // 98765 43210
		return number[0] >= '6'
	case g.hasShape(n, 1, 4, 4): // 9 6123 4567
		return number[0] == '9'
	}
	return g.hasShape(n, 3, 3, 4) || g.hasShape(n, 2, 3, 4) || g.hasShape(n, 2, 4, 4) || g.hasShape(n, 2, 5, 4)
}

// isRound reports whether each of n groups ends in 0, as in the list 100 200 3000.
func isRound(text string, g *groups, n int) bool {
	return !slices.ContainsFunc(g.to[:n], func(end int) bool { return text[end-1] != '0' })
}

// hasDate reports whether n groups begin with a date, as in 05-01-2024 1030 or 05/2024-123, or end in a range of years.
func hasDate(text string, g *groups, n int) bool {
	if isYear(text, g, n-2) && isYear(text, g, n-1) {
		return true
	}
	if g.size(0) != 2 || n < 3 {
		return false
	}
	if g.size(1) != 2 {
		return g.between[1] == '/' && isYear(text, g, 1)
	}
	if n > 3 && g.size(2) == 2 { // three pairs, then something else: 05/01/24 10, or 09.15.22.123456
		endsInFraction := g.between[3] == '.' && g.size(3) > 2
		return g.between[3] != g.between[2] || endsInFraction
	}
	return isYear(text, g, 2)
}

// continuesAfter reports whether the first n groups are only the start of a code, a list of like numbers or a time.
func continuesAfter(text string, g *groups, n int) bool {
	rest := text[g.to[n-1]:]
	if len(rest) < 2 {
		return false
	}
	switch rest[0] {
	case '-':
		return isAlnum(rest[1])
	case '.':
		return isDigit(rest[1])
	case ':':
		return isHour(text, g, n-1)
	}
	if n == g.n || isHour(text, g, n) {
		return false
	}
	return g.between[n] == g.between[n-1] && g.size(n) == g.size(n-1)
}

// continuesBefore reports whether n groups are only the end of a code, a list of like numbers or a time.
func continuesBefore(text string, g *groups, n int) bool {
	start := g.from[0]
	if start < 2 || !isDigit(text[start-2]) {
		return false
	}
	switch text[start-1] {
	case ' ':
		return g.between[1] == ' ' && g.size(n-1) <= 4
	case ',':
		return g.size(0) <= 3 && text[start] != '0'
	}
	return strings.IndexByte(":(+*", text[start-1]) >= 0
}

// isPrice reports whether g is written in thousands, and is an amount even after a plus or the word "phone": 1 299 000, or
// 12 500 000 with a currency or cents.
func isPrice(text string, g *groups) bool {
	const priceGroups = 3 // a number with more groups may be a phone number
	n := min(g.n, priceGroups)
	isInThousands := g.hasShape(n, 1, 3, 3) || g.hasShape(n, 2, 3, 3)
	if !isInThousands || text[g.from[0]] == '0' || g.between[1] != g.between[2] {
		return false
	}
	rest := text[g.to[n-1]:]
	hasCents := centsPattern.MatchString(rest)
	hasSeparator := g.between[1] == ' ' || g.between[1] == '.'
	hasMoreGroups := g.n > priceGroups && !hasCents
	if !hasSeparator || hasMoreGroups {
		return false
	}
	return g.size(0) == 1 || hasCents || currencyCode.MatchString(rest) || isAmount(text[:g.from[0]], rest)
}

// isAmount reports whether a currency sign stands next to a number.
func isAmount(before, after string) bool {
	last, _ := utf8.DecodeLastRuneInString(strings.TrimSuffix(before, " "))
	after = strings.TrimPrefix(after, " ")
	next, size := utf8.DecodeRuneInString(after)
	beginsNextAmount := len(after) > size && isDigit(after[size])
	return unicode.Is(unicode.Sc, last) || (unicode.Is(unicode.Sc, next) && !beginsNextAmount)
}
