package stored

import (
	"cmp"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The outcomes of a step. Only Paused and Abandoned are stored by name; they are the interruptions.
const (
	Succeeded = "succeeded"
	Failed    = "failed"
	Paused    = "paused"
	Abandoned = "abandoned"
)

// SentError is the sent status of a span that its sender marked as an error.
const SentError = "error"

// SentErrorMetadata holds the error that the sender reported for a call or a tool invocation that did not fail.
const SentErrorMetadata = "sent_error"

// IsInterruption reports whether an outcome is Paused or Abandoned.
func IsInterruption(outcome string) bool { return outcome == Paused || outcome == Abandoned }

// Interruption returns Paused or Abandoned if a response, a tool invocation or a span ended that way, or else "".
func Interruption(n *pb.Node) string {
	return cmp.Or(n.GetRecording().GetOutcome(), Span(n).GetOutcome())
}

// Outcome returns how a response, a tool invocation or a span ended. It is empty for an invocation that has not.
func Outcome(n *pb.Node) string {
	tool := n.GetToolInvocation()
	callFailed := Call(n).GetFailed() || n.GetResponse().GetMetadata().GetFinishReason() == "error"
	switch {
	case callFailed, Span(n).GetFailed(), tool.GetStatus() == "failed":
		return Failed
	case tool != nil && tool.Status != "success":
		return Interruption(n)
	}
	return cmp.Or(Interruption(n), Succeeded)
}

// SentErrorOf returns the error that the sender reported for a response or a tool invocation that was interrupted, or "".
func SentErrorOf(n *pb.Node) string {
	if Interruption(n) == "" {
		return ""
	}
	return cmp.Or(n.GetResponse().GetMetadata().GetCustom()[SentErrorMetadata], n.GetToolInvocation().GetMetadata()[SentErrorMetadata])
}

// EndedInError reports whether an error ended the call of a response, be it a failure or a cancellation.
func EndedInError(n *pb.Node) bool { return Call(n).GetFailed() || SentErrorOf(n) != "" }
