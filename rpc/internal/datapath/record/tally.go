package record

// This file counts the calls of each sender as they are committed.

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// countCall counts the call that was just planned.
func (p *planner) countCall(c *Call, isNew bool) {
	sender := tally.Sender{Service: c.Service, Instrumentation: c.Instrumentation}
	id := p.result.NodeID
	if p.result.Merged {
		p.countOnCommit(sender, tally.Merged, id)
	} else if isNew {
		p.countOnCommit(sender, tally.Recorded, id)
	}
	if p.result.LikelyDuplicateOf != "" && !c.Amendment {
		p.countOnCommit(sender, tally.LikelyDuplicate, id)
	}
	if c.usageProblem != "" {
		p.countOnCommit(sender, tally.Tokens, id)
	}
}

// countSpan counts a new span if it is an embedding or reranking call.
func (p *planner) countSpan(s *Span, n *pb.Node) {
	if stored.Span(n).GetTokenUsage() != nil {
		p.countOnCommit(s.Sender, tally.Recorded, n.Id)
	} else if s.TokenUsage != nil {
		p.countOnCommit(s.Sender, tally.Merged, n.Id)
	}
}

// countOnCommit counts an outcome when a node is written. A report that is sent again writes nothing.
func (p *planner) countOnCommit(sender tally.Sender, outcome, nodeID string) {
	if write := p.pending[nodeID]; write != nil {
		write.OnCommit = append(write.OnCommit, func() { p.txn.Tally().AddCall(sender, outcome, nodeID) })
	}
}
