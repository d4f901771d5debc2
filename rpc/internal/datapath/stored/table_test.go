package stored

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// textPaths returns the path of every string and bytes field below a message.
func textPaths(m protoreflect.MessageDescriptor, prefix string) (all []string) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		path, value := prefix+string(f.Name()), f
		if f.IsMap() {
			value = f.MapValue()
		}
		if value.Message() != nil {
			all = append(all, textPaths(value.Message(), path+".")...)
		}
		if f.IsMap() || f.Kind() == protoreflect.StringKind || f.Kind() == protoreflect.BytesKind {
			all = append(all, path)
		}
	}
	return all
}

func TestEveryNodeTypeHasARow(t *testing.T) {
	for number, name := range pb.NodeType_name {
		k := KindOf(pb.NodeType(number))
		if number != 0 && (k.Owner == 0 || k.Subjects == 0 || k.Screening == 0) {
			t.Errorf("%s needs a row in table.go with its owner, subjects and screening", name)
		}
		if number != 0 && graph.Hidden(k.Type) == (k.Screening == Direct) {
			t.Errorf("%s: plugins know exactly the types that are not hidden", name)
		}
	}
	if len(kinds) != len(pb.NodeType_name)-1 {
		t.Errorf("%d rows for %d node types", len(kinds), len(pb.NodeType_name)-1)
	}
}

func TestEveryStringAndBytesFieldHasAClass(t *testing.T) {
	exist := textPaths((&pb.Node{}).ProtoReflect().Descriptor(), "")
	classified := paths("id session_id written_by recording.{unstated,changed,attachments.field,attachments.chunk_ids}")
	for _, k := range kinds {
		own := slices.Concat(k.Text, k.Identifiers, k.Opaque)
		for i, path := range own {
			if !slices.Contains(exist, path) || slices.Contains(own[:i], path) {
				t.Errorf("%v: %s is no string or bytes field, or has two classes", k.Type, path)
			}
		}
		for _, searched := range k.Searched {
			if !slices.ContainsFunc(k.Text, func(path string) bool { return strings.HasPrefix(searched.Path, path) }) {
				t.Errorf("%v: %s is searched, but is no text", k.Type, searched.Path)
			}
		}
		classified = append(classified, own...)
	}
	for _, path := range exist {
		if !slices.Contains(classified, path) {
			t.Errorf("%s is in no row of table.go: say whether it is text, an identifier or opaque", path)
		}
	}
}

func TestValuesAreReadAndSetByPath(t *testing.T) {
	span := &pb.StoredSpan{Name: "a", Attributes: map[string]string{"k": "b"}, Warnings: []*pb.Warning{{Message: "c"}}, Labels: &pb.Labels{Tags: []string{"d"}}}
	for _, path := range KindOf(SpanType).Text {
		_ = EditValues(&pb.Node{Recording: &pb.Recording{Span: span}}, path, func(text *string) error {
			*text = strings.ToUpper(*text)
			return nil
		})
	}
	if got := span.Name + span.Attributes["K"] + span.Warnings[0].Message + span.Labels.Tags[0]; got != "ABCD" {
		t.Errorf("got %q", got)
	}
	n := &pb.Node{NodeData: &pb.Node_Response{Response: &pb.ResponseNode{Content: "hello"}}}
	if got := Value(n, "response.content") + Value(n, "prompt.content") + Value(n, "response.metadata.custom.error"); got != "hello" {
		t.Errorf("got %q", got)
	}
	n.GetResponse().Metadata = &pb.ResponseMetadata{Custom: map[string]string{"error": "timeout"}}
	if got := Value(n, "response.metadata.custom.error") + Value(n, "response.metadata.custom.other"); got != "timeout" {
		t.Errorf("got %q", got)
	}
}

func TestALongTextIsWholeOnlyWithAllItsChunks(t *testing.T) {
	text := "x" + strings.Repeat("é", graph.MaxContentBytes+10)
	n := &pb.Node{SessionId: "s", NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{Content: text}}}
	chunks, ids := map[string]*pb.Node{}, 0
	for _, c := range Attach(n, "", func() string { ids++; return strconv.Itoa(ids) }) {
		chunks[c.Id] = c
	}
	read := Source(func(id string) (*pb.Node, error) { return chunks[id], nil })
	if got, err := read.Text(n, "content"); got != text || err != nil || len(chunks) != 3 {
		t.Errorf("read %d of %d bytes from %d chunks: %v", len(got), len(text), len(chunks), err)
	}
	for name, damage := range map[string]func(){
		"of another session": func() { chunks["2"] = &pb.Node{Type: ChunkType, SessionId: "other", Recording: &pb.Recording{}} },
		"missing":            func() { delete(chunks, "2") },
	} {
		damage()
		if got, _ := read.Text(n, "content"); !strings.Contains(got, "[truncated") || !utf8.ValidString(got) {
			t.Errorf("with a chunk %s, the text is not the marked prefix", name)
		}
	}
}
