package gateway

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// maxFieldRunes bounds how much of an unknown name an error repeats.
const maxFieldRunes = 200

func invalidField(path, format string, args ...any) error {
	return graph.Invalidf(fmt.Sprintf("%.*s", maxFieldRunes, strings.ToValidUTF8(path, "?")), format, args...)
}

// explainJSON returns the refusal of a body that protojson could not decode into m, which is at path in the request.
// protojson reports a line and a column, so this function decodes the fields one by one to name the wrong one.
func explainJSON(data []byte, m protoreflect.Message, path string, cause error) error {
	if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(data, new(json.RawMessage))); ok {
		return invalidBody("JSON", fmt.Errorf("%w, at byte %d", syntax, syntax.Offset))
	}
	if data[0] != '{' {
		return &graph.Error{Kind: graph.Invalid, Message: "the request body must be a JSON object; " + knownFields(m.Descriptor())}
	}
	if err := findBadField(data, m, path); err != nil {
		return err
	}
	return invalidBody("for this call", cause)
}

// findBadField returns the refusal of the first member of a JSON object that does not fit the type of m, or nil.
func findBadField(object []byte, m protoreflect.Message, path string) error {
	in := json.NewDecoder(bytes.NewReader(object))
	_, _ = in.Token() // the JSON is valid, so no read fails
	seen := map[protoreflect.Descriptor]protoreflect.FieldDescriptor{}
	for in.More() {
		key, _ := in.Token()
		var value json.RawMessage
		_ = in.Decode(&value)
		f := fieldByName(m.Descriptor(), key.(string))
		if f == nil {
			return invalidField(joinPath(path, key.(string)), "is not a known field; %s", knownFields(m.Descriptor()))
		}
		at := joinPath(path, string(f.Name()))
		var slot protoreflect.Descriptor = f
		if oneof := f.ContainingOneof(); oneof != nil && string(value) != "null" {
			slot = oneof
		}
		if other := seen[slot]; other == f {
			return invalidField(at, "was given twice")
		} else if other != nil {
			return invalidField(at, "cannot be combined with %s", other.Name())
		}
		seen[slot] = f
		if problem := decodeField(m, f, value); problem != nil {
			return explainValue(value, m, f, at)
		}
	}
	return nil
}

func decodeField(m protoreflect.Message, f protoreflect.FieldDescriptor, value []byte) error {
	return protojson.Unmarshal(fmt.Appendf(nil, `{%q:%s}`, f.Name(), value), m.New().Interface())
}

// explainValue returns the refusal of a value that does not decode into a field of m.
func explainValue(value []byte, m protoreflect.Message, f protoreflect.FieldDescriptor, path string) error {
	if f.IsMap() {
		return invalidField(path, "must be an object with unique keys, each value %s", describeValue(f.MapValue()))
	}
	empty := m.NewField(f)
	if f.IsList() {
		var elements []json.RawMessage
		if json.Unmarshal(value, &elements) != nil {
			return invalidField(path, "must be an array, each element %s", describeValue(f))
		}
		empty = empty.List().NewElement()
		for i, element := range elements {
			if decodeField(m, f, fmt.Appendf(nil, "[%s]", element)) != nil {
				value, path = element, fmt.Sprintf("%s[%d]", path, i)
				break
			}
		}
	}
	if d := f.Message(); d != nil && !isWellKnown(d) && value[0] == '{' {
		if err := findBadField(value, empty.Message(), path); err != nil {
			return err
		}
	}
	return invalidField(path, "must be %s", describeValue(f))
}

func joinPath(path, name string) string { return strings.TrimPrefix(path+"."+name, ".") }

func isWellKnown(d protoreflect.MessageDescriptor) bool {
	return d.ParentFile().Package() == "google.protobuf"
}

func knownFields(d protoreflect.MessageDescriptor) string {
	names := make([]string, d.Fields().Len())
	for i := range names {
		names[i] = string(d.Fields().Get(i).Name())
	}
	if len(names) == 0 {
		return "this call takes no fields"
	}
	return "the fields are " + strings.Join(names, ", ")
}

// describeValue says what a field, or one element of it, accepts.
func describeValue(f protoreflect.FieldDescriptor) string {
	switch f.Kind() {
	case protoreflect.BoolKind:
		return "true or false"
	case protoreflect.StringKind:
		return "a string of valid Unicode"
	case protoreflect.BytesKind:
		return "a base64 string"
	case protoreflect.FloatKind, protoreflect.DoubleKind:
		return "a number"
	case protoreflect.EnumKind:
		names := make([]string, f.Enum().Values().Len())
		for i := range names {
			names[i] = string(f.Enum().Values().Get(i).Name())
		}
		return "one of " + strings.Join(names, ", ")
	case protoreflect.MessageKind:
		return describeMessage(f.Message())
	default:
		return "an integer in the range of " + f.Kind().String()
	}
}

func describeMessage(d protoreflect.MessageDescriptor) string {
	const freeForm = " with unique keys, valid Unicode and finite numbers"
	switch d.FullName() {
	case "google.protobuf.Timestamp":
		return "an RFC 3339 time such as 2026-01-31T12:00:00Z"
	case "google.protobuf.Duration":
		return "a duration such as 1.5s"
	case "google.protobuf.Value":
		return "JSON" + freeForm
	case "google.protobuf.ListValue":
		return "an array" + freeForm
	case "google.protobuf.Struct":
		return "an object" + freeForm
	default:
		return "an object"
	}
}
