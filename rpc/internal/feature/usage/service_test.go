package usage_test

import (
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

func TestUsageWarnsOfValuesThatItLeavesOut(t *testing.T) {
	t.Parallel()
	r := calltest.New(t, usage.Consumer(nil))
	for model, tokens := range map[string]float64{"large": 1e12, "absurd": 1e12 + 1} {
		r.Record(map[string]any{"model": model, "input": model, "output": "a", "usage": map[string]any{"prompt_tokens": tokens}})
	}
	service := &usage.Service{Graph: r.Engine}
	for model, warns := range map[*string]bool{nil: true, new("large"): false} {
		got := txntest.Must(service.Usage(t.Context(), &pb.UsageRequest{Model: model}))(t)
		if strings.Contains(got.String(), "implausible") != warns {
			t.Errorf("got %v, want a warning: %t", got, warns)
		}
	}
}
