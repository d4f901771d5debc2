package record

// This file reads the escapes of JSON and Python without parsing what holds them, which may be nested or cut short.

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// readEscape returns the meaning and the length of the escape with which a text begins. Each level of nesting doubles a
// backslash, so a run of them counts as one. A run that begins no escape means itself.
func readEscape(text string) (meaning string, size int) {
	const letters, meanings = `nrtfvb"'/`, "\n\r\t\f\v\b\"'/"
	rest := strings.TrimLeft(text, `\`)
	run := len(text) - len(rest)
	if rest == "" {
		return text, run
	}
	if i := strings.IndexByte(letters, rest[0]); i >= 0 {
		return meanings[i : i+1], run + 1
	}
	code, size := readCode(text)
	if size == 0 {
		return text[:run], run
	}
	encoded := []byte{byte(code)} // the repr of bytes has an escape for each byte of a character
	for end := size; rest[0] == 'x' && !utf8.FullRune(encoded); {
		next, more := readCode(text[end:])
		encoded = append(encoded, byte(next))
		end += more
		if next <= 0xFF && utf8.Valid(encoded) {
			return string(encoded), end
		}
	}
	return string(code), size
}

// readCode returns the number and the length of a leading \xhh, \uhhhh or \Uhhhhhhhh, or zeros.
func readCode(text string) (code rune, size int) {
	rest := strings.TrimLeft(text, `\`)
	if rest == "" || len(rest) == len(text) {
		return 0, 0
	}
	digits := 1 << (1 + strings.IndexByte("xuU", rest[0]))
	if digits == 1 || len(rest) <= digits {
		return 0, 0
	}
	value, err := strconv.ParseUint(rest[1:1+digits], 16, 21)
	if err != nil {
		return 0, 0
	}
	return rune(value), len(text) - len(rest) + 1 + digits
}

// unescape returns a text with the meanings of its escapes. Each is shorter than its escape.
func unescape(text string) string {
	if !strings.Contains(text, `\`) {
		return text
	}
	var plain strings.Builder
	plain.Grow(len(text))
	for i := strings.IndexByte(text, '\\'); i >= 0; i = strings.IndexByte(text, '\\') {
		meaning, size := readEscape(text[i:])
		plain.WriteString(text[:i])
		plain.WriteString(meaning)
		text = text[i+size:]
	}
	plain.WriteString(text)
	return plain.String()
}

// escapedOffsets maps ascending offsets in the result of unescape to those in its text.
type escapedOffsets struct {
	text           string
	plain, escaped int
}

func (o *escapedOffsets) of(plain int) int {
	for o.plain < plain {
		meaning, size := o.text[o.escaped:o.escaped+1], 1
		if meaning == `\` {
			meaning, size = readEscape(o.text[o.escaped:])
		}
		o.plain += len(meaning)
		o.escaped += size
	}
	return o.escaped
}
