package jsonvalue

import (
	"regexp"
	"strconv"
	"strings"
)

// GroupedNumber matches a number with thousands separators, and its fraction if it has one.
var GroupedNumber = regexp.MustCompile(`^([1-9]\d{0,2}(?:,\d\d)*(?:[,.'’_ \x{a0}\x{202f}]\d{3})+)([.,]\d{1,2})?$`)

// plainNumber removes the thousands separators of a number in a string, and makes a decimal comma a point. A single
// point is a separator only in a count, which has no fraction.
func plainNumber(text string, isCount bool) string {
	_, err := strconv.ParseFloat(text, 64)
	if parts := GroupedNumber.FindStringSubmatch(text); parts != nil && (err != nil || isCount) {
		text = strings.Join(strings.FieldsFunc(parts[1], func(r rune) bool { return r < '0' || r > '9' }), "") + parts[2]
	}
	return strings.Replace(text, ",", ".", 1)
}

// MaxAmount bounds the seconds and the dollars of one call.
const MaxAmount = 1_000_000

// Amount returns the seconds or the dollars of one call, or nil. They are small, so a comma is a decimal mark.
func (f Fields) Amount(key string) *float64 {
	if !f.Filled(key) {
		return nil
	}
	n, err := strconv.ParseFloat(strings.Replace(strings.Trim(f.Value(key), "$ \t\u00a0"), ",", ".", 1), 64)
	if err == nil && n >= 0 && n <= MaxAmount {
		return &n
	}
	return nil
}

// IsTokenCount recognizes the path of a number of consumed tokens, as opposed to a limit, a rate or a credential.
func IsTokenCount(path string) bool {
	parent, key := LastKeys(path)
	aboutTokens := strings.Contains(key, "tok") || ContainsAny(parent, "usage", "token")
	return aboutTokens && !strings.HasSuffix(key, "token") &&
		!ContainsAny(parent+"."+key, "max", "min", "limit", "budget", "cost", "price", "persec", "time", "tokenid",
			"firsttoken", "window", "duration", "seconds", "requests", "tokenizer", "expire", "dropped", "truncat", "accumulated")
}
