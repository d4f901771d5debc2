package prices

import (
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestAnInvalidUpdateNamesItsField(t *testing.T) {
	one := new(1.0)
	prices := func(p ...*pb.ModelPrice) error { _, err := Update(&pb.UpdatePricesRequest{Prices: p}); return err }
	settings := func(r *pb.UpdatePricesRequest) error { _, err := Update(r); return err }
	tiers := func(tiers ...*pb.PriceTier) error { return prices(&pb.ModelPrice{Model: "m", Tiers: tiers}) }
	flex := &pb.PriceTier{ServiceTier: "flex", Input: one, Output: one}
	for i, c := range []struct {
		field string
		err   error
	}{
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
