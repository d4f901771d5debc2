// Package jsonsyntax finds the boundaries of JSON values, validates them and locates syntax errors. It bounds the
// complexity of a value before it is decoded, and knows no file format.
package jsonsyntax

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
)

// Limits of an item, and the characters that may surround it.
const (
	// MaxItemValues bounds the JSON values in one item, and MaxListObjects the objects in one of its arrays. Decoded, a
	// value takes many times its size in the file, so MaxConversationBytes alone does not bound memory.
	MaxItemValues  = 4_000_000
	MaxListObjects = 100_000

	// Separators may stand between records: white space, the NUL runs that a crash leaves in a log, the record separator
	// of RFC 7464, the end-of-file mark of DOS, and the byte order marks of concatenated files.
	Separators = " \t\r\n\x00\x1e\x1a" + textfile.BOM
)

// A Framer finds the end of one JSON value by its brackets and quotes. It does not validate the value.
type Framer struct {
	Depth                    int
	started, Quoted, Escaped bool
}

// Scan returns how many bytes of p belong to the value, and whether the value ends there. A line break or NUL inside a
// string ends it too: the value is then invalid, and its brackets mean nothing.
func (f *Framer) Scan(p []byte) (n int, done bool) {
	for i, b := range p {
		switch {
		case f.Quoted && (b == '\n' || b == 0):
			return i + 1, true
		case f.Escaped:
			f.Escaped = false
		case f.Quoted:
			f.Escaped = b == '\\'
			f.Quoted = b != '"'
			if !f.Quoted && f.Depth == 0 {
				return i + 1, true
			}
		case f.started && f.Depth == 0 && endsScalar(b):
			return i, true
		case b == '"':
			f.Quoted = true
		case b == '{' || b == '[':
			f.Depth++
		case b == '}' || b == ']':
			f.Depth--
			if f.Depth <= 0 {
				return i + 1, true
			}
		}
		f.started = true
	}
	return len(p), false
}

// endsScalar reports whether b ends a number or a literal.
func endsScalar(b byte) bool {
	closes := b == ']' || b == '}'
	return closes || b <= ' ' || b == ','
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

// ReplaceNonFinite makes JSON of what Python writes: NaN, which pandas uses for a missing value, becomes null, and
// Infinity and -Infinity become strings.
func ReplaceNonFinite(text []byte) []byte {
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
		startsToken := text[i] == 'N' || text[i] == 'I' || text[i] == '-'
		if i < copied || !startsToken {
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

// Valid returns text as valid JSON, with non-finite numbers replaced, or nil.
func Valid(text []byte) json.RawMessage {
	if json.Valid(text) {
		return text
	}
	if replaced := ReplaceNonFinite(text); len(replaced) != len(text) && json.Valid(replaced) {
		return replaced
	}
	return nil
}

// Error returns the offset of the first syntax error in text and its description. The offset is len(text) if the
// text is valid as far as it goes.
func Error(text []byte) (offset int, reason string) {
	// Padding keeps the offsets of the file.
	padded := mapNonFinite(text, func(token string) string { return fmt.Sprintf("%-*s", len(token), "0") })
	decoder := jsontext.NewDecoder(bytes.NewReader(padded), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	_, err := decoder.ReadValue()
	bad, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok || errors.Is(err, io.ErrUnexpectedEOF) {
		return len(text), "unexpected end of JSON input"
	}
	offset = min(int(bad.ByteOffset), len(text)-1)
	if r, _ := utf8.DecodeRune(text[offset:]); r >= utf8.RuneSelf { // it may be invisible, or look like ASCII
		return offset, fmt.Sprintf("invalid character %q (%U)", r, r)
	}
	return offset, bad.Err.Error()
}

// CheckComplexity refuses valid JSON that would take too much memory once decoded.
func CheckComplexity(raw []byte) error {
	if len(raw) < 3*MaxListObjects {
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
	case longest > MaxListObjects:
		return fmt.Errorf("has an array of %d objects, and the limit is %d; %s", longest, MaxListObjects, SplitAdvice)
	case values > MaxItemValues:
		return fmt.Errorf("has %d JSON values, and the limit is %d; %s", values, MaxItemValues, SplitAdvice)
	}
	return nil
}

// SplitAdvice ends the report of an item that exceeds a limit.
const SplitAdvice = "split it into one conversation per line or per element of a top-level array"

// A TextPosition is a line and a column in characters, both counted from 0.
type TextPosition struct{ line, column int }

// After returns the position that follows text.
func (p TextPosition) After(text []byte, lineEnd byte) TextPosition {
	if last := bytes.LastIndexByte(text, lineEnd); last >= 0 {
		p = TextPosition{line: p.line + bytes.Count(text, []byte{lineEnd})}
		text = text[last+1:]
	}
	for _, b := range text {
		if utf8.RuneStart(b) {
			p.column++
		}
	}
	return p
}

// String formats the position, counting from 1.
func (p TextPosition) String() string { return fmt.Sprintf("line %d, column %d", p.line+1, p.column+1) }
