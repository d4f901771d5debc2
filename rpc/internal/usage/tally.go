package usage

import (
	"maps"
	"slices"
	"strconv"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A tally sums one group. It keeps calls by model, because they are priced last.
type tally struct {
	calls map[string]*totals
	tools totals
}

// of returns the totals to which a cell's are added.
func (t *tally) of(c cell) *totals {
	if c.tool != "" {
		return &t.tools
	}
	if t.calls[c.model] == nil {
		if t.calls == nil {
			t.calls = map[string]*totals{}
		}
		t.calls[c.model] = &totals{}
	}
	return t.calls[c.model]
}

func (t *tally) add(other *tally) {
	for model, calls := range other.calls {
		t.of(cell{model: model}).add(calls, 1)
	}
	t.tools.add(&other.tools, 1)
}

func (t *tally) row(priceOf func(model string) *pb.ModelPrice) *pb.UsageRow {
	var all totals
	var priced int64
	var sum float64
	for _, model := range slices.Sorted(maps.Keys(t.calls)) { // in order, so that every node rounds alike
		calls := t.calls[model]
		all.add(calls, 1)
		if p := priceOf(model); p != nil {
			priced, sum = priced+calls.counters[count]-calls.counters[withoutTokens], sum+cost(p, calls)
		}
	}
	c := &all.counters
	row := &pb.UsageRow{
		Calls: c[count], FailedCalls: c[failures], CallsWithoutTokens: c[withoutTokens], UnpricedCalls: c[count] - priced,
		PromptTokens: c[promptTokens], CompletionTokens: c[completionTokens], TotalTokens: c[totalTokens],
		CachedTokens: c[cachedTokens], CacheCreationTokens: c[cacheCreationTokens], ReasoningTokens: c[reasoningTokens],
		Latency: latency(&all), ToolCalls: t.tools.counters[count], ToolFailures: t.tools.counters[failures], ToolLatency: latency(&t.tools),
	}
	if priced > 0 {
		// Rounding to 14 digits drops the noise of binary fractions. A formatted number always parses.
		rounded, _ := strconv.ParseFloat(strconv.FormatFloat(sum, 'g', 14, 64), 64)
		row.Cost = &rounded
	}
	return row
}

func latency(t *totals) *pb.Latency {
	h, n := t.durations, t.durations.size()
	if n == 0 {
		return nil
	}
	return &pb.Latency{
		Count: n, MeanMs: float64(t.counters[durationSum]) / float64(n),
		P50Ms: h.percentile(50), P90Ms: h.percentile(90), P95Ms: h.percentile(95), P99Ms: h.percentile(99),
	}
}
