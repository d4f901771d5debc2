// Package jsonvalue reads the members of JSON objects whose schema is unknown. Values keep their bytes, and a missing
// member reads as a zero value. Its input must be valid JSON. It knows no file format.
package jsonvalue

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonsyntax"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// Fields are the members of a JSON object, each as raw JSON.
type Fields map[string]json.RawMessage

// ErrNoObject is the error for a value that must be an object and is not.
var ErrNoObject = errors.New("not a JSON object")

// ParseFields splits an object, which must be valid JSON, into its members.
func ParseFields(raw json.RawMessage) (Fields, error) {
	raw = bytes.TrimSpace(raw)
	if len(raw) == 0 || raw[0] != '{' {
		return nil, ErrNoObject
	}
	f := Fields{}
	for key, value := range rawjson.Members(raw) {
		f[key] = value
	}
	return f, nil
}

// Elements returns the elements of a JSON array, or nil for any other value.
func Elements(raw json.RawMessage) []json.RawMessage {
	if len(raw) == 0 || raw[0] != '[' {
		return nil
	}
	return slices.AppendSeq([]json.RawMessage{}, rawjson.Elements(raw))
}

// InText returns the object or array that a text holds.
func InText(text string) (json.RawMessage, bool) {
	text = strings.TrimSpace(text)
	if text == "" || text[0] != '{' && text[0] != '[' {
		return nil, false
	}
	if raw := jsonsyntax.ReplaceNonFinite([]byte(text)); json.Valid(raw) {
		return raw, true
	}
	return nil, false
}

// FieldsIn returns the members of the object that a text holds, or nil.
func FieldsIn(text string) Fields {
	raw, _ := InText(text)
	f, _ := ParseFields(raw)
	return f
}

// Embedded returns the object or array that a string holds as JSON text, and any other value as it is.
func Embedded(raw json.RawMessage) json.RawMessage {
	if len(raw) < 4 || raw[0] != '"' || !bytes.ContainsAny(raw[1:2], `{[ \`) {
		return raw
	}
	text, _ := rawjson.String(raw)
	if inner, ok := InText(text); ok {
		return inner
	}
	return raw
}

// Quote encodes a text as a JSON string.
func Quote(text string) json.RawMessage {
	raw, _ := json.Marshal(text) // a string always encodes
	return raw
}

// Encode returns the object as JSON, with its keys sorted and its values as they are.
func (f Fields) Encode() json.RawMessage {
	raw := []byte{'{'}
	for _, key := range f.Keys() {
		raw = append(append(append(append(raw, Quote(key)...), ':'), f[key]...), ',')
	}
	return append(bytes.TrimSuffix(raw, []byte{','}), '}')
}

// Text returns a member that is a string.
func (f Fields) Text(key string) (string, bool) { return rawjson.String(f[key]) }

// FirstValue returns the first of the members that is not empty, as [Fields.Value] does.
func (f Fields) FirstValue(keys ...string) string {
	for _, key := range keys {
		if f.Filled(key) {
			return f.Value(key)
		}
	}
	return ""
}

// Filled reports whether a member is present and not an empty string, list or object.
func (f Fields) Filled(key string) bool {
	switch string(f[key]) {
	case "", "null", `""`, "[]", "{}":
		return false
	}
	return true
}

// EmbeddedObject returns a member that is an object, or an object as JSON text.
func (f Fields) EmbeddedObject(key string) Fields {
	o, _ := ParseFields(Embedded(f[key]))
	return o
}

// TextOrRaw returns a member that is a string, or the raw JSON of any other value except null.
func (f Fields) TextOrRaw(key string) (string, bool) {
	if s, ok := f.Text(key); ok || !f.Present(key) {
		return s, ok
	}
	return string(f[key]), true
}

// FirstText returns the first of the members that is a non-empty string.
func (f Fields) FirstText(keys ...string) string {
	for _, k := range keys {
		if s, ok := f.Text(k); ok && s != "" {
			return s
		}
	}
	return ""
}

// Object returns a member that is an object, or nil.
func (f Fields) Object(key string) Fields {
	o, _ := ParseFields(f[key])
	return o
}

// Number returns a member that is a finite number, also in a string; else nil.
func (f Fields) Number(key string) *float64 {
	if !f.Filled(key) {
		return nil
	}
	text := strings.TrimSpace(f.Value(key))
	if f[key][0] == '"' {
		text = plainNumber(text, IsTokenCount(key))
	}
	n, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
		return nil
	}
	return &n
}

// Whole returns a member that is a number, rounded to a whole one; else 0. Negative ones are 0, too.
func (f Fields) Whole(key string) int64 { return scaled(f.Number(key), 1) }

// Seconds returns a member that is a number of seconds as milliseconds.
func (f Fields) Seconds(key string) int64 { return scaled(f.Number(key), 1000) }

func scaled(n *float64, factor float64) int64 {
	if n == nil || *n <= 0 || *n*factor >= math.MaxInt64 {
		return 0
	}
	return int64(math.Round(*n * factor))
}

// Present reports whether a member exists and is not null.
func (f Fields) Present(key string) bool {
	raw, ok := f[key]
	return ok && string(raw) != "null"
}

// Keys returns the keys, sorted.
func (f Fields) Keys() []string { return slices.Sorted(maps.Keys(f)) }

// Without returns a copy that lacks the keys.
func (f Fields) Without(keys ...string) Fields {
	rest := make(Fields, len(f))
	maps.Copy(rest, f)
	for _, k := range keys {
		delete(rest, k)
	}
	return rest
}

// Only returns a copy that has just the keys.
func (f Fields) Only(keys ...string) Fields {
	few := Fields{}
	for _, key := range keys {
		if raw := f[key]; raw != nil {
			few[key] = raw
		}
	}
	return few
}

// With returns a copy with one more member, unless raw is nil.
func (f Fields) With(key string, raw json.RawMessage) Fields {
	if raw == nil {
		return f
	}
	more := f.Without()
	more[key] = raw
	return more
}

// FirstFields is the first object of a list.
func FirstFields(raw json.RawMessage) Fields {
	list := Elements(raw)
	if len(list) == 0 {
		return nil
	}
	f, _ := ParseFields(list[0])
	return f
}

// Value returns a member as text: a string unquoted, null or a missing member as "", and anything else as raw JSON.
func (f Fields) Value(key string) string {
	if s, ok := f.Text(key); ok {
		return s
	}
	if !f.Present(key) {
		return ""
	}
	return string(f[key])
}

// Compact returns JSON text without white space between its tokens; numbers keep their spelling.
func Compact(raw json.RawMessage) string {
	var b bytes.Buffer
	if err := json.Compact(&b, raw); err != nil {
		return string(raw)
	}
	return b.String()
}

// Merged returns an object with the members of its member key in place of that member.
func (f Fields) Merged(key string) Fields {
	all := f.Without(key)
	maps.Copy(all, f.EmbeddedObject(key))
	return all
}
