package console

import (
	"slices"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestTheNoteOfAChangedPromptNamesMasking(t *testing.T) {
	n := &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{}}, Recording: &pb.Recording{Changed: []string{"content"}}}
	e := new(console).newBuilder(&visit{zone: time.UTC}, limits{}).entry(n)
	if !slices.Contains(e.Notes, "masked or changed after the call") {
		t.Errorf("got %q", e.Notes)
	}
}
