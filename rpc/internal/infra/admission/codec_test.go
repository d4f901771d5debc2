package admission

import (
	"testing"

	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	protobuf "google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/samples"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func FuzzCodec(f *testing.F) {
	f.Add([]byte{0x0a, 0x01, 'x'})
	f.Add([]byte{0x0a, 0x02, 0xff, 0xfe})
	f.Add([]byte{0x0a, 0x7f})
	f.Add([]byte{0x0b, 0x0b, 0x0b})
	good, err := protobuf.Marshal(&pb.Node{Id: "a", NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{Content: "\u2028"}}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	for _, text := range samples.Texts(f, 400) {
		real, err := protobuf.Marshal(&pb.ImportRequest{Nodes: []*pb.Node{{Id: "a", NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{Content: string(text)}}}}})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(real)
	}
	ours := newCodec(&budget{limit: 1 << 30})
	if ours.Name() != proto.Name {
		f.Errorf("the codec is named %s", ours.Name())
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, m := range []protobuf.Message{&pb.Node{}, &pb.ImportRequest{}, &pb.QueryRequest{}, &pb.Edge{}} {
			if size := decodedSize(data, m.ProtoReflect().Descriptor(), maxDepth); size < messageOverhead || size > maxDecodedBytes+len(data)+1<<20 {
				t.Fatalf("%x into %T takes %d bytes", data, m, size)
			}
			want := protobuf.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, m.ProtoReflect().New().Interface())
			if err := ours.Unmarshal(mem.BufferSlice{mem.SliceBuffer(data)}, m); err != nil {
				t.Fatal(err)
			}
			if fault := decodeError(m); fault != error(errDecodedTooLarge) && (fault != nil) != (want != nil) {
				t.Fatalf("%x into %T: fault %v, protobuf says %v", data, m, fault, want)
			}
		}
	})
}
