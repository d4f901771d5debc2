// Package mask recognizes the placeholders that redactors leave in a text. It compares only texts, and knows no digests.
package mask

import (
	"regexp"
	"slices"
	"strings"
)

// placeholder matches what redactors leave in place of a value: the placeholders of the built-in plugins, such as
// [mail] and [mail:TOKEN], and the usual ones of other tools.
var placeholder = regexp.MustCompile(`(?i)\[(mail|phone|card|iban|secret)(:[^\]]*)?\]|[\[<](redacted|masked|hidden)[^\]>]*[\]>]|^redacted$|\*\*\*`)

// In reports whether a value has a placeholder.
func In(value string) bool {
	return (strings.ContainsAny(value, "[<*") || strings.EqualFold(value, "redacted")) && placeholder.MatchString(value)
}

// IsToken reports whether the first placeholder of a masked value has a token, which differs for different originals.
func IsToken(masked string) bool { return placeholder.FindStringSubmatch(masked)[2] != "" }

// Hints returns the hints that a text meets. A hint is what the original of a placeholder must have had: an at sign, a
// digit, or nothing in particular.
func Hints(text string) []string {
	all := []string{""}
	if strings.Contains(text, "@") || strings.Contains(text, "%40") {
		all = append(all, "@")
	}
	if strings.ContainsAny(text, "0123456789") {
		all = append(all, "0")
	}
	return all
}

// HintOf returns the hint of the first placeholder in a masked value.
func HintOf(masked string) string {
	switch strings.ToLower(placeholder.FindStringSubmatch(masked)[1]) {
	case "mail":
		return "@"
	case "phone", "card", "iban":
		return "0"
	}
	return ""
}

// Fits reports whether a stored text has placeholders, and may be what a plugin made of original.
func Fits(text, original string) bool {
	if !In(text) || original == "" || In(original) {
		return false
	}
	places := placeholder.FindAllStringIndex(text, -1)
	return strings.HasPrefix(original, text[:places[0][0]]) && strings.HasSuffix(original, text[places[len(places)-1][1]:]) &&
		slices.Contains(Hints(original), HintOf(text))
}

// Covers reports whether a stored text has placeholders, and is original apart from them.
func Covers(text, original string) bool {
	if !In(text) {
		return false
	}
	kept := placeholder.Split(text, -1)
	rest, ok := strings.CutPrefix(original, kept[0])
	for i := 1; ok && i < len(kept)-1; i++ {
		_, rest, ok = strings.Cut(rest, kept[i])
	}
	return ok && strings.HasSuffix(rest, kept[len(kept)-1])
}
