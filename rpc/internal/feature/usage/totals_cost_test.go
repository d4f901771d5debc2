package usage

import (
	"testing"
	"time"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/prices"
)

func TestTheListPricesAreDatedAndHaveTiers(t *testing.T) {
	if _, err := time.Parse(time.DateOnly, prices.BuiltIn().Date); err != nil {
		t.Error(err)
	}
	pricer := NewPricer(nil)
	for _, c := range []struct {
		model, date, serviceTier string
		input                    int64
		want                     float64
	}{
		{"o3", "2025-06-09", "", 1000, 0.01}, {"o3", "2025-06-10", "default", 1000, 0.002}, {"o3", "2026-01-01", "Flex", 1000, 0.001},
		{"claude-sonnet-4-6", "2026-03-12", "", 200_000, 0.6}, {"claude-sonnet-4-6", "2026-03-12", "", 200_001, 1.200006},
		{"claude-sonnet-4-6", "2026-03-13", "", 300_000, 0.9}, {"rerank-v3.5", "2026-01-01", "", 0, 0.002},
		{"gemini-3.7-flash", "2026-12-31", "flex", 1000, 0.000375}, {"gemini-3.7-flash", "2027-01-01", "flex", 1000, 0.00075},
		{"gemini-3.7-flash", "2027-01-01", "batch", 1000, 0.00075}, {"gemini-3.8-flash", "2027-01-01", "priority", 1000, 0.0027},
		{"gpt-6-astra", "2027-01-01", "ultrafast", 1000, 0.06}, {"claude-opus-5", "2027-01-01", "fast", 1000, 0.01},
	} {
		f, sum := contribution{cell: cell{model: c.model}}, tally{}
		f.setChatCall(&pb.Node{
			NodeData:  &pb.Node_Response{Response: &pb.ResponseNode{TokenUsage: &pb.TokenUsage{PromptTokens: c.input}}},
			Recording: &pb.Recording{Call: &pb.ModelCall{ServiceTier: c.serviceTier}},
		})
		at, err := time.Parse(time.DateOnly, c.date)
		succeed(t, err)
		sum.of(pricer.line(f.cell, bucketOf(at.UnixNano(), day))).add(&f.totals, 1)
		if got := sum.row(prices.USD).GetCost(); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestOwnPricesWinOverStatedCostsAndThoseOverListPrices(t *testing.T) {
	own := func(model string) []*pb.ModelPrice {
		return []*pb.ModelPrice{{Model: model, Input: new(1.0), Output: new(1.0)}}
	}
	later := []*pb.ModelPrice{{Model: "gpt-4o", Tiers: []*pb.PriceTier{{FromDate: "2100-01-01", Input: new(1.0), Output: new(1.0)}}}}
	for _, c := range []struct {
		row  *logpb.Prices
		want [3]string // the currency, and what prices a call without and with a stated cost
	}{
		{nil, [3]string{prices.USD, "list", "stated"}},
		{&logpb.Prices{Defaults: prices.DefaultsOff}, [3]string{prices.USD, "", "stated"}},
		{&logpb.Prices{Currency: "EUR"}, [3]string{"EUR", "", ""}},
		{&logpb.Prices{Prices: own("other"), Currency: prices.USD}, [3]string{prices.USD, "list", "stated"}},
		{&logpb.Prices{Prices: own("other"), Currency: prices.USD, Defaults: prices.DefaultsOff}, [3]string{prices.USD, "", "stated"}},
		{&logpb.Prices{Prices: own("other")}, [3]string{"", "", ""}},
		{&logpb.Prices{Prices: own("other"), Defaults: prices.DefaultsOn}, [3]string{prices.USD, "list", "stated"}},
		{&logpb.Prices{Prices: own("gpt-4o"), Defaults: prices.DefaultsOn}, [3]string{prices.USD, "own", "own"}},
		{&logpb.Prices{Prices: later, Defaults: prices.DefaultsOn}, [3]string{prices.USD, "list", "stated"}},
	} {
		p := NewPricer(c.row)
		source := func(statesCost bool) string {
			switch l := p.line(cell{model: "gpt-4o-2024-05-13", billing: billing{statesCost: statesCost}}, 20_000); {
			case l.stated:
				return "stated"
			case l.rate == nil:
				return ""
			case l.rate.Listed:
				return "list"
			}
			return "own"
		}
		if got := [3]string{p.currency, source(false), source(true)}; got != c.want {
			t.Errorf("%v: got %q, want %q", c.row, got, c.want)
		}
	}
}
