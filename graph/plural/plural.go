// Package plural makes the words of a message agree with a count.
package plural

import (
	"fmt"
	"strings"
)

type integer interface {
	~int | ~int32 | ~int64 | ~uint | ~uint32 | ~uint64
}

// Count returns a number with its noun, such as "1 entry" or "2 entries". The noun is singular. Its plural must end
// in "s", or in "ies" for a "y" after a consonant.
func Count[N integer](n N, noun string) string {
	many := noun + "s"
	stem, endsInY := strings.CutSuffix(noun, "y")
	if endsInY && strings.TrimRight(stem, "aeiou") == stem {
		many = stem + "ies"
	}
	return fmt.Sprintf("%d %s", n, Choose(n, noun, many))
}

// Choose returns one if n is 1, and otherwise many.
func Choose[N integer](n N, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}
