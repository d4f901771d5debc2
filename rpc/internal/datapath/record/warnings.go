package record

// This file reports what a plan accepts but does not store as it was sent.

import (
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// warn adds a warning to the result. The message reaches logs, so it must quote no content, key or user.
func (p *planner) warn(reason, message string) {
	if !slices.ContainsFunc(p.result.Warnings, func(w *pb.Warning) bool { return w.Message == message }) {
		p.result.Warnings = append(p.result.Warnings, &pb.Warning{Reason: reason, Message: message})
	}
}

func (p *planner) warnHeld() {
	p.warn(recorded.HeldReason, "the session is under a legal hold, so this report changed no stored record")
}

// warnIfInOtherSession warns if the response of a call, which may be nil, stays in a session without the call's key.
func (p *planner) warnIfInOtherSession(c *call, response *pb.Node) {
	if response == nil || c.SessionKey == "" || c.SessionID != "" || c.SeveralUsers { // SeparateUsers follows
		return
	}
	if response.GetRecording().GetInferred() { // the call counts in its archived session
		return
	}
	merges := c.Reporter != recordCallReporter || p.result.hasOtherReports // see joinSessions
	if m := p.result.Merge; m != nil && merges {
		if _, _, ok := p.mergeable(*m); ok {
			return
		}
	}
	if !p.hasSessionKey(p.session(response.SessionId), c) {
		p.warn(recorded.OtherSessionReason, "the session key arrived after the call, which stays in session "+response.SessionId)
	}
}

// warnIfSecondUser warns when the metadata of a call first names a user other than that of the current session.
func (p *planner) warnIfSecondUser(sent, kept map[string]string) {
	for _, key := range subject.UserKeys() {
		if sent[key] == "" {
			continue
		}
		if p.withOtherSubjects(p.current.subjects, map[string]string{key: sent[key]}, kept) != p.current.subjects {
			p.warn(recorded.SecondUserReason, "the session already has another "+key+", to whom filters and usage attribute all its calls")
		}
	}
}
