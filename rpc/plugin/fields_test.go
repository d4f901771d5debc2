package plugin

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// filled sets every field of a message.
func filled(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch {
		case f.IsMap():
			m.Mutable(f).Map().Set(protoreflect.ValueOfString("key").MapKey(), protoreflect.ValueOfString("v"))
			if f.Name() == "metadata" {
				m.Mutable(f).Map().Set(protoreflect.ValueOfString("parent_id").MapKey(), protoreflect.ValueOfString("v"))
			}
		case f.IsList() && f.Message() != nil:
			filled(m.Mutable(f).List().AppendMutable().Message())
		case f.IsList():
			m.Mutable(f).List().Append(protoreflect.ValueOfString("v"))
		case f.Message() != nil:
			filled(m.Mutable(f).Message())
		default:
			m.Set(f, scalar(f.Kind()))
		}
	}
}

func scalar(k protoreflect.Kind) protoreflect.Value {
	switch k {
	case protoreflect.StringKind:
		return protoreflect.ValueOfString("v")
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(true)
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(1)
	case protoreflect.DoubleKind:
		return protoreflect.ValueOfFloat64(1)
	case protoreflect.Int32Kind:
		return protoreflect.ValueOfInt32(1)
	case protoreflect.Int64Kind:
		return protoreflect.ValueOfInt64(1)
	case protoreflect.Uint64Kind:
		return protoreflect.ValueOfUint64(1)
	}
	panic(k.String())
}

// TestEveryFieldIsShown holds the names that plugins know, and what they may change. A field that is added to the API turns up here:
// look at whether people write into it.
func TestEveryFieldIsShown(t *testing.T) {
	var text strings.Builder
	all := newShapes()
	for _, m := range []proto.Message{
		&pb.Session{}, &pb.PromptNode{}, &pb.ResponseNode{}, &pb.ToolInvocationNode{}, &pb.AgentNode{}, &pb.TemplateNode{}, &pb.Edge{}, &pb.QueryRequest{},
	} {
		r := m.ProtoReflect()
		filled(r)
		fmt.Fprintf(&text, "%s\n", r.Descriptor().Name())
		for _, f := range all.of(r).show(nil, "", r) {
			fixed := ""
			if f.Fixed {
				fixed = " fixed"
			}
			fmt.Fprintf(&text, "\t%s=%s%s\n", f.Name, f.Value, fixed)
		}
	}
	want, err := os.ReadFile("testdata/fields.txt")
	if err != nil || text.String() != string(want) {
		t.Errorf("testdata/fields.txt is not (%v)\n%s", err, text.String())
	}
}

func TestAllOfANodeButItsDataIsFixed(t *testing.T) {
	for _, f := range newShapes().of((&pb.Node{}).ProtoReflect()) {
		if !f.fixed && f.ContainingOneof() == nil {
			t.Errorf("%s may be changed: shapes.change must carry it over", f.name)
		}
	}
}

func TestChanges(t *testing.T) {
	set := func(name, value string) []sdk.Change { return []sdk.Change{{Name: name, Value: value}} }
	remove := func(name string) []sdk.Change { return []sdk.Change{{Name: name, Removed: true}} }
	s := newShapes()
	for _, c := range []struct {
		name    string
		changes []sdk.Change
		// want is a field afterwards, or what is wrong.
		want string
	}{
		{"text", set("content", "y"), "content=y"},
		{"entry with points", set("metadata.custom.a.b[0]", "1"), "metadata.custom.a.b[0]=1"},
		{"a list grows", set("metadata.tools_available[0]", "t"), "metadata.tools_available[0]=t"},
		{"two", append(set("content", "y"), set("metadata.model", "n")...), "metadata.model=n"},
		{"remove an entry that is not there", remove("metadata.custom.x"), "content=x"},
		{"id", set("id", "q"), "id: cannot be changed"},
		{"reference", set("session_id", "q"), "session_id: cannot be changed"},
		{"number", set("metadata.temperature", "1"), "metadata.temperature: cannot be changed"},
		{"time", remove("timestamp"), "timestamp: cannot be changed"},
		{"message", remove("metadata"), "metadata: cannot be changed"},
		{"unknown", set("contents", "y"), "contents: is not a field"},
		{"below a text", set("content.x", "y"), "content.x: is not a field"},
		{"a hole in a list", set("metadata.tools_available[7]", "t"), "is not a field"},
		{"negative index", set("metadata.tools_available[-1]", "t"), "is not a field"},
		{"no key", set("metadata.custom.", "t"), "is not a field"},
		{"bytes", set("content", "\xff"), "content: must be valid UTF-8"},
		{"what the graph refuses", remove("content"), "content: is required"},
		{"all or none", append(set("content", "y"), set("id", "q")...), "id: cannot be changed"},
		{"replaced in fields", []sdk.Change{{Value: "{}"}}, "gets fields"},
		{"bindings of nothing", set("variable_bindings.x", "y"), "is not a field"},
	} {
		r := prompt("x")
		err := s.change(sdk.BeforeCreateNode, r, "", c.changes)
		_, data := r.data()
		var got []string
		for _, f := range s.of(data.ProtoReflect()).show(nil, "", data.ProtoReflect()) {
			got = append(got, f.Name+"="+f.Value)
		}
		if err != nil {
			if !slices.Contains(got, "content=x") {
				t.Errorf("%s: a change that failed was made: %q", c.name, got)
			}
			got = []string{err.Error()}
		}
		if !strings.Contains(strings.Join(got, "\n"), c.want) {
			t.Errorf("%s: got %q, want %s", c.name, got, c.want)
		}
	}
}

