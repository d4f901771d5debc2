package usage_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

func TestLevel2TakesAListedPriceTableBackButNoSetting(t *testing.T) {
	t.Parallel()
	service := &usage.Service{Graph: txntest.NewAtLevel(t, 2, usage.Consumer(nil))}
	table := txntest.Must(service.ListPrices(t.Context(), &pb.ListPricesRequest{}))(t)
	table.Prices = append(table.Prices, &pb.ModelPrice{Model: "M1", Input: new(2.0), Output: new(8.0), CachedInput: new(0.5)})
	req := &pb.UpdatePricesRequest{}
	if err := protojson.Unmarshal(txntest.Must(protojson.MarshalOptions{EmitUnpopulated: true}.Marshal(table))(t), req); err != nil {
		t.Fatal(err)
	}
	got := txntest.Must(service.UpdatePrices(t.Context(), req))(t)
	if len(got.Prices) != 1 || got.Currency != "" || got.DefaultsApply {
		t.Errorf("got %v", got)
	}
	_, err := service.UpdatePrices(t.Context(), &pb.UpdatePricesRequest{Defaults: "on"})
	graphtest.WantReason(t, err, graph.Precondition, "FEATURE_LEVEL", "level 3")
}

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
