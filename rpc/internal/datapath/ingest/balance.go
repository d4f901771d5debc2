package ingest

// This file keeps a model span from counting the tokens of the calls below it again.

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/toolcalls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// findOuterCalls sets outerCalls, innermost first, to the model spans that have a span below them, where the request
// brought one of the two spans.
func (t *trace) findOuterCalls(d *txn.Draft) {
	heights := map[string]int{}
	for id := range t.own {
		own := t.links[id]
		if own.Call && d.IsIndexed(recorded.BelowKey(t.id, id)) {
			heights[id] = max(heights[id], 0)
		}
		above := t.links[own.Parent]
		for height := 1; above != nil && height < maxAncestors; height++ {
			if above.Call && !recorded.StartsAfter(own.Start, above.End) {
				heights[above.Span] = max(heights[above.Span], height)
			}
			above = t.links[above.Parent]
		}
	}
	t.outerCalls = slices.SortedFunc(maps.Keys(heights), func(a, b string) int {
		return cmp.Or(heights[a]-heights[b], strings.Compare(a, b))
	})
}

// balance deduplicates the tokens of the model spans that have calls below them.
func (r *round) balance() error {
	type outerCall struct{ traceID, spanID string }
	var all []outerCall
	for _, t := range r.batch.order {
		for _, id := range t.outerCalls {
			all = append(all, outerCall{t.id, id})
		}
	}
	const spansAtOnce = 32
	for some := range slices.Chunk(all, spansAtOnce) {
		err := txn.RunDraft(r.txn, func(d *txn.Draft) {
			for _, c := range some {
				countOnce(d, dedup.BalanceOf(d, c.traceID, c.spanID))
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// countOnce deduplicates the tokens of b, which may be nil. It also carries the tool runs that were joined with a wrapper
// over to the call that counts.
func countOnce(d *txn.Draft, b *dedup.Balance) {
	if b == nil {
		return
	}
	if repeated := b.CountOnce(); repeated != nil {
		toolcalls.CarryExecutions(d, repeated, b.Response)
	}
}
