// Package tally counts each sender's ingestion results in the memory of one node.
//
// It holds names of programs, counts and references, but no content, and its size is bounded for each tenant. It knows
// neither the graph nor the other nodes: package senders reads those.
package tally

import (
	"cmp"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// The outcomes that are counted, beside the reasons of warnings.
const (
	Received        = "received"
	Recorded        = "recorded"
	Merged          = "merged"
	LikelyDuplicate = "likely_duplicate"
	NotUnderstood   = "not_understood"
	Rejected        = "rejected"
	IgnoredLogs     = "ignored_logs"
	MetricPoints    = "metric_points"
	// OtherSpans are no model calls.
	OtherSpans = "other_spans"
	// StatedTotal is a span that states tokens and is not a call.
	StatedTotal = "stated_total"
	// Tokens is also the reason of a warning.
	Tokens = "tokens"
)

// OutcomeOf returns the outcome that the reason of a warning counts as.
func OutcomeOf(reason string) string {
	if reason == "unreadable" {
		return NotUnderstood
	}
	return reason
}

// A Sender is one instrumentation in one service.
type Sender struct{ Service, Instrumentation string }

// Compare orders senders by service, then by instrumentation.
func (s Sender) Compare(other Sender) int {
	return cmp.Or(strings.Compare(s.Service, other.Service), strings.Compare(s.Instrumentation, other.Instrumentation))
}

// A Reference leads to an example. It must not be modified once it is counted.
type Reference = peerpb.SenderReference

// A Tally has the counts of one request, and is not safe for concurrent use. A nil Tally counts nothing.
type Tally struct {
	// Instrumentation is that of the senders that name none.
	Instrumentation string

	table  *Table
	tenant graph.Tenant
	now    int64
	// items count only if the request succeeds, because it is sent again otherwise. committed count in any case, because
	// the next attempt finds them stored.
	items, committed Rows
}

// Add counts items with an outcome. example may be nil.
func (t *Tally) Add(s Sender, outcome string, items int, example *Reference) {
	if t != nil && items > 0 {
		AddCount(t.row(t.items, s), outcome, &peerpb.SenderCount{Count: int64(items), LastSeen: t.now, Example: example})
	}
}

// AddCall counts an outcome of a call whose node is committed.
func (t *Tally) AddCall(s Sender, outcome, nodeID string) {
	if t == nil {
		return
	}
	row := t.row(t.committed, s)
	AddCount(row, outcome, &peerpb.SenderCount{Count: 1, LastSeen: t.now, Example: &Reference{NodeId: nodeID}})
	if outcome == Recorded || outcome == Merged {
		row.Calls = append(row.Calls, &peerpb.SenderCall{NodeId: nodeID, Time: t.now})
	}
	if outcome == StatedTotal {
		row.Totals = append(row.Totals, &peerpb.SenderCall{NodeId: nodeID, Time: t.now})
	}
}

func (t *Tally) row(rows Rows, s Sender) *peerpb.SenderCounts {
	s.Service = truncate.Bytes(s.Service, graph.MaxNameBytes)
	s.Instrumentation = truncate.Bytes(cmp.Or(s.Instrumentation, t.Instrumentation), graph.MaxNameBytes)
	if rows[s] == nil && len(rows) >= MaxSenders {
		s = Sender{Service: OtherService}
	}
	row := rows.row(s)
	row.LastSeen = t.now
	return row
}

// End adds the counts to the table. err is the error of the whole request.
func (t *Tally) End(err error) {
	if t == nil {
		return
	}
	if err == nil {
		for _, row := range t.items {
			t.committed.Add(row)
		}
	}
	t.table.add(t.tenant, t.committed)
}
