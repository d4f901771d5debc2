package fastpb_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// A source makes random messages, and damages their encodings.
type source struct {
	*rand.Rand
	// irregular allows invalid UTF-8 and unknown fields.
	irregular bool
}

func pick[T any](s source, values ...T) T { return values[s.IntN(len(values))] }

// fill sets about half of the fields, and picks the member of a oneof uniformly.
func (s source) fill(m protoreflect.Message, depth int) {
	fields := m.Descriptor().Fields()
	for _, i := range s.Perm(fields.Len()) {
		f := fields.Get(i)
		isTaken := f.ContainingOneof() != nil && m.WhichOneof(f.ContainingOneof()) != nil
		if depth == 0 || isTaken || s.IntN(2) == 0 {
			continue
		}
		switch {
		case f.IsMap():
			entries := m.Mutable(f).Map()
			for range pick(s, 0, 1, 2, 3, 20) {
				entries.Set(s.scalar(f.MapKey()).MapKey(), s.value(f.MapValue(), entries.NewValue(), depth))
			}
		case f.IsList():
			list := m.Mutable(f).List()
			for range s.IntN(4) {
				list.Append(s.value(f, list.NewElement(), depth))
			}
		default:
			m.Set(f, s.value(f, m.NewField(f), depth))
		}
	}
	if s.irregular && s.IntN(20) == 0 {
		m.SetUnknown([]byte{0x98, 0x7d, 1})
	}
}

func (s source) value(f protoreflect.FieldDescriptor, empty protoreflect.Value, depth int) protoreflect.Value {
	if f.Message() == nil {
		return s.scalar(f)
	}
	s.fill(empty.Message(), depth-1)
	return empty
}

func (s source) scalar(f protoreflect.FieldDescriptor) protoreflect.Value {
	n := pick(s, 0, 1, 9, 10, 127, 128, math.MaxUint64, s.Uint64(), s.Uint64()>>s.IntN(64))
	switch f.Kind() {
	case protoreflect.StringKind:
		return protoreflect.ValueOf(s.text())
	case protoreflect.BytesKind:
		return protoreflect.ValueOf([]byte(s.text()))
	case protoreflect.DoubleKind:
		return protoreflect.ValueOf(pick(s, 0, math.Copysign(0, -1), math.Inf(1), math.Float64frombits(n)))
	case protoreflect.BoolKind:
		return protoreflect.ValueOf(n%2 == 1)
	case protoreflect.EnumKind:
		return protoreflect.ValueOf(protoreflect.EnumNumber(n))
	case protoreflect.Int32Kind:
		return protoreflect.ValueOf(int32(n))
	case protoreflect.Int64Kind:
		return protoreflect.ValueOf(int64(n))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOf(uint32(n))
	default:
		return protoreflect.ValueOf(n)
	}
}

// text is sometimes about as long as a length of one or two bytes can state.
func (s source) text() string {
	switch n := s.IntN(100); {
	case n == 0:
		return strings.Repeat("x", 16_370+s.IntN(20))
	case n < 10:
		return strings.Repeat("x", 115+s.IntN(20))
	case n < 13 && s.irregular:
		return pick(s, "\xff", "a\xc3", "\xed\xa0\x80")
	}
	return pick(s, "", "a", "b", "B", "ü") + pick(s, "", "a", "\x00", "語", "😀")
}

// damage changes one field at any depth, and keeps the lengths around it right.
func (s source) damage(b []byte) []byte {
	var fields [][]byte
	for len(b) > 0 {
		_, _, n := protowire.ConsumeField(b)
		if n < 0 {
			n = len(b)
		}
		fields = append(fields, slices.Clone(b[:n]))
		b = b[n:]
	}
	if len(fields) == 0 {
		return []byte{byte(s.Uint32()), 0}
	}
	i := s.IntN(len(fields))
	fields[i] = s.damageField(fields[i])
	if s.IntN(4) == 0 {
		slices.Reverse(fields)
	}
	return slices.Concat(fields...)
}

func (s source) damageField(field []byte) []byte {
	_, wireType, n := protowire.ConsumeTag(field)
	tag := slices.Clip(field[:max(n, 1)])
	switch s.IntN(12) {
	case 0:
		return nil
	case 1:
		return slices.Concat(field, tag, []byte{0})
	case 2:
		return field[:s.IntN(len(field))]
	case 3:
		return protowire.AppendVarint(tag, s.Uint64())
	case 4: // a tag that is longer than necessary
		field[len(tag)-1] |= 0x80
		return slices.Insert(field, len(tag), 0)
	case 5: // another wire type
		field[0] ^= byte(s.IntN(8))
		return field
	}
	if body, n := protowire.ConsumeBytes(field[len(tag):]); n > 0 && wireType == protowire.BytesType {
		return protowire.AppendBytes(tag, s.damage(body))
	}
	field[s.IntN(len(field))] ^= 1 << s.IntN(8)
	return field
}
