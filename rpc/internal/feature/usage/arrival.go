package usage

// This file selects by arrival. The lists are ordered by the times that senders state, so they filter their own index, and
// the counts of late records show how far back they must read it.

import (
	"math"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A record is late if it arrives more than lateAfter after its start.
const lateAfter = day

func arrivalOf(n *pb.Node) int64 { return stored.ArrivedAt(n).AsTime().UnixNano() }

// countLate counts a step or a trace if it is late.
func (d deltas) countLate(t *traceStep, sign int64) {
	if t.Time < t.arrived-lateAfter {
		key := appendOrdered([]byte{kindLate}, bucketOf(t.arrived, day))
		d.at(appendOrdered(key, bucketOf(t.Time, day))).counters[count] += sign
	}
}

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
