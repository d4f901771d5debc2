package render

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"github.com/jedib0t/go-pretty/v6/text"
)

// Stored text comes from models, tools and users, and is untrusted. A terminal interprets control characters, so every
// character that could move the cursor, change colours, reorder text or be invisible is escaped before it is printed.

// zeroWidthJoiner is invisible but allowed: it joins emoji and has no other effect.
const zeroWidthJoiner = '\u200d'

// IsUnsafe reports whether a terminal might interpret r as a control, or not display it.
func IsUnsafe(r rune) bool {
	return !unicode.IsPrint(r) && !unicode.Is(unicode.Zs, r) && r != zeroWidthJoiner
}

// Sanitize escapes every unsafe character, including line breaks and tabs.
func Sanitize(s string) string {
	if !strings.ContainsFunc(s, IsUnsafe) {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		switch {
		case !IsUnsafe(r):
			b.WriteRune(r)
		case r == '\n':
			b.WriteString(`\n`)
		case r == '\r':
			b.WriteString(`\r`)
		case r == '\t':
			b.WriteString(`\t`)
		case r < 0x100:
			fmt.Fprintf(&b, `\x%02x`, r)
		case r < 0x10000:
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			fmt.Fprintf(&b, `\U%08x`, r)
		}
	}
	return b.String()
}

// oneLine collapses each run of whitespace into one space and sanitizes the result.
func oneLine(s string) string { return Sanitize(strings.Join(strings.Fields(s), " ")) }

// sanitizeLines splits s into lines and sanitizes each.
func sanitizeLines(s string) []string {
	s = strings.ReplaceAll(strings.ReplaceAll(s, "\r\n", "\n"), "\t", "    ")
	lines := strings.Split(strings.TrimRight(s, "\n"), "\n")
	for i, l := range lines {
		lines[i] = Sanitize(l)
	}
	return lines
}

// Truncate shortens a sanitized line to the given number of columns, and marks the cut with an ellipsis.
func Truncate(s string, columns int) string {
	if len(s) <= columns {
		return s
	}
	used, keep := 0, 0
	for i, r := range s {
		w := text.RuneWidth(r)
		if used+w > columns {
			return s[:keep] + "…"
		}
		if used+w <= columns-1 {
			keep = i + len(string(r))
		}
		used += w
	}
	return s
}

// DisplayWidth returns the number of terminal columns that a sanitized line takes.
func DisplayWidth(s string) int { return text.StringWidthWithoutEscSequences(s) }

// escapeUnsafeJSON escapes the unsafe characters that JSON allows unescaped. The JSON value does not change.
func escapeUnsafeJSON(raw []byte) []byte {
	return escapeHidden(raw, func(r rune) string {
		r -= 0x10000
		return fmt.Sprintf(`\u%04x\u%04x`, 0xd800+r>>10, 0xdc00+r&0x3ff)
	})
}

// EscapeUnsafeYAML is escapeUnsafeJSON for YAML, which writes \U escapes instead of surrogate pairs.
func EscapeUnsafeYAML(raw []byte) []byte {
	return escapeHidden(raw, func(r rune) string { return fmt.Sprintf(`\U%08x`, r) })
}

func escapeHidden(raw []byte, large func(rune) string) []byte {
	s := string(raw)
	hidden := func(r rune) bool { return r >= 0x7f && IsUnsafe(r) }
	if !strings.ContainsFunc(s, hidden) {
		return raw
	}
	var b strings.Builder
	for _, r := range s {
		switch {
		case !hidden(r):
			b.WriteRune(r)
		case r < 0x10000:
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			b.WriteString(large(r))
		}
	}
	return []byte(b.String())
}

// QuoteValue formats a value of the ready line. It uses Go quoting if the value is empty or contains whitespace, a
// quote or an unsafe character.
func QuoteValue(s string) string {
	needsQuotes := func(r rune) bool { return IsUnsafe(r) || unicode.IsSpace(r) || r == '"' }
	if s == "" || strings.ContainsFunc(s, needsQuotes) {
		return strconv.QuoteToGraphic(s)
	}
	return s
}

// ShellQuote quotes s, if necessary, so that a POSIX shell reads it as one word.
func ShellQuote(s string) string {
	plain := func(r rune) bool {
		return unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("/._-+@%:=,", r)
	}
	if s != "" && !strings.ContainsFunc(s, func(r rune) bool { return !plain(r) }) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
