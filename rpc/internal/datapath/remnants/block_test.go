package remnants

import (
	"bytes"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestABlockHasTheCanonicalEncoding(t *testing.T) {
	prompt := &pb.Node_Prompt{Prompt: &pb.PromptNode{Metadata: &pb.PromptMetadata{Model: "m"}}}
	records := &pb.ExportResponse{
		Nodes: []*pb.Node{{Id: "a", NodeData: prompt}, {}},
		Edges: []*pb.Edge{{Id: "e", FromNodeId: "a", Properties: map[string]string{"z": "1", "a": "2", "m": ""}}, {}},
	}
	if got, want := encodeRecords(records), graph.Encode(records); !bytes.Equal(got, want) {
		t.Errorf("got %x, want %x", got, want)
	}
}
