package malformed

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// A defect changes one field of a request.
type defect struct {
	name  string
	apply func(request protoreflect.Message)
}

// A place finds a message within a request, and creates it if it is missing.
type place func(request protoreflect.Message) protoreflect.Message

// notUTF8 stands for invalid UTF-8 until a request is encoded.
const notUTF8 = "not-utf-8"

func encode(request proto.Message) []byte {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(request)
	if err != nil {
		panic(err) // all texts are UTF-8
	}
	return bytes.ReplaceAll(b, []byte(notUTF8), []byte("not\xffutf\xfe8"))
}

// fieldsOf returns the fields of a valid request at any depth, including those that it leaves out.
func fieldsOf(request proto.Message) []field {
	return fieldsAt(request.ProtoReflect(), "", func(m protoreflect.Message) protoreflect.Message { return m }, nil)
}

// A field is a field of the message at a place.
type field struct {
	protoreflect.FieldDescriptor
	path string
	at   place
}

// fieldsAt lists the fields of msg. A missing message is entered unless it has the type of one of its parents.
func fieldsAt(msg protoreflect.Message, path string, at place, parents []protoreflect.FullName) (all []field) {
	d := msg.Descriptor()
	parents = append(slices.Clip(parents), d.FullName())
	for i := range d.Fields().Len() {
		fd := d.Fields().Get(i)
		name := path + string(fd.Name())
		all = append(all, field{FieldDescriptor: fd, path: name, at: at})
		if fd.Message() == nil {
			continue
		}
		recursive := slices.Contains(parents, fd.Message().FullName())
		otherArm := fd.ContainingOneof() != nil && msg.WhichOneof(fd.ContainingOneof()) != nil
		if !msg.Has(fd) && (recursive || otherArm) {
			continue
		}
		inner := children(msg, fd)
		for _, suffix := range slices.Sorted(maps.Keys(inner)) {
			below := func(m protoreflect.Message) protoreflect.Message { return inner[suffix](at(m)) }
			all = append(all, fieldsAt(inner[suffix](proto.Clone(msg.Interface()).ProtoReflect()), name+suffix+".", below, parents)...)
		}
	}
	return all
}

// children returns the places of the messages in a field, by index or key.
func children(msg protoreflect.Message, fd protoreflect.FieldDescriptor) map[string]place {
	all := map[string]place{}
	switch {
	case fd.IsMap() && fd.MapValue().Message() != nil:
		for key := range msg.Get(fd).Map().Range {
			all["["+key.String()+"]"] = func(m protoreflect.Message) protoreflect.Message { return m.Mutable(fd).Map().Mutable(key).Message() }
		}
	case fd.IsList():
		for i := range max(1, msg.Get(fd).List().Len()) {
			all[fmt.Sprintf("[%d]", i)] = func(m protoreflect.Message) protoreflect.Message {
				list := m.Mutable(fd).List()
				if i >= list.Len() {
					return list.AppendMutable().Message()
				}
				return list.Get(i).Message()
			}
		}
	case !fd.IsMap():
		all[""] = func(m protoreflect.Message) protoreflect.Message { return m.Mutable(fd).Message() }
	}
	return all
}

