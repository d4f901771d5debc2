package importer

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// fields are the members of a JSON object, each as raw JSON.
type fields map[string]json.RawMessage

var errNoObject = errors.New("not a JSON object")

// parseFields takes apart an object, which must be valid JSON.
func parseFields(raw json.RawMessage) (fields, error) {
	raw = bytes.TrimSpace(raw)
	if len(raw) == 0 || raw[0] != '{' {
		return nil, errNoObject
	}
	f := fields{}
	for key, value := range rawjson.Members(raw) {
		f[key] = value
	}
	return f, nil
}

// elements are those of a JSON array; nil for any other value.
func elements(raw json.RawMessage) []json.RawMessage {
	if len(raw) == 0 || raw[0] != '[' {
		return nil
	}
	return slices.AppendSeq([]json.RawMessage{}, rawjson.Elements(raw))
}

// jsonIn returns the object or array that a text holds.
func jsonIn(text string) (json.RawMessage, bool) {
	text = strings.TrimSpace(text)
	if text == "" || text[0] != '{' && text[0] != '[' {
		return nil, false
	}
	if raw := replaceNonFinite([]byte(text)); json.Valid(raw) {
		return raw, true
	}
	return nil, false
}

// fieldsIn returns the members of the object that a text holds, or nil.
func fieldsIn(text string) fields {
	raw, _ := jsonIn(text)
	f, _ := parseFields(raw)
	return f
}

// embedded returns the object or array that a string holds as JSON text, and any other value as it is.
func embedded(raw json.RawMessage) json.RawMessage {
	if len(raw) < 4 || raw[0] != '"' || !bytes.ContainsAny(raw[1:2], `{[ \`) {
		return raw
	}
	text, _ := rawjson.String(raw)
	if inner, ok := jsonIn(text); ok {
		return inner
	}
	return raw
}

func quote(text string) json.RawMessage {
	raw, _ := json.Marshal(text) // a string always encodes
	return raw
}

// encode returns the object as JSON, with its keys sorted and its values as they are.
func (f fields) encode() json.RawMessage {
	raw := []byte{'{'}
	for _, key := range f.keys() {
		raw = append(append(append(append(raw, quote(key)...), ':'), f[key]...), ',')
	}
	return append(bytes.TrimSuffix(raw, []byte{','}), '}')
}

// text returns a member that is a string.
func (f fields) text(key string) (string, bool) { return rawjson.String(f[key]) }

// firstValue returns the first of the members that is not empty, as [fields.value] does.
func (f fields) firstValue(keys ...string) string {
	for _, key := range keys {
		if f.filled(key) {
			return f.value(key)
		}
	}
	return ""
}

// filled reports whether a member is present and not an empty string, list or object.
func (f fields) filled(key string) bool {
	raw := f[key]
	return len(raw) > 0 && string(raw) != "null" && string(raw) != `""` && string(raw) != "[]" && string(raw) != "{}"
}

// embeddedObject returns a member that is an object, or an object as JSON text.
func (f fields) embeddedObject(key string) fields {
	o, _ := parseFields(embedded(f[key]))
	return o
}

// textOrRaw returns a member that is a string, or the raw JSON of any other value except null.
func (f fields) textOrRaw(key string) (string, bool) {
	if s, ok := f.text(key); ok || !f.present(key) {
		return s, ok
	}
	return string(f[key]), true
}

// firstText returns the first of the members that is a non-empty string.
func (f fields) firstText(keys ...string) string {
	for _, k := range keys {
		if s, ok := f.text(k); ok && s != "" {
			return s
		}
	}
	return ""
}

func (f fields) object(key string) fields {
	o, _ := parseFields(f[key])
	return o
}

// number returns a member that is a finite number, also in a string; else nil.
func (f fields) number(key string) *float64 {
	if !f.filled(key) {
		return nil
	}
	text := strings.TrimSpace(f.value(key))
	if f[key][0] == '"' {
		text = plainNumber(text, isTokenCount(key))
	}
	n, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
		return nil
	}
	return &n
}

// whole returns a member that is a number, rounded to a whole one; else 0. Negative ones are 0, too.
func (f fields) whole(key string) int64 { return scaled(f.number(key), 1) }

// seconds returns a member that is a number of seconds as milliseconds.
func (f fields) seconds(key string) int64 { return scaled(f.number(key), 1000) }

func scaled(n *float64, factor float64) int64 {
	if n == nil || *n <= 0 || *n*factor >= math.MaxInt64 {
		return 0
	}
	return int64(math.Round(*n * factor))
}

// present says that a member is there and not null.
func (f fields) present(key string) bool {
	raw, ok := f[key]
	return ok && string(raw) != "null"
}

// keys returns the keys, sorted.
func (f fields) keys() []string { return slices.Sorted(maps.Keys(f)) }

// without returns a copy that lacks the keys.
func (f fields) without(keys ...string) fields {
	rest := make(fields, len(f))
	maps.Copy(rest, f)
	for _, k := range keys {
		delete(rest, k)
	}
	return rest
}

// only returns a copy that has just the keys.
func (f fields) only(keys ...string) fields {
	few := fields{}
	for _, key := range keys {
		if raw := f[key]; raw != nil {
			few[key] = raw
		}
	}
	return few
}

// with returns a copy with one more member, unless raw is nil.
func (f fields) with(key string, raw json.RawMessage) fields {
	if raw == nil {
		return f
	}
	more := f.without()
	more[key] = raw
	return more
}

// firstFields is the first object of a list.
func firstFields(raw json.RawMessage) fields {
	list := elements(raw)
	if len(list) == 0 {
		return nil
	}
	f, _ := parseFields(list[0])
	return f
}

func listOf(values []json.RawMessage) json.RawMessage {
	list := []byte{'['}
	for _, v := range values {
		list = append(append(list, v...), ',')
	}
	return append(bytes.TrimSuffix(list, []byte{','}), ']')
}

// value is a member as text: a string as it reads, anything else verbatim, null and nothing as "".
func (f fields) value(key string) string {
	if s, ok := f.text(key); ok {
		return s
	}
	if !f.present(key) {
		return ""
	}
	return string(f[key])
}

// compact returns JSON text without white space between its tokens; numbers keep their spelling.
func compact(raw json.RawMessage) string {
	var b bytes.Buffer
	if err := json.Compact(&b, raw); err != nil {
		return string(raw)
	}
	return b.String()
}

// merged returns an object with the members of its member key in place of that member.
func (f fields) merged(key string) fields {
	all := f.without(key)
	maps.Copy(all, f.embeddedObject(key))
	return all
}

// textJSON is a text as JSON, with no character escaped that need not be.
func textJSON(text string) json.RawMessage {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(text); err != nil {
		panic(err) // texts always marshal
	}
	return bytes.TrimSpace(b.Bytes())
}
