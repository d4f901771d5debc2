package usage

import (
	"errors"
	"math"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/prices"
)

func TestCachedInputIsPricedOnceAndAFreeModelIsPriced(t *testing.T) {
	call := func(u *pb.TokenUsage) *pb.Node {
		return &pb.Node{NodeData: &pb.Node_Response{Response: &pb.ResponseNode{TokenUsage: u}}}
	}
	used := &pb.TokenUsage{PromptTokens: 1e6, CachedTokens: 6e5, CacheCreationTokens: 1e5, CompletionTokens: 2e5, ReasoningTokens: 1e5}
	for want, p := range map[float64]*pb.ModelPrice{
		3:   {Input: new(2.0), Output: new(8.0), CachedInput: new(0.5), CacheCreation: new(5.0)},
		3.6: {Input: new(2.0), Output: new(8.0)},
		0:   {Input: new(0.0), Output: new(0.0)},
	} {
		var sum tally
		p.Model = "m"
		pricer := NewPricer(&logpb.Prices{Prices: []*pb.ModelPrice{p}})
		for _, u := range []*pb.TokenUsage{used, {TotalTokens: 5}, {PromptTokens: math.MaxInt64}} {
			f := contribution{cell: cell{model: "m"}}
			f.setChatCall(call(u))
			sum.of(pricer.line(f.cell, 0)).add(&f.totals, 1)
		}
		if row := sum.row(prices.USD); row.Cost == nil || *row.Cost != want || row.UnpricedCalls != 2 {
			t.Errorf("got %v, want the cost %v and 2 unpriced calls", row, want)
		}
	}
}

func TestEveryDurationIsWithinTheStatedErrorOfItsBin(t *testing.T) {
	for ms := int64(0); ms <= maxAmount; ms += 1 + ms/200 {
		if got := (bin{index: binOf(ms)}).middle(); math.Abs(got-float64(ms)) > 0.016*float64(ms) || ms < 64 && got != float64(ms) {
			t.Fatalf("%d ms is reported as %v", ms, got)
		}
	}
}

func TestInvalidRequestsNameTheirField(t *testing.T) {
	usage := func(r *pb.UsageRequest) error { _, err := NewQuery(r); return err }
	list := func(r *pb.ListSessionSummariesRequest) error { _, err := NewSessionFilter(r); return err }
	now := timestamppb.New(time.Unix(1e9, 0))
	for i, c := range []struct {
		field string
		err   error
	}{
		{"group_by", usage(&pb.UsageRequest{GroupBy: []string{"day,month"}})},
		{"group_by", usage(&pb.UsageRequest{GroupBy: []string{"metadata."}})},
		{"group_by", usage(&pb.UsageRequest{GroupBy: []string{"model,agent,tool,template,session,day,metadata.a,metadata.b,metadata.c"}})},
		{"before", usage(&pb.UsageRequest{After: now, Before: now})},
		{"after", usage(&pb.UsageRequest{After: &timestamppb.Timestamp{Seconds: 1e11}})},
		{"time_zone", usage(&pb.UsageRequest{TimeZone: "Local"})},
		{"order_by", usage(&pb.UsageRequest{OrderBy: "price"})},
		{"limit", usage(&pb.UsageRequest{Limit: -1})},
		{"limit", list(&pb.ListSessionSummariesRequest{Limit: 1001})},
		{"active_before", list(&pb.ListSessionSummariesRequest{ActiveAfter: now, ActiveBefore: now})},
		{"session_key", list(&pb.ListSessionSummariesRequest{SessionKey: "a", Metadata: map[string]string{"session_key": "b"}})},
		{"group_by", usage(&pb.UsageRequest{GroupBy: []string{"tag,tags"}})},
		{"tags", usage(&pb.UsageRequest{Tags: make([]string, 17)})},
		{"tags", list(&pb.ListSessionSummariesRequest{Tags: make([]string, 17)})},
	} {
		if refusal, ok := errors.AsType[*graph.Error](c.err); !ok || refusal.Field != c.field {
			t.Errorf("case %d: got %v, want a refusal of %s", i, c.err, c.field)
		}
	}
}
