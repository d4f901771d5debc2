package plugin

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// A shape lists the paths of a message's fields and which of them are fixed. It is derived once from the message
// descriptor, so plugins automatically see fields that are added to the API.
type shape []*fieldShape

type fieldShape struct {
	protoreflect.FieldDescriptor
	// name is the field's path from the record or, within a list, from the list element.
	name  string
	fixed bool
	// sub is the shape of a message, nil for other fields and for times.
	sub shape
	// pinned is the key of a map's only fixed entry, or empty.
	pinned string
}

// shapes holds the shapes of all record types.
type shapes map[protoreflect.FullName]shape

func newShapes() shapes {
	all := shapes{}
	for _, m := range []proto.Message{
		&pb.Session{}, &pb.Node{}, &pb.PromptNode{}, &pb.ResponseNode{}, &pb.ToolInvocationNode{}, &pb.AgentNode{}, &pb.TemplateNode{},
		&pb.Edge{}, &pb.QueryRequest{},
	} {
		d := m.ProtoReflect().Descriptor()
		all[d.FullName()] = newShape(d, "")
	}
	return all
}

func newShape(d protoreflect.MessageDescriptor, prefix string) shape {
	s := make(shape, 0, d.Fields().Len())
	for i := range d.Fields().Len() {
		f := &fieldShape{FieldDescriptor: d.Fields().Get(i)}
		f.name = prefix + f.TextName()
		f.fixed = fixed(f.FieldDescriptor)
		if m := f.Message(); m != nil && !f.IsMap() && m.FullName() != (*timestamppb.Timestamp)(nil).ProtoReflect().Descriptor().FullName() {
			below := f.name + "."
			if f.IsList() {
				below = ""
			}
			f.sub = newShape(m, below)
		}
		if f.IsMap() && d.FullName() == (*pb.TemplateNode)(nil).ProtoReflect().Descriptor().FullName() {
			f.pinned = graph.ParentKey
		}
		s = append(s, f)
	}
	return s
}

// fixed reports whether a field is read-only for plugins: all but texts, and the texts that identify records or the
// credential that wrote them.
func fixed(f protoreflect.FieldDescriptor) bool {
	kind := f.Kind()
	if f.IsMap() {
		kind = f.MapValue().Kind()
	}
	name := f.TextName()
	if f.Parent().Name() == "QueryRequest" && (name == "session_key" || name == "user") {
		return true
	}
	isID := name == "id" || name == "written_by" || strings.HasSuffix(name, "_id")
	return kind != protoreflect.StringKind || isID || name == "page_token"
}

// show appends the fields of a message that are not empty.
func (s shape) show(fields []sdk.Field, prefix string, m protoreflect.Message) []sdk.Field {
	for _, f := range s {
		if !m.Has(f.FieldDescriptor) {
			continue
		}
		v := m.Get(f.FieldDescriptor)
		switch {
		case f.IsMap():
			fields = f.showMap(fields, prefix, v.Map())
		case f.IsList():
			for i := range v.List().Len() {
				name := element(prefix+f.name, i)
				if f.sub != nil {
					fields = f.sub.show(fields, name+".", v.List().Get(i).Message())
				} else {
					fields = append(fields, sdk.Field{Name: name, Value: f.text(v.List().Get(i)), Fixed: f.fixed})
				}
			}
		case f.sub != nil:
			fields = f.sub.show(fields, prefix, v.Message())
		default:
			fields = append(fields, sdk.Field{Name: prefix + f.name, Value: f.text(v), Fixed: f.fixed})
		}
	}
	return fields
}

func element(list string, i int) string { return list + "[" + strconv.Itoa(i) + "]" }

func (f *fieldShape) showMap(fields []sdk.Field, prefix string, m protoreflect.Map) []sdk.Field {
	start := len(fields)
	m.Range(func(k protoreflect.MapKey, v protoreflect.Value) bool {
		key := k.String()
		fields = append(fields, sdk.Field{Name: prefix + f.name + "." + key, Value: v.String(), Fixed: f.fixed || f.pinned != "" && key == f.pinned})
		return true
	})
	slices.SortFunc(fields[start:], func(a, b sdk.Field) int { return strings.Compare(a.Name, b.Name) })
	return fields
}

func (f *fieldShape) text(v protoreflect.Value) string {
	switch f.Kind() {
	case protoreflect.StringKind:
		return v.String()
	case protoreflect.DoubleKind:
		return strconv.FormatFloat(v.Float(), 'g', -1, 64)
	case protoreflect.EnumKind:
		if known := f.Enum().Values().ByNumber(v.Enum()); known != nil {
			return string(known.Name())
		}
		return strconv.Itoa(int(v.Enum()))
	case protoreflect.MessageKind:
		t := v.Message()
		d := t.Descriptor().Fields()
		return time.Unix(t.Get(d.ByName("seconds")).Int(), t.Get(d.ByName("nanos")).Int()).UTC().Format(time.RFC3339Nano)
	default:
		return v.String()
	}
}
