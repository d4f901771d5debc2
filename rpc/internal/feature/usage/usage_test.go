package usage

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestAPriceCoversReleasesAndProvidersButNoOtherModel(t *testing.T) {
	table := priceTable{}
	for _, name := range []string{"gpt-4", "gpt-4o", "gpt-4o-2024-05-13", "azure/gpt-4o", "claude-3-5-sonnet", "gemini-1.5-pro", "command-r"} {
		table[name] = &pb.ModelPrice{Model: name}
	}
	for model, want := range map[string]string{
		"gpt-4o": "gpt-4o", "GPT-4o-2024-08-06": "gpt-4o", "gpt-4o-2024-05-13": "gpt-4o-2024-05-13", "openai/gpt-4o-2024-05-13": "gpt-4o-2024-05-13",
		"azure/gpt-4o-2024-08-06": "azure/gpt-4o", "openrouter/openai/gpt-4o": "gpt-4o", "gpt-4-0613": "gpt-4", "command-r-08-2024": "command-r",
		"claude-3-5-sonnet-20241022": "claude-3-5-sonnet", "claude-3-5-sonnet@20240620": "claude-3-5-sonnet", "claude-3-5-sonnet-latest": "claude-3-5-sonnet",
		"models/gemini-1.5-pro-002": "gemini-1.5-pro", "gpt-4o-mini": "", "gpt-4o-mini-2024-07-18": "", "gpt-4-32k": "", "gpt-4-1": "", "gpt-4-8192": "", "": "",
	} {
		if got := table.find(model).GetModel(); got != want {
			t.Errorf("%q is priced as %q, want %q", model, got, want)
		}
	}
}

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
		prices := NewPricer(&logpb.Prices{Prices: []*pb.ModelPrice{p}})
		for _, u := range []*pb.TokenUsage{used, {TotalTokens: 5}, {PromptTokens: math.MaxInt64}} {
			f := fact{cell: cell{model: "m"}}
			f.setChatCall(call(u))
			sum.of(prices.line(f.cell, 0)).add(&f.totals, 1)
		}
		if row := sum.row(usd); row.Cost == nil || *row.Cost != want || row.UnpricedCalls != 2 {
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
	prices := func(p ...*pb.ModelPrice) error { _, err := PriceUpdate(&pb.UpdatePricesRequest{Prices: p}); return err }
	now, one := timestamppb.New(time.Unix(1e9, 0)), new(1.0)
	settings := func(r *pb.UpdatePricesRequest) error { _, err := PriceUpdate(r); return err }
	tiers := func(tiers ...*pb.PriceTier) error { return prices(&pb.ModelPrice{Model: "m", Tiers: tiers}) }
	flex := &pb.PriceTier{ServiceTier: "flex", Input: one, Output: one}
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
		{"defaults", settings(&pb.UpdatePricesRequest{Defaults: "yes"})},
		{"currency", settings(&pb.UpdatePricesRequest{Currency: "€"})},
		{"prices[0].input", tiers()},
		{"prices[0].tiers", tiers(make([]*pb.PriceTier, 33)...)},
		{"prices[0].tiers[0]", tiers(&pb.PriceTier{ServiceTier: "Default", Input: one, Output: one})},
		{"prices[0].tiers[1]", tiers(flex, flex)},
		{"prices[0].tiers[0].from_date", tiers(&pb.PriceTier{FromDate: "1/3/2026"})},
		{"prices[0].tiers[0].above_input_tokens", tiers(&pb.PriceTier{AboveInputTokens: 5})},
		{"prices[0].tiers[0].output", tiers(&pb.PriceTier{ServiceTier: "flex", Input: one})},
		{"prices", prices()},
		{"prices[0].model", prices(&pb.ModelPrice{Model: strings.Repeat("m", 257), Input: one, Output: one})},
		{"prices[0].output", prices(&pb.ModelPrice{Model: "m", Input: one})},
		{"prices[0].cached_input", prices(&pb.ModelPrice{Model: "m", Input: one, Output: one, CachedInput: new(math.NaN())})},
		{"prices[1].model", prices(&pb.ModelPrice{Model: "m", Input: one, Output: one}, &pb.ModelPrice{Model: " M", Input: one, Output: one})},
	} {
		if refusal, ok := errors.AsType[*graph.Error](c.err); !ok || refusal.Field != c.field {
			t.Errorf("case %d: got %v, want a refusal of %s", i, c.err, c.field)
		}
	}
}