func TestAWholeRecordIsReplaced(t *testing.T) {
	s := newShapes()
	for _, form := range []sdk.Form{sdk.FormJSON, sdk.FormProtobuf} {
		for want, change := range map[string]func(*pb.Node){
			"":                                   func(n *pb.Node) { n.GetPrompt().Content = "y" },
			"prompt.session_id: cannot":          func(n *pb.Node) { n.GetPrompt().SessionId = "" },
			"revision: cannot":                   func(n *pb.Node) { n.Revision = 7 },
			"prompt.metadata.max_tokens: cannot": func(n *pb.Node) { n.GetPrompt().Metadata.MaxTokens = proto.Int32(1) },
		} {
			r := prompt("x")
			c, err := s.call(sdk.BeforeCreateNode, "n1", &Caller{}, r, form)
			if err != nil {
				t.Fatal(err)
			}
			n, decode, encode := &pb.Node{}, proto.Unmarshal, proto.Marshal
			if form == sdk.FormJSON {
				decode, encode = protojson.Unmarshal, protojson.Marshal
			}
			if err := decode(c.Record, n); err != nil {
				t.Fatal(err)
			}
			change(n)
			record, err := encode(n)
			if err != nil {
				t.Fatal(err)
			}
			c.Replace(record)
			err = s.change(sdk.BeforeCreateNode, r, form, c.Changes())
			if want == "" && (err != nil || r.Message.(*pb.Node).GetPrompt().Content != "y") || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
				t.Errorf("%s: got %v, want %q", form, err, want)
			}
		}
		if err := s.change(sdk.BeforeCreateNode, prompt("x"), form, []sdk.Change{{Value: "{content"}}); err == nil || strings.Contains(err.Error(), "content") {
			t.Errorf("%s: got %v", form, err)
		}
	}
}

// FuzzChange: whatever a plugin names, what is fixed stays, and what was taken can be stored.
func FuzzChange(f *testing.F) {
	for _, path := range []string{
		"content", "metadata.custom.a.b", "variables[0].name", "capabilities[1]", "metadata.parent_id", "[", "metadata..", "filters.x", "variable_bindings.v", "",
	} {
		f.Add(path, "text", false)
		f.Add(path, "{}", true)
	}
	s := newShapes()
	f.Fuzz(func(t *testing.T, path, value string, removed bool) {
		for _, m := range []proto.Message{
			&pb.Session{}, &pb.PromptNode{}, &pb.ToolInvocationNode{}, &pb.AgentNode{}, &pb.TemplateNode{}, &pb.Edge{}, &pb.QueryRequest{},
		} {
			r := m.ProtoReflect()
			filled(r)
			was := s.of(r).show(nil, "", r)
			c := sdk.Change{Name: path, Value: value, Removed: removed}
			if valid(c) != nil || s.of(r).change(r, path, c) != nil {
				continue
			}
			if field := fixedDiffers(was, s.of(r).show(nil, "", r)); field != "" {
				t.Errorf("%s of %s changed with %q", field, r.Descriptor().Name(), path)
			}
			if _, err := proto.Marshal(m); err != nil {
				t.Errorf("%q makes what cannot be stored: %v", path, err)
			}
		}
	})
}
