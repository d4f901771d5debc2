package usage

// This file sums and prices totals. Replies and the ranks of sessions share it, so they agree.

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/prices"
)

// A line is the calls of a group that are priced alike, its tool invocations, or its scores of one name and label.
type line struct {
	model, host  string
	kind         callKind
	isTool       bool
	score, label string
	// isOtherFailure marks the failed spans that are neither calls nor tool invocations.
	isOtherFailure bool
	// The calls are priced by a rate, by the cost that they state, or not at all. Calls that state their cost have
	// the list price as their rate, for estimates.
	rate   *prices.Rate
	stated bool
	// unpricedTier is the service tier of calls that cost the standard price because their tier has none.
	unpricedTier string
	media        prices.Media
	// lacks names the missing media price that leaves the calls unpriced.
	lacks string
}

// compare gives the lines of calls a fixed order. rank has a different value for each way of pricing a model.
func (l line) compare(other line) int {
	const statedOnly, unpriced, statedWithRate = -1, -2, -3 // the ranks of rates are not negative
	rank := func(l line) int {
		switch {
		case l.rate != nil && l.stated:
			return statedWithRate - l.rate.Rank
		case l.rate != nil:
			return l.rate.Rank
		case l.stated:
			return statedOnly
		}
		return unpriced
	}
	return cmp.Or(strings.Compare(l.model, other.model), strings.Compare(l.host, other.host),
		cmp.Compare(l.kind, other.kind), cmp.Compare(rank(l), rank(other)), strings.Compare(l.unpricedTier, other.unpricedTier),
		strings.Compare(string(l.media), string(other.media)), strings.Compare(l.lacks, other.lacks))
}

// cost returns what the calls of a line cost, and how many of them that covers.
func (l line) cost(t *totals) (sum float64, priced int64) {
	switch c := &t.counters; {
	case l.rate != nil && !l.stated:
		return l.rate.Cost(prices.Counts{
			All: c[count], WithTokens: c[count] - c[withoutTokens], Succeeded: c[count] - c[failures],
			Uncached: c[uncachedTokens], Cached: c[cachedTokens], CacheCreation: c[cacheCreationTokens],
			HourCache: c[hourCacheTokens], Output: c[completionTokens], WebSearches: c[webSearches],
			Media: [prices.NumUnits]int64(c[mediaCounts:]), ImageKind: l.media.ImageKind(),
		})
	case l.stated:
		return t.stated(), c[count]
	}
	return 0, 0
}

// lostCost returns how much less the lost tokens of a line would have cost if they had been read from the prompt cache.
func (l line) lostCost(t *totals) float64 {
	if l.rate == nil {
		return 0
	}
	c := &t.counters
	return l.rate.LostCost(c[lostTokens], c[rewrittenTokens], c[hourRewrittenTokens])
}

// A tally sums one group. It keeps tokens by line and prices them last, so that the cost does not depend on the buckets.
type tally map[line]*totals

func (t *tally) of(l line) *totals {
	sum := (*t)[l]
	if sum == nil {
		if *t == nil {
			*t = tally{}
		}
		sum = &totals{}
		(*t)[l] = sum
	}
	return sum
}

// A subtotal is the calls of one kind, or of all.
type subtotal struct {
	totals
	sum    float64
	priced int64
}

// addCost adds the cost of the calls of a line.
func (s *subtotal) addCost(l line, t *totals) {
	cost, priced := l.cost(t)
	s.sum += cost
	s.priced += priced
}

// cost is nil if no call is priced.
func (s *subtotal) cost() *float64 { return rounded(s.sum, s.priced > 0) }

// rounded rounds an amount to 14 digits, which drops the noise of binary fractions. It returns nil if the amount is
// unknown.
func rounded(sum float64, known bool) *float64 {
	if !known {
		return nil
	}
	value, _ := strconv.ParseFloat(strconv.FormatFloat(sum, 'g', 14, 64), 64) // a formatted number always parses
	return &value
}

