package prices

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Limits of a price.
const (
	maxPrice            = 1e9
	maxTiers            = 32
	maxServiceTierBytes = 64
)

var currencyCode = regexp.MustCompile(`^[A-Z]{3}$`)

// Update validates a request and returns its command.
func Update(req *pb.UpdatePricesRequest) (*logpb.UpdatePrices, error) {
	u, err := priceSettings(req)
	if err != nil {
		return nil, err
	}
	if len(req.GetPrices())+len(req.GetRemove()) == 0 && u.Defaults == nil && u.Currency == nil {
		return nil, graph.Invalidf("prices", "is empty, and so are remove, defaults and currency")
	}
	seen := map[string]bool{}
	normalize := func(field, model string) (string, error) {
		name := normalModel(model)
		switch {
		case name == "" || len(model) > graph.MaxNameBytes:
			return "", graph.Invalidf(field, "must be a model name of 1 to %d bytes", graph.MaxNameBytes)
		case seen[name]:
			return "", graph.Invalidf(field, "names the model %q a second time", name)
		}
		seen[name] = true
		return name, nil
	}
	for i, p := range req.GetPrices() {
		field := fmt.Sprintf("prices[%d].", i)
		name, err := normalize(field+"model", p.GetModel())
		if err != nil {
			return nil, err
		}
		tiers, err := normalTiers(field, p.Tiers)
		if err != nil {
			return nil, err
		}
		if err := checkAmount(field+"per_web_search", p.PerWebSearch); err != nil {
			return nil, err
		}
		if err := checkMedia(field+"media.", p.Media); err != nil {
			return nil, err
		}
		hasBasePrice := cmp.Or(p.Input, p.Output, p.CachedInput, p.CacheCreation, p.CacheCreationHour, p.PerCall) != nil
		if len(tiers) == 0 || hasBasePrice {
			if err := checkAmounts(field, baseTier(p)); err != nil {
				return nil, err
			}
		}
		u.Prices = append(u.Prices, &pb.ModelPrice{
			Model: name, Input: p.Input, Output: p.Output, CachedInput: p.CachedInput, CacheCreation: p.CacheCreation,
			CacheCreationHour: p.CacheCreationHour, PerCall: p.PerCall, PerWebSearch: p.PerWebSearch, Tiers: tiers,
			Media: mediaOrNil(p.Media),
		})
	}
	for i, model := range req.GetRemove() {
		name, err := normalize(fmt.Sprintf("remove[%d]", i), model)
		if err != nil {
			return nil, err
		}
		u.Remove = append(u.Remove, name)
	}
	return u, nil
}

func priceSettings(req *pb.UpdatePricesRequest) (*logpb.UpdatePrices, error) {
	u := &logpb.UpdatePrices{}
	switch setting := strings.ToLower(req.GetDefaults()); setting {
	case "":
	case DefaultsAuto:
		u.Defaults = new("")
	case DefaultsOn, DefaultsOff:
		u.Defaults = &setting
	default:
		return nil, graph.Invalidf("defaults", "%.64q is unknown; use on, off or auto", req.GetDefaults())
	}
	if code := strings.ToUpper(req.GetCurrency()); currencyCode.MatchString(code) {
		u.Currency = &code
	} else if code != "" {
		return nil, graph.Invalidf("currency", "%.64q is not a code of three letters such as USD or EUR", req.GetCurrency())
	}
	return u, nil
}

// normalTiers returns checked copies, in the order of compareTiers.
func normalTiers(prefix string, given []*pb.PriceTier) (tiers []*pb.PriceTier, err error) {
	if len(given) > maxTiers {
		return nil, graph.Invalidf(prefix+"tiers", "has %d entries, at most %d", len(given), maxTiers)
	}
	for i, g := range given {
		field := fmt.Sprintf("%stiers[%d]", prefix, i)
		t := &pb.PriceTier{
			FromDate: g.FromDate, AboveInputTokens: g.AboveInputTokens, ServiceTier: NormalServiceTier(g.ServiceTier),
			Input: g.Input, Output: g.Output, CachedInput: g.CachedInput, CacheCreation: g.CacheCreation, PerCall: g.PerCall,
			CacheCreationHour: g.CacheCreationHour, Media: mediaOrNil(g.Media),
		}
		_, dateErr := time.Parse(time.DateOnly, t.FromDate)
		switch {
		case t.FromDate != "" && dateErr != nil:
			return nil, graph.Invalidf(field+".from_date", "%.64q is not a date such as 2026-03-01", t.FromDate)
		case t.AboveInputTokens != 0 && !slices.Contains(tierSizes, int64(t.AboveInputTokens)):
			return nil, graph.Invalidf(field+".above_input_tokens", "is %d, must be one of %v", t.AboveInputTokens, tierSizes)
		case len(g.ServiceTier) > maxServiceTierBytes:
			return nil, graph.Invalidf(field+".service_tier", "has more than %d bytes", maxServiceTierBytes)
		case compareTiers(t, &pb.PriceTier{}) == 0:
			return nil, graph.Invalidf(field, "needs a from_date, above_input_tokens, or a service_tier other than the standard one")
		case slices.ContainsFunc(tiers, func(other *pb.PriceTier) bool { return compareTiers(t, other) == 0 }):
			return nil, graph.Invalidf(field, "has the conditions of an earlier tier")
		}
		if err := checkAmounts(field+".", t); err != nil {
			return nil, err
		}
		if err := checkMedia(field+".media.", t.Media); err != nil {
			return nil, err
		}
		tiers = append(tiers, t)
	}
	slices.SortFunc(tiers, compareTiers)
	return tiers, nil
}

// compareTiers orders tiers so that the last one whose conditions a call meets applies to it.
func compareTiers(a, b *pb.PriceTier) int {
	return cmp.Or(
		strings.Compare(a.FromDate, b.FromDate), strings.Compare(a.ServiceTier, b.ServiceTier), cmp.Compare(a.AboveInputTokens, b.AboveInputTokens))
}

func checkAmounts(prefix string, t *pb.PriceTier) error {
	for _, f := range []struct {
		name     string
		value    *float64
		required bool
	}{
		{"input", t.Input, true}, {"output", t.Output, true}, {"cached_input", t.CachedInput, false},
		{"cache_creation", t.CacheCreation, false}, {"cache_creation_hour", t.CacheCreationHour, false}, {"per_call", t.PerCall, false},
	} {
		if f.value == nil && f.required {
			return graph.Invalidf(prefix+f.name, "is required; 0 means free")
		}
		if err := checkAmount(prefix+f.name, f.value); err != nil {
			return err
		}
	}
	return nil
}

func checkAmount(field string, value *float64) error {
	if value != nil && !(*value >= 0 && *value <= maxPrice) { // also NaN
		return graph.Invalidf(field, "is %v, must be 0 to %.0f", *value, maxPrice)
	}
	return nil
}
