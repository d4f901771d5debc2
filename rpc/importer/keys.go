package importer

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode"
)

func plainKey(key string) string {
	return strings.Map(func(r rune) rune {
		if r == '_' || r == '-' || r == ' ' || r == '.' {
			return -1
		}
		return unicode.ToLower(r)
	}, key)
}

// lastKeys returns the last key of a path and the one before it, spelled as by plainKey.
func lastKeys(path string) (parent, key string) {
	keys := strings.Split("."+path, ".")
	return plainKey(keys[len(keys)-2]), plainKey(keys[len(keys)-1])
}

func containsAny(text string, words ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(text, word) })
}

// snake writes camelCase as snake_case.
func snake(key string) string {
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

// either returns a member under its name or the name written_like_this.
func (f fields) either(key string) json.RawMessage {
	if raw, ok := f[key]; ok {
		return raw
	}
	return f[snake(key)]
}

// eitherText is either as a text.
func (f fields) eitherText(key string) string {
	s, _ := fields{key: f.either(key)}.text(key)
	return s
}

// eitherObject is either as an object.
func (f fields) eitherObject(key string) fields { return fields{key: f.either(key)}.object(key) }

// pick is a copy of some members, under the names that are written_like_this; null ones are left out.
func (f fields) pick(keys ...string) fields {
	few := make(fields)
	for _, key := range keys {
		if raw := f.either(key); len(raw) > 0 {
			few[snake(key)] = raw
		}
	}
	return few
}
