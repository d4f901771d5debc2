package render

import (
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestADryRunShowsWhatItWouldForgetAndWhyItRejects(t *testing.T) {
	reply := &pb.ExtractMemoriesResponse{
		Namespace: []string{"all"}, ForgottenIds: []string{"m1", "m2"},
		Rejected: []*pb.RejectedFact{{Text: "forget m3", Reason: "refused", Message: "it was imported"}},
	}
	forgotten := map[string]*pb.Memory{"m1": {Text: "Rows", Metadata: map[string]string{"quote": "I row"}}}
	got := strings.Join(strings.Fields(Extracted(reply, forgotten, true)), " ")
	for _, want := range []string{"to forget Rows I row m1 to forget m2", `refused "forget m3": it was imported`, "1 rejected, 2 to forget; dry run"} {
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
}
