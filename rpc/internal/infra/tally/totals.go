package tally

import (
	"maps"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
)

// maxMetricSenders bounds the senders that a tenant's Totals name. Later ones are summed as OtherService.
const maxMetricSenders = 50

// A Total is the main counts of a sender.
type Total struct{ Received, Recorded, Merged, LikelyDuplicates, NotUnderstood, Dropped int64 }

// Totals are a tenant's counts for metrics. Unlike [Rows] they evict no sender: moving its counts to another series
// would look like new traffic, and the number of series over time would have no bound.
type Totals map[Sender]Total

func (t Totals) add(row *peerpb.SenderCounts) {
	if row.Service == RefusedService { // it has no items
		return
	}
	sender := Sender{row.Service, row.Instrumentation}
	if _, known := t[sender]; !known && len(t) >= maxMetricSenders {
		sender = Sender{Service: OtherService}
	}
	total := t[sender]
	total.Received += row.Counts[Received].GetCount()
	total.Recorded += row.Counts[Recorded].GetCount()
	total.Merged += row.Counts[Merged].GetCount()
	total.LikelyDuplicates += row.Counts[LikelyDuplicate].GetCount()
	total.NotUnderstood += row.Counts[NotUnderstood].GetCount()
	total.Dropped += row.Counts[Rejected].GetCount() + row.Counts[IgnoredLogs].GetCount()
	t[sender] = total
}

// Totals returns a copy of a tenant's totals. It always has OtherService.
func (t *Table) Totals(tenant graph.Tenant) Totals {
	copied := Totals{{Service: OtherService}: {}}
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.Copy(copied, t.totals[tenant])
	return copied
}
