package request

import (
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

// A Refusal is a plugin's refusal of a part of a call.
type Refusal struct{ Field, Reason string }

// Notes list the parts of a call, an execution or a span that were not stored as sent.
type Notes struct {
	// Refused lists the parts that plugins refused.
	Refused  []Refusal
	Warnings []*pb.Warning
}

// Warn adds a warning, once. The message reaches logs, so it must quote no content, key or user.
func (n *Notes) Warn(reason, message string) {
	if !slices.ContainsFunc(n.Warnings, func(w *pb.Warning) bool { return w.Message == message }) {
		n.Warnings = append(n.Warnings, &pb.Warning{Reason: reason, Message: message})
	}
}

// WarnHeld warns that a legal hold has prevented a change.
func (n *Notes) WarnHeld() {
	n.Warn(recorded.HeldReason, "the session is under a legal hold, so this report changed no stored record")
}
