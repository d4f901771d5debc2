package subject

import (
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A node without digests is sent undecoded, so HasDigests must know every field that RemoveDigests removes.
func TestHasDigestsAgreesWithRemoveDigests(t *testing.T) {
	fields := (&pb.Recording{}).ProtoReflect().Descriptor().Fields()
	removed := 0
	for i := range fields.Len() {
		field := fields.Get(i)
		n := &pb.Node{Id: "a", Recording: &pb.Recording{Memory: &pb.Memory{}}}
		fill(n.Recording.ProtoReflect(), field)
		sent := proto.CloneOf(n)
		RemoveDigests(sent)
		want := !proto.Equal(sent, n)
		if got := HasDigests(graph.Encode(n)); got != want {
			t.Errorf("%s: HasDigests is %v, want %v", field.Name(), got, want)
		}
		if want {
			removed++
		}
	}
	if removed == 0 {
		t.Error("RemoveDigests removed no field")
	}
}

// fill makes a field present in the encoding, unless it is a map or a number.
func fill(m protoreflect.Message, field protoreflect.FieldDescriptor) {
	switch {
	case field.IsMap():
	case field.IsList():
		list := m.Mutable(field).List()
		list.Append(list.NewElement())
	case field.Message() != nil:
		m.Mutable(field)
	case field.Kind() == protoreflect.BytesKind:
		m.Set(field, protoreflect.ValueOfBytes([]byte("x")))
	case field.Kind() == protoreflect.StringKind:
		m.Set(field, protoreflect.ValueOfString("x"))
	}
}
