package usage

// This file prices single calls, and warns of what a sum lacks.

import (
	"fmt"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/prices"
)

// Currency returns the currency of the costs.
func (p *Pricer) Currency() string { return p.currency }

// Cost returns what the call in a response, or in an embedding or reranking span, adds to the cost in Usage. It returns
// nil if the node is no call or has no price.
func (p *Pricer) Cost(n *pb.Node) *float64 {
	f := billedContribution(n)
	sum, priced := p.lineOf(f).cost(&f.totals)
	return rounded(sum, priced > 0)
}

// callCost prices the call that a request describes. It returns nil if that has no price.
func (p *Pricer) callCost(req *pb.ListPricesRequest, now time.Time) (*float64, error) {
	if max(len(req.CallModel), len(req.CallHost), len(req.CallServiceTier)) > graph.MaxNameBytes {
		return nil, graph.Invalidf("call_model", "the model, host and service tier have at most %d bytes each", graph.MaxNameBytes)
	}
	f := &contribution{time: now.UnixNano()}
	f.model = statedModel(req.CallModel)
	f.totals = single(false, 0, false)
	f.setTokens(&pb.TokenUsage{
		PromptTokens: req.CallPromptTokens, CompletionTokens: req.CallCompletionTokens,
		CachedTokens: req.CallCachedTokens, CacheCreationTokens: req.CallCacheCreationTokens,
	})
	lowest := min(req.CallPromptTokens, req.CallCompletionTokens, req.CallCachedTokens, req.CallCacheCreationTokens)
	if lowest < 0 || f.counters[outOfRange] > 0 {
		return nil, graph.Invalidf("call_prompt_tokens", "each count of tokens must be 0 to %d", int64(maxAmount))
	}
	f.setMedia(&pb.MediaUsage{}) // the tokens are text
	f.setBilling(&pb.ModelCall{Host: req.CallHost, ServiceTier: req.CallServiceTier}, nil)
	sum, priced := p.lineOf(f).cost(&f.totals)
	return rounded(sum, priced > 0), nil
}

// LostCost estimates what a response cost in addition because some of its input tokens missed the prompt cache. It
// returns nil if the model has no price.
func (*Service) LostCost(row *logpb.Prices, n *pb.Node, tokens int64) (cost *float64, currency string) {
	p, f := NewPricer(row), billedContribution(n)
	f.setLostTokens(tokens)
	l := p.lineOf(f)
	return rounded(l.lostCost(&f.totals), l.rate != nil), p.currency
}

func (p *Pricer) lineOf(f *contribution) line { return p.line(f.cell, bucketOf(f.time, day)) }

// billedContribution returns the part of a node's contribution that its price depends on.
func billedContribution(n *pb.Node) *contribution {
	f := &contribution{time: graph.Time(n)}
	switch {
	case n.GetResponse() != nil && stored.IsCall(n):
		f.model = statedModel(n.GetResponse().GetMetadata().GetModel())
		f.setChatCall(n)
	case isSpanCall(stored.Span(n)):
		f.setSpanCall(stored.Span(n))
	}
	return f
}

// needsPrice reports whether a price for the model would give the line a cost. Rerankers are often priced by the call.
func (l line) needsPrice(t *totals) bool {
	isUnpriced := l.model != "" && l.rate == nil && !l.stated && l.lacks != prices.Breakdown
	isBillable := t.counters[count] > t.counters[withoutTokens] || l.kind == rerankCall || l.media != ""
	return isUnpriced && isBillable
}

func (t *tally) add(other *tally) {
	for l, sum := range *other {
		t.of(l).add(sum, 1)
	}
}

func (t *tally) rangeWarnings() []string {
	for _, sum := range *t {
		if sum.counters[outOfRange] > 0 {
			return []string{"the totals leave out implausible values: token counts or milliseconds above 10^12, or costs above 10^6 USD"}
		}
	}
	return nil
}

// maxTierWarnings bounds the models and tiers that a reply warns of.
const maxTierWarnings = 10

// tierWarnings names the service tiers, the media and the web searches without a price.
func (t *tally) tierWarnings() (warnings []string) {
	for l, sum := range *t {
		if _, priced := l.cost(sum); l.unpricedTier != "" && priced > 0 {
			warnings = append(warnings, fmt.Sprintf("the service tier %q of %q has no price, so its calls cost the standard price; "+
				"set one with `memory-graph price set --service-tier`", l.unpricedTier, l.model))
		}
		if l.lacks == prices.Breakdown && sum.counters[count] > sum.counters[withoutTokens] {
			warnings = append(warnings, fmt.Sprintf("calls of %q do not say which of their tokens are audio or images, so they are unpriced; "+
				"record the provider's whole usage, and run `memory-graph cluster finalize` after an upgrade", l.model))
		} else if l.lacks != "" && l.lacks != prices.Breakdown {
			warnings = append(warnings, fmt.Sprintf("calls of %q are unpriced, because their audio or images have no price; "+
				"set one with `memory-graph price set --%s`", l.model, l.lacks))
		}
		usesRate := l.rate != nil && !l.stated
		if usesRate && l.rate.PerWebSearch == nil && sum.counters[webSearches] > 0 {
			warnings = append(warnings, fmt.Sprintf("the web searches of %q have no price, so the cost leaves them out; "+
				"set one with `memory-graph price set --per-web-search`", l.model))
		}
	}
	slices.Sort(warnings)
	warnings = slices.Compact(warnings)
	return warnings[:min(len(warnings), maxTierWarnings)]
}
