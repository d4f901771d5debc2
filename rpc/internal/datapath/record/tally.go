package record

// This file counts the calls of each sender as they are committed.

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// countCall counts a planned call, whose response has an id.
func countCall(d *txn.Draft, c *request.Call, report *dedup.Report, id string) {
	sender := tally.Sender{Service: c.Service, Instrumentation: c.Instrumentation}
	if report.Merged {
		countOnCommit(d, sender, tally.Merged, id)
	} else if report.Known == nil {
		countOnCommit(d, sender, tally.Recorded, id)
	}
	if report.LikelyDuplicateOf != "" && !c.Amendment {
		countOnCommit(d, sender, tally.LikelyDuplicate, id)
	}
	if c.RawStream {
		countOnCommit(d, sender, tally.NotUnderstood, id)
	}
	if c.UsageProblem != "" {
		countOnCommit(d, sender, tally.Tokens, id)
	}
}

// countSpan counts a new span if it is an embedding or reranking call, or states the tokens of other calls.
func countSpan(d *txn.Draft, s *request.Span, n *pb.Node) {
	if stored.Span(n).GetTokenUsage() != nil {
		countOnCommit(d, s.Sender, tally.Recorded, n.Id)
	} else if s.TokenUsage != nil {
		countOnCommit(d, s.Sender, tally.Merged, n.Id)
	} else if stored.Span(n).GetStatedUsage() != nil && !s.OfCall {
		countOnCommit(d, s.Sender, tally.StatedTotal, n.Id)
	}
}

// countOnCommit counts an outcome when a node is written. A report that is sent again writes nothing.
func countOnCommit(d *txn.Draft, sender tally.Sender, outcome, nodeID string) {
	if write := d.StepOf(nodeID); write != nil {
		write.OnCommit = append(write.OnCommit, func() { d.Txn.Tally().AddCall(sender, outcome, nodeID) })
	}
}
