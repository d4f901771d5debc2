package record

// This file stores the outcomes of calls and spans. [request.Ending] decides them.

import (
	"cmp"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

func keepsOutcomes(d *txn.Draft) bool { return d.Snap.System().FeatureLevel >= txn.OutcomeLevel }

// outcomeOf returns the outcome of a call that the cluster can store.
func outcomeOf(d *txn.Draft, c *request.Call) string {
	switch {
	case keepsOutcomes(d):
		return c.Outcome()
	case c.Error != "":
		return stored.Failed
	}
	return stored.Succeeded
}

// revertToSentStatus removes what a cluster below [txn.OutcomeLevel] cannot store.
func revertToSentStatus(s *pb.StoredSpan) {
	s.Failed = s.Failed || s.SentStatus == stored.SentError
	if !s.Failed {
		s.Error = ""
	}
	s.Outcome = ""
	s.SentStatus = ""
	s.TimedOut = false
}

// setCallOutcome adds the outcome of one report to a response. A failure outranks an interruption, and that a success. It returns
// the report's finish reason, which is the stated one unless that is empty or contradicts the outcome.
func setCallOutcome(n *pb.Node, outcome, stated string) (reason string) {
	r := n.Recording
	switch {
	case outcome == stored.Failed:
		if metadata := n.GetResponse().Metadata; r.Outcome != "" && metadata.FinishReason == r.Outcome {
			metadata.FinishReason = "error"
		}
		r.Call.Failed = true
		r.Outcome = ""
		return cmp.Or(stated, "error")
	case stored.IsInterruption(outcome) && stored.Outcome(n) != stored.Failed:
		r.Outcome = outcome
		if stated == "" || stated == "error" {
			return outcome
		}
	}
	return stated
}
