package rawjson

// This file splits text that has not been validated. It checks the punctuation of one level, so the text is valid if
// each of its values is.

import (
	"bytes"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
)

// A Member is a member of an object.
type Member struct {
	Name string
	// Key is the name as it was written.
	Key, Value []byte
	// Elements are those of the value, if that is an array.
	Elements [][]byte
}

// Limits of what is split.
const (
	maxElements = 100_000
	maxMembers  = 256
)

// SplitArray returns the elements of an array. ok is false for any other text, and for more than maxElements.
func SplitArray(raw []byte) (elements [][]byte, ok bool) {
	elements, rest := cutArray(raw)
	return elements, isEnd(rest)
}

func isEnd(rest []byte) bool { return rest != nil && len(skipSpace(rest)) == 0 }

func cutArray(text []byte) (elements [][]byte, rest []byte) {
	rest = cutList(text, '[', ']', func(text []byte) []byte {
		if len(elements) == maxElements {
			return nil
		}
		value, rest := cutValue(text)
		elements = append(elements, value)
		return rest
	})
	return elements, rest
}

// SplitObject returns the members of an object. ok is false for any other text, and for an object that has a name twice
// or more than maxMembers.
func SplitObject(raw []byte) (members []Member, ok bool) {
	rest := cutList(raw, '{', '}', func(text []byte) []byte {
		key, rest := cutValue(text)
		name, isString := String(key)
		rest, hasColon := bytes.CutPrefix(rest, []byte{':'})
		isMember := isString && hasColon
		if !isMember || len(members) == maxMembers || Find(members, name).Value != nil {
			return nil
		}
		m := Member{Name: name, Key: key}
		text = skipSpace(rest)
		if bytes.HasPrefix(text, []byte{'['}) { // a long list is scanned once
			m.Elements, rest = cutArray(text)
			m.Value = text[:len(text)-len(rest)]
		} else {
			m.Value, rest = cutValue(text)
		}
		members = append(members, m)
		return rest
	})
	return members, isEnd(rest)
}

// Find returns the member with a name, or the zero value.
func Find(members []Member, name string) Member {
	for _, m := range members {
		if m.Name == name {
			return m
		}
	}
	return Member{}
}

// cutList reads a list of items between brackets, and returns the text after it, or nil if it is invalid. item does the
// same for one item.
func cutList(text []byte, opening, closing byte, item func([]byte) []byte) (rest []byte) {
	rest = skipSpace(text)
	if len(rest) == 0 || rest[0] != opening {
		return nil
	}
	rest = skipSpace(rest[1:])
	for more := len(rest) > 0 && rest[0] != closing; more; {
		rest, more = bytes.CutPrefix(skipSpace(item(rest)), []byte{','})
		rest = skipSpace(rest)
	}
	if len(rest) == 0 || rest[0] != closing {
		return nil
	}
	return rest[1:]
}

// cutValue returns the value with which a text begins, and the text after it and its white space. Both are nil if there is none.
func cutValue(text []byte) (value, rest []byte) {
	if len(text) == 0 {
		return nil, nil
	}
	end := valueLength(text)
	if end == 0 {
		return nil, nil
	}
	return text[:end:end], skipSpace(text[end:])
}

func skipSpace(text []byte) []byte {
	for len(text) > 0 && (text[0] == ' ' || text[0] == '\n' || text[0] == '\t' || text[0] == '\r') {
		text = text[1:]
	}
	return text
}

// JoinArray is the inverse of SplitArray.
func JoinArray(elements [][]byte) []byte {
	size := len("[]")
	for _, element := range elements {
		size += len(element) + len(",")
	}
	text := append(make([]byte, 0, size), '[')
	for i, element := range elements {
		if i > 0 {
			text = append(text, ',')
		}
		text = append(text, element...)
	}
	return append(text, ']')
}

// JoinObject is the inverse of SplitObject. It leaves out the members whose Value is nil.
func JoinObject(members []Member) []byte {
	text := []byte{'{'}
	for _, m := range members {
		if m.Value == nil {
			continue
		}
		if len(text) > 1 {
			text = append(text, ',')
		}
		text = append(append(append(text, m.Key...), ':'), m.Value...)
	}
	return append(text, '}')
}

// Shape returns how deeply a text is nested and about how many values it has, which bounds the cost of decoding it.
func Shape(text string) (deepest, values int) {
	depth := 0
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			i += textfile.StringLength(text[i:], strings.IndexByte) - 1
		case c == '{' || c == '[':
			depth++
			values++
			deepest = max(deepest, depth)
		case c == '}' || c == ']':
			depth--
		case c == ',':
			values++
		}
	}
	return deepest, values
}
