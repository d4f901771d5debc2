package render

import (
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestAUsageTableShowsTheCostOfAStepThatIsNoCall(t *testing.T) {
	advisor := &pb.UsageRow{Group: map[string]string{"model": "advisor"}, PromptTokens: 900, TotalTokens: 900, Cost: new(0.25)}
	table := UsageTable([]string{"model"}, &pb.UsageResponse{Rows: []*pb.UsageRow{advisor}, Total: advisor})
	if !strings.Contains(table, "0.2500") || !strings.Contains(table, "900") {
		t.Errorf("got %s, want the tokens and the cost", table)
	}
}
