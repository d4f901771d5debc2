package usage

// This file selects by arrival. The lists are ordered by the times that senders state, so they filter their own index, and
// the counts of late records show how far back they must read it.

import (
	"math"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// earliestOnTime returns the earliest start of a record that arrived in a range, which may be nil, and is not late.
func earliestOnTime(arrival *selection.Range) int64 {
	if arrival == nil {
		return math.MinInt64
	}
	return max(arrival.From, math.MinInt64+lateAfter) - lateAfter
}

// earliestStart returns the earliest start of any record that arrived in a range, including the late records.
func (r *Reader) earliestStart(arrival *selection.Range) (int64, error) {
	earliest := earliestOnTime(arrival)
	if arrival == nil || arrival.From >= arrival.To {
		return earliest, nil
	}
	days := derived.Range{
		Kind: kindLate, From: appendOrdered(nil, bucketOf(arrival.From, day)), To: appendOrdered(nil, bucketOf(arrival.To-1, day)+1),
	}
	err := r.Rows.Scan(days, func(key, _ []byte) (bool, error) {
		d := decoder{rest: key}
		d.ordered()
		earliest = min(earliest, max(d.ordered(), math.MinInt64/day)*day)
		return true, d.err
	})
	return earliest, err
}
