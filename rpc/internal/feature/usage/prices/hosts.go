package prices

// This file decides which prices apply at the host that served a call.

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// openModels are the listed model families that third parties host too, with the hosts at which the list price applies.
// Any other model runs only at its maker, so every host of such a model is a gateway, and is assumed to charge the list
// price.
var openModels = []struct {
	family *regexp.Regexp
	hosts  []string
}{
	{regexp.MustCompile(`^command-`), []string{"cohere"}},
	{regexp.MustCompile(`^deepseek-`), []string{"deepseek"}},
	{regexp.MustCompile(`^[a-z]+[sx]tral-`), []string{"mistral"}},
	// Llama is listed under Bedrock's ids, which the gateways to Bedrock keep.
	{regexp.MustCompile(`^meta\.llama`), []string{"bedrock", "openrouter", "vercel_ai_gateway", message.LocalHost}},
}

// chargesListPrice reports whether a host, which may be unstated, charges the list price of a model.
func chargesListPrice(host string, price *pb.ModelPrice) bool {
	provider := message.Provider(host)
	if provider == "" || strings.Contains(price.GetModel(), "-embed") { // no family publishes its embedding models
		return true
	}
	for _, open := range openModels {
		if open.family.MatchString(price.GetModel()) {
			return slices.Contains(open.hosts, provider)
		}
	}
	return true
}

// hostInName returns the first prefix of a model's name that names a host, or "".
func hostInName(model string) string {
	parts := strings.Split(normalModel(model), "/")
	for _, prefix := range parts[:len(parts)-1] {
		if strings.HasPrefix(prefix, "arn:aws") {
			return "bedrock"
		}
		if message.Provider(prefix) != "" {
			return prefix
		}
	}
	return ""
}

// A hostedModel is a model at a host, which may be unstated.
type hostedModel struct{ host, model string }

// hostedRates are the rates of a hostedModel, with the tenant's own first.
type hostedRates struct {
	// name is the name to set a price for. It has the host if the model has a list price only elsewhere.
	name  string
	rates []*Rate
}

func (r *Resolver) ratesOf(m hostedModel) hostedRates {
	name, listed := m.model, r.listed.find(m.model)
	switch {
	case !chargesListPrice(hostInName(m.model), listed):
		listed = nil
	case listed != nil && !chargesListPrice(m.host, listed):
		listed = nil
		name = message.Provider(m.host) + "/" + m.model
	}
	own := r.own.findAt(m)
	rates := appendRates(appendRates(nil, own, false), listed, true)
	for _, rate := range rates {
		rate.PerWebSearch = cmp.Or(searchPrice(own), searchPrice(listed))
	}
	return hostedRates{name, rates}
}

// searchPrice returns the price of a web search in a price, which may be nil.
func searchPrice(p *pb.ModelPrice) *float64 {
	if p == nil {
		return nil
	}
	return p.PerWebSearch
}

// findAt returns the price of HOST/MODEL, else that of the model at any host, or nil.
func (t priceTable) findAt(m hostedModel) *pb.ModelPrice {
	for _, host := range []string{m.host, message.Provider(m.host)} {
		if p := t.find(host + "/" + m.model); host != "" && strings.HasPrefix(p.GetModel(), host+"/") {
			return p
		}
	}
	return t.find(m.model)
}
