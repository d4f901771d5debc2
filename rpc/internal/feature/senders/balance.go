package senders

import (
	"cmp"
	"fmt"
	"slices"

	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// unbalanced is the finding for a span that states more tokens than the calls below it have. It is derived on each read,
// because those calls may arrive after the span.
const unbalanced = "unbalanced"

// maxBalanceReads bounds the nodes and index ranges that a report reads to balance spans. The senders share it equally.
const maxBalanceReads = 200_000

// countUnbalanced checks the remembered spans and calls of a sender, latest first, until it has made some reads.
func (r *reporter) countUnbalanced(row *peerpb.SenderCounts, reads int) {
	for _, call := range slices.Backward(slices.Concat(row.Calls, row.Totals)) {
		if reads <= 0 {
			return
		}
		tokens, made := r.remainder(r.node(call.NodeId))
		reads -= made
		if tokens > 0 {
			tally.AddCount(row, unbalanced, &peerpb.SenderCount{Count: 1, LastSeen: call.Time, Example: &tally.Reference{NodeId: call.NodeId}})
		}
	}
}

// remainder returns the tokens of a span, or of the span of a response, that no call below it has. n may be nil.
func (r *reporter) remainder(n *pb.Node) (tokens int64, reads int) {
	call, span := stored.Call(n), stored.Span(n)
	spanID := cmp.Or(call.GetSpanId(), span.GetSpanId())
	if spanID == "" {
		return 0, 0
	}
	d := r.snap.Draft()
	tokens = dedup.BalanceOf(d, cmp.Or(call.GetTraceId(), span.GetTraceId()), spanID).Remainder()
	r.err = cmp.Or(r.err, d.Err)
	return tokens, d.Reads()
}

func (r *reporter) describeRemainder(n *pb.Node) string {
	tokens, _ := r.remainder(n)
	return fmt.Sprintf("the span states %d tokens more than the calls below it", tokens)
}