func (t *tally) row(currency string) *pb.UsageRow {
	var kinds [numCallKinds]subtotal
	var all, lost subtotal
	var tools totals
	for _, l := range slices.SortedFunc(maps.Keys(*t), line.compare) { // in order, so that every node rounds alike
		calls := (*t)[l]
		if l.isTool {
			tools = *calls
		}
		if l.isTool || l.isOtherFailure || l.score != "" {
			continue
		}
		if l.rate != nil {
			lost.sum += l.lostCost(calls)
			lost.priced += calls.counters[lostTokens]
		}
		sum, priced := l.cost(calls)
		kind := &kinds[l.kind]
		kind.add(calls, 1)
		kind.sum += sum
		kind.priced += priced
		all.sum += sum
		all.priced += priced
	}
	chat := &kinds[chatCall]
	c := &chat.counters
	embedding := &kinds[embeddingCall].counters
	rerank := &kinds[rerankCall].counters
	row := &pb.UsageRow{
		Calls: c[count] - c[billedSteps],

		FailedCalls: c[failures], AbandonedCalls: c[abandonments], CallsWithoutTokens: c[withoutTokens],
		PromptTokens: c[promptTokens], CompletionTokens: c[completionTokens], TotalTokens: c[totalTokens],
		CachedTokens: c[cachedTokens], CacheCreationTokens: c[cacheCreationTokens], ReasoningTokens: c[reasoningTokens],
		Latency: latency(chat.durations, c[durationSum]), TimeToFirstToken: latency(chat.firstTokens, c[firstTokenSum]),
		Cost: all.cost(), UnpricedCalls: c[count] + embedding[count] + rerank[count] - all.priced,
		Scores: t.scores(), LostTokens: c[lostTokens], LostCost: lost.cost(),

		ToolCalls: tools.counters[count], ToolFailures: tools.counters[failures],
		ToolLatency: latency(tools.durations, tools.counters[durationSum]),

		EmbeddingCalls: embedding[count], EmbeddingFailures: embedding[failures],
		EmbeddingTokens: embedding[promptTokens] + embedding[completionTokens],
		RerankCalls:     rerank[count], RerankFailures: rerank[failures],
		RerankTokens:  rerank[promptTokens] + rerank[completionTokens],
		EmbeddingCost: kinds[embeddingCall].cost(), RerankCost: kinds[rerankCall].cost(),
	}
	if others := (*t)[line{isOtherFailure: true}]; others != nil {
		row.OtherFailures = others.counters[failures]
	}
	if row.Cost != nil {
		row.Currency = currency
	}
	return row
}

func latency(h histogram, sum int64) *pb.Latency {
	n := h.size()
	if n == 0 {
		return nil
	}
	return &pb.Latency{
		Count: n, MeanMs: float64(sum) / float64(n),
		P50Ms: h.percentile(50), P90Ms: h.percentile(90), P95Ms: h.percentile(95), P99Ms: h.percentile(99),
	}
}

// Limits of a row of a reply.
const (
	maxNames       = 100
	maxScoreNames  = 100
	maxScoreLabels = 50
)

// scores returns the summaries by name, or nil.
func (t *tally) scores() map[string]*pb.ScoreSummary {
	var all map[string]*pb.ScoreSummary
	var byName tally
	for l, sum := range *t {
		if l.score == "" {
			continue
		}
		if all == nil {
			all = map[string]*pb.ScoreSummary{}
		}
		s := cmp.Or(all[l.score], &pb.ScoreSummary{Labels: map[string]int64{}})
		all[l.score] = s
		s.Count += sum.counters[count]
		if l.label != "" {
			s.Labels[l.label] = sum.counters[count]
		}
		byName.of(line{score: l.score}).add(sum, 1)
	}
	keepMostFrequent(all, maxScoreNames, (*pb.ScoreSummary).GetCount)
	for name, s := range all {
		sum := byName.of(line{score: name})
		numbers := sum.counters[numericScores]
		s.Mean = rounded(sum.scoreSum()/float64(numbers), numbers > 0)
		keepMostFrequent(s.Labels, maxScoreLabels, func(n int64) int64 { return n })
	}
	return all
}

func keepMostFrequent[V any](m map[string]V, limit int, countOf func(V) int64) {
	if len(m) <= limit {
		return
	}
	names := slices.SortedFunc(maps.Keys(m), func(a, b string) int {
		return cmp.Or(cmp.Compare(countOf(m[b]), countOf(m[a])), strings.Compare(a, b))
	})
	for _, name := range names[limit:] {
		delete(m, name)
	}
}

func sortedNames(set map[string]bool) []string {
	delete(set, "")
	return slices.Sorted(maps.Keys(set))[:min(len(set), maxNames)]
}
