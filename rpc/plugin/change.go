package plugin

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

var (
	errFixed   = errors.New("cannot be changed")
	errUnknown = errors.New("is not a field of this record")
	errUTF8    = errors.New("must be valid UTF-8")
)

// A fieldError describes an invalid change without quoting its value.
type fieldError struct {
	field string
	err   error
}

func (e *fieldError) Error() string { return e.field + ": " + e.err.Error() }
func (e *fieldError) Unwrap() error { return e.err }

// change applies one field change to a message.
func (s shape) change(m protoreflect.Message, path string, c sdk.Change) error {
	end := strings.IndexAny(path, ".[")
	if end < 0 {
		end = len(path)
	}
	f, rest := s.field(path[:end]), path[end:]
	switch {
	case f == nil:
		return errUnknown
	case f.fixed && f.sub == nil:
		return errFixed
	case f.IsMap():
		return f.changeEntry(m, rest, c)
	case f.IsList():
		return f.changeElement(m, rest, c)
	case f.sub != nil:
		if len(rest) < 2 || rest[0] != '.' {
			return errFixed
		}
		if c.Removed && !m.Has(f.FieldDescriptor) {
			return nil
		}
		return f.sub.change(m.Mutable(f.FieldDescriptor).Message(), rest[1:], c)
	case rest != "":
		return errUnknown
	case c.Removed:
		m.Clear(f.FieldDescriptor)
	default:
		m.Set(f.FieldDescriptor, protoreflect.ValueOfString(c.Value))
	}
	return nil
}

func (s shape) field(name string) *fieldShape {
	for _, f := range s {
		if f.TextName() == name {
			return f
		}
	}
	return nil
}

// changeEntry changes an entry of a map. Everything after the dot is the key, including further dots.
func (f *fieldShape) changeEntry(m protoreflect.Message, rest string, c sdk.Change) error {
	if len(rest) < 2 || rest[0] != '.' {
		return errUnknown
	}
	if f.pinned != "" && rest[1:] == f.pinned {
		return errFixed
	}
	key := protoreflect.ValueOfString(rest[1:]).MapKey()
	if !c.Removed {
		m.Mutable(f.FieldDescriptor).Map().Set(key, protoreflect.ValueOfString(c.Value))
	} else if m.Has(f.FieldDescriptor) {
		m.Mutable(f.FieldDescriptor).Map().Clear(key)
	}
	return nil
}

// changeElement sets or appends a list element. A removed string becomes empty, so the others keep their indexes.
func (f *fieldShape) changeElement(m protoreflect.Message, rest string, c sdk.Change) error {
	number, below, ok := strings.Cut(strings.TrimPrefix(rest, "["), "]")
	i, err := strconv.Atoi(number)
	if !ok || err != nil || i < 0 {
		return errUnknown
	}
	list := m.Mutable(f.FieldDescriptor).List()
	namesSubfield := len(below) > 1 && below[0] == '.'
	switch {
	case f.sub != nil && i < list.Len() && namesSubfield:
		return f.sub.change(list.Get(i).Message(), below[1:], c)
	case f.sub != nil || below != "" || i > list.Len():
		return errUnknown
	case i == list.Len() && c.Removed:
	case i == list.Len():
		list.Append(protoreflect.ValueOfString(c.Value))
	case c.Removed:
		list.Set(i, protoreflect.ValueOfString(""))
	default:
		list.Set(i, protoreflect.ValueOfString(c.Value))
	}
	return nil
}

// replace decodes a replacement record in the plugin's form. Fixed fields must be unchanged.
func (s shape) replace(m protoreflect.Message, form sdk.Form, record string) error {
	was := s.show(nil, "", m)
	now := m.New().Interface()
	var err error
	switch form {
	case sdk.FormJSON:
		err = protojson.Unmarshal([]byte(record), now)
	case sdk.FormProtobuf:
		err = proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal([]byte(record), now)
	default:
		return errors.New("the record was replaced by a plugin that gets fields")
	}
	if err != nil {
		return fmt.Errorf("the record does not decode as %s", form) // the rest of the error repeats the record
	}
	if field := fixedDiffers(was, s.show(nil, "", now.ProtoReflect())); field != "" {
		return &fieldError{field, errFixed}
	}
	become(m, now.ProtoReflect())
	return nil
}

// fixedDiffers returns the name of a fixed field that differs between the two, or "".
func fixedDiffers(was, now []sdk.Field) string {
	values := make(map[string]string, len(was))
	for _, f := range was {
		if f.Fixed {
			values[f.Name] = f.Value
		}
	}
	for _, f := range now {
		if !f.Fixed {
			continue
		}
		if value, ok := values[f.Name]; !ok || value != f.Value {
			return f.Name
		}
		delete(values, f.Name)
	}
	for name := range values {
		return name
	}
	return ""
}

// become moves the contents of other into m. other must not be used afterwards.
func become(m, other protoreflect.Message) {
	proto.Reset(m.Interface())
	other.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		m.Set(f, v)
		return true
	})
}

// valid refuses text that a protobuf message cannot hold.
func valid(c sdk.Change) error {
	if !utf8.ValidString(c.Name) || !utf8.ValidString(c.Value) {
		return errUTF8
	}
	return nil
}
