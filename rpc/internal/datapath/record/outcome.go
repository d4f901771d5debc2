package record

// This file stores the outcomes of calls and spans. [request.Ending] decides them.

import (
	"cmp"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// setCallOutcome adds the outcome of one report to a response. A failure outranks an interruption, and an interruption
// outranks a success. It returns the report's finish reason, which is the stated one unless that is empty or
// contradicts the outcome.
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

// AbandonUnanswered marks the calls of some model spans as abandoned, unless a report of the call shows a reply or
// another outcome.
func AbandonUnanswered(t *txn.Txn, traceID string, spanIDs []string) error {
	const callsAtOnce = 16
	for some := range slices.Chunk(spanIDs, callsAtOnce) {
		err := txn.RunDraft(t, func(d *txn.Draft) {
			for _, id := range some {
				presumeAbandoned(d, d.Newest(recorded.ChoiceKey(traceID, id, 0)))
			}
		})
		if err != nil {
			return err
		}
		if err := FailTimedOut(t, traceID, some); err != nil {
			return err
		}
	}
	return nil
}

// presumeAbandoned marks a response as abandoned if no report shows a reply or another outcome. It changes nothing in a
// session that is closed or under a legal hold.
func presumeAbandoned(d *txn.Draft, response *pb.Node) {
	isUndecided := stored.Call(response) != nil && stored.Outcome(response) == stored.Succeeded && !showsReply(response)
	if !isUndecided {
		return
	}
	n := d.Edit(response)
	if session := d.Session(response.SessionId); n != nil && session != nil && session.Active {
		n.Recording.Outcome = stored.Abandoned
		d.Put(n, "")
	}
}

// isPresumedAbandoned reports whether presumeAbandoned set the outcome of a response. A cancellation that the sender
// reported differs in that it always states a finish reason.
func isPresumedAbandoned(n *pb.Node) bool {
	return n.Recording.Outcome == stored.Abandoned && stored.Unstated(n, recorded.FinishField)
}

// showsReply reports whether any report of a response had an output, tokens or a finish reason.
func showsReply(n *pb.Node) bool {
	return n.Recording.Call.OutputDigest != nil || recorded.TotalTokens(n) > 0 || !stored.Unstated(n, recorded.FinishField)
}
