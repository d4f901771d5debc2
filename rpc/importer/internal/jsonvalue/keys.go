package jsonvalue

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode"
)

// PlainKey returns a key in lower case and without separators, so that its spellings compare equal.
func PlainKey(key string) string {
	return strings.Map(func(r rune) rune {
		switch r {
		case '_', '-', ' ', '.':
			return -1
		}
		return unicode.ToLower(r)
	}, key)
}

// Renamed returns a copy in which variants of the names, such as "Expires At", are renamed, unless the name is already
// present.
func (f Fields) Renamed(names ...string) Fields {
	renamed := f.Without()
	for _, key := range f.Keys() {
		plain := PlainKey(strings.Join(strings.Fields(key), ""))
		i := slices.IndexFunc(names, func(name string) bool { return PlainKey(name) == plain })
		if i >= 0 && renamed[names[i]] == nil {
			renamed[names[i]] = f[key]
			delete(renamed, key)
		}
	}
	return renamed
}

// LastKeys returns the last key of a path and the one before it, spelled as by PlainKey.
func LastKeys(path string) (parent, key string) {
	keys := strings.Split("."+path, ".")
	return PlainKey(keys[len(keys)-2]), PlainKey(keys[len(keys)-1])
}

// ContainsAny reports whether text contains one of the words.
func ContainsAny(text string, words ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(text, word) })
}

// SnakeCase writes camelCase as snake_case.
func SnakeCase(key string) string {
	var b strings.Builder
	for _, r := range key {
		if r >= 'A' && r <= 'Z' {
			b.WriteByte('_')
			r += 'a' - 'A'
		}
		b.WriteRune(r)
	}
	return b.String()
}

// Either returns a member by its name, or by that name in snake_case.
func (f Fields) Either(key string) json.RawMessage {
	if raw, ok := f[key]; ok {
		return raw
	}
	return f[SnakeCase(key)]
}

// EitherText is Either for a text.
func (f Fields) EitherText(key string) string {
	s, _ := Fields{key: f.Either(key)}.Text(key)
	return s
}

// EitherObject is Either for an object.
func (f Fields) EitherObject(key string) Fields { return Fields{key: f.Either(key)}.Object(key) }

// Pick returns a copy of some members, with their names in snake_case. It omits missing members, but keeps nulls.
func (f Fields) Pick(keys ...string) Fields {
	few := make(Fields)
	for _, key := range keys {
		if raw := f.Either(key); len(raw) > 0 {
			few[SnakeCase(key)] = raw
		}
	}
	return few
}
