// Package rawjson takes JSON text apart one level at a time, without copying or validating it.
//
// It is for text that was validated once and is then inspected many times. On invalid text it stops early or yields
// invalid values, and does not panic.
//
// It does not use encoding/json/jsontext, which validates every byte that it skips. That takes up to 20 times as long on
// base64 and on Chinese text. It also finds nothing in a value that a sender has cut off, and fails a whole batch for one NaN.
package rawjson

import (
	"bytes"
	"encoding/json"
	"iter"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
)

// Members yields the members of an object in their order. It yields nothing for any other value.
func Members(raw []byte) iter.Seq2[string, json.RawMessage] {
	return func(yield func(string, json.RawMessage) bool) {
		if len(raw) == 0 || raw[0] != '{' {
			return
		}
		for name, rest := next(raw[1:]); name != nil; name, rest = next(rest) {
			key, ok := String(name)
			var value json.RawMessage
			value, rest = next(rest)
			if !ok || value == nil || !yield(key, value) {
				return
			}
		}
	}
}

// Elements yields the elements of an array. It yields nothing for any other value.
func Elements(raw []byte) iter.Seq[json.RawMessage] {
	return func(yield func(json.RawMessage) bool) {
		if len(raw) == 0 || raw[0] != '[' {
			return
		}
		for value, rest := next(raw[1:]); value != nil && yield(value); {
			value, rest = next(rest)
		}
	}
}

// Strings yields the string values in a value, at any depth, without the names of members.
func Strings(raw []byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		for start := bytes.IndexByte(raw, '"'); start >= 0; start = bytes.IndexByte(raw, '"') {
			end := start + stringLength(raw[start:])
			s, _ := String(raw[start:end])
			raw = bytes.TrimLeft(raw[end:], " \t\r\n")
			if !bytes.HasPrefix(raw, []byte(":")) && !yield(s) {
				return
			}
		}
	}
}

// String decodes a string. ok is false for any other value.
func String(raw []byte) (s string, ok bool) {
	if len(raw) < 2 || raw[0] != '"' {
		return "", false
	}
	text := raw[1 : len(raw)-1]
	var b strings.Builder
	b.Grow(len(text))
	for {
		plain, _, found := bytes.Cut(text, []byte{'\\'})
		b.Write(plain)
		if !found {
			return b.String(), true
		}
		r, size := Unescape(text[len(plain):])
		if size == 0 {
			return "", false
		}
		b.WriteRune(r)
		text = text[len(plain)+size:]
	}
}

// Value decodes a scalar to nil, a bool, a string or a json.Number. An object or an array stays a json.RawMessage.
func Value(raw json.RawMessage) any {
	if len(raw) == 0 {
		return nil
	}
	switch raw[0] {
	case '{', '[':
		return raw
	case '"':
		s, _ := String(raw)
		return s
	case 'n':
		return nil
	case 't', 'f':
		return raw[0] == 't'
	}
	return json.Number(raw)
}

// next returns the value after any white space and separators, or nil at a closing bracket or the end.
func next(text []byte) (value json.RawMessage, rest []byte) {
	for i, b := range text {
		switch b {
		case ' ', '\t', '\r', '\n', ',', ':':
		case '}', ']':
			return nil, nil
		default:
			end := i + valueLength(text[i:])
			return text[i:end:end], text[end:]
		}
	}
	return nil, nil
}

func valueLength(text []byte) int {
	switch text[0] {
	case '"':
		return stringLength(text)
	case '{', '[':
	default:
		if end := bytes.IndexAny(text, ",]} \t\r\n"); end >= 0 {
			return end
		}
		return len(text)
	}
	for i, depth := 0, 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			i += stringLength(text[i:]) - 1
		case '{', '[':
			depth++
		case '}', ']':
			depth--
			if depth == 0 {
				return i + 1
			}
		}
	}
	return len(text)
}

func stringLength(text []byte) int { return textfile.StringLength(text, bytes.IndexByte) }