// defects returns each way to spoil a field, with the scalars that values returns.
func (f field) defects(values func(protoreflect.FieldDescriptor) []protoreflect.Value) (all []defect) {
	fd := f.FieldDescriptor
	add := func(what string, change func(protoreflect.Message)) {
		all = append(all, defect{name: f.path + " " + what, apply: func(m protoreflect.Message) { change(f.at(m)) }})
	}
	each := func(of protoreflect.FieldDescriptor, what string, set func(protoreflect.Message, protoreflect.Value)) {
		if of.Message() != nil {
			return
		}
		for _, v := range values(of) {
			add(what+" "+brief(v), func(m protoreflect.Message) { set(m, v) })
		}
	}
	add("missing", func(m protoreflect.Message) { m.Clear(fd) })
	switch {
	case fd.IsMap():
		addKey := func(m protoreflect.Message, key protoreflect.Value) {
			entries := m.Mutable(fd).Map()
			entries.Set(key.MapKey(), entries.NewValue())
		}
		each(fd.MapKey(), "with key", addKey)
		if fd.MapKey().Kind() != protoreflect.StringKind {
			break
		}
		each(fd.MapValue(), "with value", func(m protoreflect.Message, v protoreflect.Value) {
			m.Mutable(fd).Map().Set(protoreflect.ValueOf("key").MapKey(), v)
		})
		add("with 65 entries", func(m protoreflect.Message) {
			for i := range 65 {
				addKey(m, protoreflect.ValueOf(fmt.Sprint("key", i)))
			}
		})
	case fd.IsList():
		each(fd, "with", func(m protoreflect.Message, v protoreflect.Value) { m.Mutable(fd).List().Append(v) })
		for _, n := range []int{1, 10_001} {
			add(fmt.Sprint("with ", n, " empty elements"), func(m protoreflect.Message) {
				list := m.Mutable(fd).List()
				for range n {
					list.Append(list.NewElement())
				}
			})
		}
	default:
		add("empty", func(m protoreflect.Message) { m.Set(fd, m.NewField(fd)) })
		each(fd, "=", func(m protoreflect.Message, v protoreflect.Value) { m.Set(fd, v) })
	}
	return all
}

func brief(v protoreflect.Value) string {
	if text, ok := v.Interface().(string); ok {
		return fmt.Sprintf("%.20q (%d bytes)", text, len(text))
	}
	return fmt.Sprintf("%.20q", v.String())
}

var extremeTexts = valuesOf("", " ", "a\x00b", "a\nb", "\u202eabc\u2066", "\ufeffabc", "\x1b[31mabc", "../../x", "\uffff", notUTF8,
	strings.Repeat("i", 129), strings.Repeat("long", 500_000))

// extremes returns the values at the limits of a scalar field's type.
func extremes(f protoreflect.FieldDescriptor) []protoreflect.Value {
	if f.FullName() == "google.protobuf.Timestamp.seconds" { // the limits of RFC 3339 and of Unix nanoseconds
		return valuesOf[int64](-1, 253402300799, 253402300800, -62135596800, -62135596801, 9223372036, 9223372037, -9223372036, -9223372037,
			math.MaxInt64, math.MinInt64)
	}
	switch f.Kind() {
	case protoreflect.StringKind:
		return extremeTexts
	case protoreflect.BytesKind:
		return valuesOf([]byte{0xff, 0}, make([]byte, 8), make([]byte, 16), make([]byte, 32))
	case protoreflect.BoolKind:
		return valuesOf(true, false)
	case protoreflect.EnumKind:
		return valuesOf[protoreflect.EnumNumber](-1, 99, math.MaxInt32)
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Sfixed32Kind:
		return valuesOf[int32](-1, 1, 999_999_999, math.MinInt32, math.MaxInt32)
	case protoreflect.Int64Kind, protoreflect.Sint64Kind, protoreflect.Sfixed64Kind:
		return valuesOf[int64](-1, math.MinInt64, math.MaxInt64)
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return valuesOf[uint32](1, 1<<31, math.MaxUint32)
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return valuesOf[uint64](1, 1<<63, math.MaxUint64)
	case protoreflect.FloatKind:
		return valuesOf(-1, float32(math.NaN()), float32(math.Inf(1)), math.MaxFloat32)
	default:
		return valuesOf(0, .7, -1, 100.1, math.NaN(), math.Inf(1), math.Inf(-1), math.Copysign(0, -1), math.MaxFloat64, 5e-324)
	}
}

func valuesOf[V any](all ...V) (values []protoreflect.Value) {
	for _, v := range all {
		values = append(values, protoreflect.ValueOf(v))
	}
	return values
}

// bend returns a valid request with up to three random defects.
func (m *maker) bend(method method, f fixture) []byte {
	request := f.request(method, pick(m, method.examples()))
	fields := fieldsOf(request)
	random := func(fd protoreflect.FieldDescriptor) []protoreflect.Value {
		return []protoreflect.Value{m.scalar(fd), m.scalar(fd), m.scalar(fd)}
	}
	for range min(m.IntN(4), len(fields)) {
		pick(m, pick(m, fields).defects(random)).apply(request.ProtoReflect())
	}
	return encode(request)
}
