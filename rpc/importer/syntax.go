package importer

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"unicode/utf8"
)

const (
	// maxItemValues bounds the JSON values in one item, and maxListObjects the objects in one of its arrays. Decoded, a
	// value takes many times its size in the file, so MaxConversationBytes alone does not bound memory.
	maxItemValues  = 4_000_000
	maxListObjects = 100_000

	byteOrderMark = "\ufeff"
	// separators may stand between records: white space, the NUL runs that a crash leaves in a log, the record separator
	// of RFC 7464, the end-of-file mark of DOS, and the byte order marks of concatenated files.
	separators = " \t\r\n\x00\x1e\x1a" + byteOrderMark
)

// A framer finds the end of one JSON value by its brackets and quotes. It does not validate the value.
type framer struct {
	depth                    int
	started, quoted, escaped bool
}

// scan returns how many bytes of p belong to the value, and whether the value ends there. A line break or NUL inside a
// string ends it too: the value is then invalid, and its brackets mean nothing.
func (f *framer) scan(p []byte) (n int, done bool) {
	for i, b := range p {
		switch {
		case f.quoted && (b == '\n' || b == 0):
			return i + 1, true
		case f.escaped:
			f.escaped = false
		case f.quoted:
			f.escaped, f.quoted = b == '\\', b != '"'
			if !f.quoted && f.depth == 0 {
				return i + 1, true
			}
		case f.started && f.depth == 0 && (b <= ' ' || b == ',' || b == ']' || b == '}'): // after a number or literal
			return i, true
		case b == '"':
			f.quoted = true
		case b == '{' || b == '[':
			f.depth++
		case b == '}' || b == ']':
			f.depth--
			if f.depth <= 0 {
				return i + 1, true
			}
		}
		f.started = true
	}
	return len(p), false
}

// outsideStrings calls visit with the index of each byte of JSON text that is not part of a string.
func outsideStrings(text []byte, visit func(i int)) {
	quoted := false
	for i := 0; i < len(text); i++ {
		switch b := text[i]; {
		case b == '"':
			quoted = !quoted
		case !quoted:
			visit(i)
		case b == '\\':
			i++
		}
	}
}

// replaceNonFinite makes JSON of what Python writes: NaN, which pandas uses for a missing value, becomes null, and
// Infinity and -Infinity become strings.
func replaceNonFinite(text []byte) []byte {
	return mapNonFinite(text, func(token string) string {
		if token == "NaN" {
			return "null"
		}
		return `"` + token + `"`
	})
}

func mapNonFinite(text []byte, replace func(token string) string) []byte {
	var out []byte
	copied := 0
	outsideStrings(text, func(i int) {
		if b := text[i]; i < copied || b != 'N' && b != 'I' && b != '-' {
			return
		}
		for _, token := range []string{"NaN", "Infinity", "-Infinity"} {
			if bytes.HasPrefix(text[i:], []byte(token)) {
				out = append(append(out, text[copied:i]...), replace(token)...)
				copied = i + len(token)
			}
		}
	})
	if out == nil {
		return text
	}
	return append(out, text[copied:]...)
}

// validJSON returns text as valid JSON, with non-finite numbers replaced, or nil.
func validJSON(text []byte) json.RawMessage {
	if json.Valid(text) {
		return text
	}
	if replaced := replaceNonFinite(text); len(replaced) != len(text) && json.Valid(replaced) {
		return replaced
	}
	return nil
}

// syntaxError returns the offset of the first syntax error in text and its description. The offset is len(text) if the
// text is valid as far as it goes.
func syntaxError(text []byte) (offset int, reason string) {
	// Padding keeps the offsets of the file.
	padded := mapNonFinite(text, func(token string) string { return fmt.Sprintf("%-*s", len(token), "0") })
	var bad *json.SyntaxError
	if err := json.NewDecoder(bytes.NewReader(padded)).Decode(new(json.RawMessage)); !errors.As(err, &bad) {
		return len(text), "unexpected end of JSON input"
	}
	offset = min(max(int(bad.Offset)-1, 0), len(text)-1)
	if r, _ := utf8.DecodeRune(text[offset:]); r >= utf8.RuneSelf { // encoding/json names only the first byte
		return offset, fmt.Sprintf("invalid character %q (%U)", r, r)
	}
	return offset, bad.Error()
}

// checkComplexity refuses valid JSON that would take too much memory once decoded.
func checkComplexity(raw []byte) error {
	if len(raw) < 3*maxListObjects {
		return nil
	}
	var open []int // for each open array the containers in it; -1 for an object
	values, longest := 0, 0
	outsideStrings(raw, func(i int) {
		switch b := raw[i]; b {
		case ',':
			values++
		case '{', '[':
			values++
			if last := len(open) - 1; last >= 0 && open[last] >= 0 && b == '{' {
				open[last]++
				longest = max(longest, open[last])
			}
			open = append(open, 0)
			if b == '{' {
				open[len(open)-1] = -1
			}
		case '}', ']':
			open = open[:len(open)-1]
		}
	})
	switch {
	case longest > maxListObjects:
		return fmt.Errorf("has an array of %d objects, and the limit is %d; %s", longest, maxListObjects, splitAdvice)
	case values > maxItemValues:
		return fmt.Errorf("has %d JSON values, and the limit is %d; %s", values, maxItemValues, splitAdvice)
	}
	return nil
}

const splitAdvice = "split it into one conversation per line or per element of a top-level array"

// A textPosition is a line and a column in characters, both counted from 0.
type textPosition struct{ line, column int }

// after returns the position that follows text.
func (p textPosition) after(text []byte, lineEnd byte) textPosition {
	if last := bytes.LastIndexByte(text, lineEnd); last >= 0 {
		p = textPosition{line: p.line + bytes.Count(text, []byte{lineEnd})}
		text = text[last+1:]
	}
	for _, b := range text {
		if utf8.RuneStart(b) {
			p.column++
		}
	}
	return p
}

func (p textPosition) String() string { return fmt.Sprintf("line %d, column %d", p.line+1, p.column+1) }
