// Package truncate shortens texts without splitting a character.
package truncate

import "strings"

// Ellipsis marks a cut.
const Ellipsis = "…"

// Bytes returns at most the first limit bytes of a text, without those that are not valid UTF-8.
func Bytes(text string, limit int) string {
	return strings.ToValidUTF8(text[:min(len(text), limit)], "")
}

// BytesMarked returns a text of at most limit bytes unchanged, and else its [Bytes] and an ellipsis.
func BytesMarked(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return Bytes(text, limit) + Ellipsis
}

// Runes returns at most the first limit characters of a text. It copies them, so that a long text can be freed.
func Runes(text string, limit int) string {
	count := 0
	for i := range text {
		if count == limit {
			return strings.Clone(text[:i])
		}
		count++
	}
	return strings.Clone(text)
}

// RunesMarked is [Runes], with an ellipsis added after a cut.
func RunesMarked(text string, limit int) string {
	start := Runes(text, limit)
	if len(start) < len(text) {
		return start + Ellipsis
	}
	return start
}
