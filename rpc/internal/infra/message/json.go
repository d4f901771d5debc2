package message

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// object is a decoded JSON object. Its accessors take alternative keys and return the first member of the right type.
type object map[string]any

func asObject(v any) (object, bool) {
	raw, _ := v.(json.RawMessage)
	if len(raw) == 0 || raw[0] != '{' {
		o, ok := v.(map[string]any)
		return o, ok
	}
	o := object{}
	for key, value := range rawjson.Members(raw) {
		o[key] = rawjson.Value(value)
	}
	return o, true
}

func asList(v any) ([]any, bool) {
	raw, _ := v.(json.RawMessage)
	if len(raw) == 0 || raw[0] != '[' {
		list, ok := v.([]any)
		return list, ok
	}
	var list []any
	for value := range rawjson.Elements(raw) {
		list = append(list, rawjson.Value(value))
	}
	return list, true
}

// objects returns the objects in a member that is a list.
func (o object) objects(key string) (all []object) {
	list, _ := asList(o[key])
	for _, v := range list {
		if inner, ok := asObject(v); ok {
			all = append(all, inner)
		}
	}
	return all
}

func (o object) value(keys ...string) any {
	for _, key := range keys {
		if v := o[key]; v != nil {
			return v
		}
	}
	return nil
}

func (o object) text(keys ...string) string {
	for _, key := range keys {
		if s, _ := o[key].(string); s != "" {
			return s
		}
	}
	return ""
}

func (o object) object(keys ...string) object {
	for _, key := range keys {
		if inner, ok := asObject(o[key]); ok {
			return inner
		}
	}
	return nil
}

func (o object) names() []string { return slices.Sorted(maps.Keys(o)) }

func (o object) isTrue(keys ...string) bool { return o.value(keys...) == true }

// JSONText returns a string or undecoded JSON as it is, nil as "", and any other value as compact JSON with sorted keys.
func JSONText(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case string:
		return v
	case json.RawMessage:
		return string(v)
	}
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil { // NaN or an infinity
		return fmt.Sprint(v)
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// An Error says where in a value the parser stopped, and why.
type Error struct {
	// Path is relative to the parsed value, such as `[3].content`. It is empty for the value itself.
	Path    string
	Problem string
}

func (e *Error) Error() string { return strings.TrimPrefix(e.Path+": "+e.Problem, ": ") }

func errorf(path, format string, args ...any) *Error {
	return &Error{Path: path, Problem: fmt.Sprintf(format, args...)}
}

// under prefixes the path of a non-nil error.
func (e *Error) under(format string, args ...any) *Error {
	if e != nil {
		e.Path = fmt.Sprintf(format, args...) + e.Path
	}
	return e
}

// orNil converts to error without making a nil *Error a non-nil interface.
func (e *Error) orNil() error {
	if e == nil {
		return nil
	}
	return e
}
