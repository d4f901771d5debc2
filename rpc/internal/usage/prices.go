package usage

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const maxPrice = 1e9

// PriceUpdate validates a request and returns its command.
func PriceUpdate(req *pb.UpdatePricesRequest) (*logpb.UpdatePrices, error) {
	if len(req.GetPrices())+len(req.GetRemove()) == 0 {
		return nil, graph.Invalidf("prices", "is empty, and so is remove")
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
	u := &logpb.UpdatePrices{}
	for i, p := range req.GetPrices() {
		field := fmt.Sprintf("prices[%d].", i)
		name, err := normalize(field+"model", p.GetModel())
		if err != nil {
			return nil, err
		}
		if err := checkPrice(field, p); err != nil {
			return nil, err
		}
		u.Prices = append(u.Prices, &pb.ModelPrice{Model: name, Input: p.Input, Output: p.Output, CachedInput: p.CachedInput, CacheCreation: p.CacheCreation})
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

func checkPrice(prefix string, p *pb.ModelPrice) error {
	for _, f := range []struct {
		name     string
		value    *float64
		required bool
	}{{"input", p.Input, true}, {"output", p.Output, true}, {"cached_input", p.CachedInput, false}, {"cache_creation", p.CacheCreation, false}} {
		switch {
		case f.value == nil && f.required:
			return graph.Invalidf(prefix+f.name, "is required; 0 means free")
		case f.value != nil && !(*f.value >= 0 && *f.value <= maxPrice): // also NaN
			return graph.Invalidf(prefix+f.name, "is %v, must be 0 to %.0f per million tokens", *f.value, maxPrice)
		}
	}
	return nil
}

func normalModel(name string) string { return strings.ToLower(strings.TrimSpace(name)) }

// releaseSuffix matches what providers append to a model's name for one release of it: -2024-08-06, -20241022,
// @20240620, -20240620-v1:0, -08-2024, -05-20, -0613, -002 and -latest.
var releaseSuffix = regexp.MustCompile(`[-@](20\d\d-\d\d-\d\d|20\d{6}(-v\d+(:\d+)?)?|\d\d-20\d\d|\d\d-\d\d|[012]\d{3}|0\d\d|latest)$`)

// A priceTable finds the prices of models by their normalized names.
type priceTable map[string]*pb.ModelPrice

func newPriceTable(prices []*pb.ModelPrice) priceTable {
	table := make(priceTable, len(prices))
	for _, p := range prices {
		table[p.Model] = p
	}
	return table
}

// find returns the price of a model, or nil. It tries the name, then the name without its release, and then both again
// without each provider prefix. It never matches another prefix: gpt-4o-mini is not gpt-4o.
func (t priceTable) find(model string) *pb.ModelPrice {
	for name := normalModel(model); name != ""; _, name, _ = strings.Cut(name, "/") {
		if p := t[name]; p != nil {
			return p
		}
		if p := t[releaseSuffix.ReplaceAllString(name, "")]; p != nil {
			return p
		}
	}
	return nil
}

// cost returns what the tokens of t cost.
func cost(p *pb.ModelPrice, t *totals) float64 {
	input := func(price *float64) float64 {
		if price == nil {
			return p.GetInput()
		}
		return *price
	}
	c := &t.counters
	return (float64(c[uncachedTokens])*p.GetInput() + float64(c[cachedTokens])*input(p.CachedInput) +
		float64(c[cacheCreationTokens])*input(p.CacheCreation) + float64(c[completionTokens])*p.GetOutput()) / 1e6
}
