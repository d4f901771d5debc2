package importer

// This file decides which events of a chat add to the calls that are stored under its key. Say a chat was imported with two
// answers. Now it has a third, and the result of a tool call of the second. The first is not sent. The second is sent with the id
// of its stored response, which gets the result. The third is sent as a new call that follows it.

import (
	"cmp"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// leaveStoredCalls marks the events that add nothing, and makes the others name the calls that they complete.
func (r *chatRecorder) leaveStoredCalls(c *translatedChat) {
	var outdated string // a session that keeps other times than the file has
	// Session metadata is sent only with an event, so one must be sent even if all are stored.
	needsMetadata := c.addsToSession()
	for _, a := range c.answers {
		switch {
		case a.isStored, a.isRefused:
			continue
		case a.Turn == nil:
			a.isStored = !needsMetadata && c.hasEnd(a)
		case a.call != nil:
			a.referToCall(needsMetadata)
			if !a.call.isLive && a.hasOwnTime && a.distance(a.call) != 0 {
				outdated = a.call.Session
			}
		case c.chat.GrownTo != "":
			a.Answer.Call.Metadata[records.SourceKey] = c.chat.GrownTo // see records.Identifier
		}
		c.followEarlierRows(a)
		needsMetadata = needsMetadata && a.isStored
		followsUnsentCall := a.previous != nil && a.previous.isStored && a.previous.call != nil
		if followsUnsentCall && !a.previous.isStoredByID() { // the server knows it only by its stored id
			a.ChatCall().PreviousCallId = a.previous.call.id
		}
	}
	if slices.ContainsFunc(c.answers, func(a *answer) bool { return a.isStored }) {
		for _, s := range c.stored.sessions {
			r.run.recorder.session(s.ID)
		}
	}
	if outdated != "" {
		r.notes.add(c.source, unstoredNote, outdated)
	}
	if other := c.otherVersion(); other != nil {
		r.notes.add(c.source, twoVersionsNote, other.Session)
	}
	c.addMissingInputs()
}

// followEarlierRows makes the first event of a later excerpt continue the last stored answer. If the excerpt begins with an
// answer, its input is the question that the earlier rows ended with.
func (c *translatedChat) followEarlierRows(a *answer) {
	isFirst := a.previous == nil && a.call == nil
	if !isFirst || !c.conversation.Excerpt || !c.stored.precedes(stored.TimeOrZero(c.chat.Session.CreatedAt)) {
		return
	}
	if lastQuestion(a.Input) == nil {
		question := latest(c.stored.prompts)
		endsWithQuestion := question != nil && question.Time == c.stored.last && len(c.stored.below[question.ID]) == 0
		if a.Turn == nil || !endsWithQuestion || !isVerbatim(question) {
			return
		}
		a.Answer.Call.Input = conversation.Question(question.Text)
	}
	if last := latest(c.stored.responses); last != nil {
		a.ChatCall().PreviousCallId = stored.Call(last.Call).GetCallId()
	}
}

// latest returns the last node with the latest time, or nil.
func latest(nodes []*records.NodeFacts) (last *records.NodeFacts) {
	for _, n := range nodes {
		if last == nil || n.Time >= last.Time {
			last = n
		}
	}
	return last
}

// isVerbatim reports whether a node has the text that was sent, and so matches it again.
func isVerbatim(n *records.NodeFacts) bool {
	return !n.Evicted && !mask.In(n.Text) && len(n.Text) <= comparedBytes
}

// addMissingInputs adds an event for each question that is new although its answer is stored. An excerpt may have begun with
// that answer, and the input of a stored call does not change.
func (c *translatedChat) addMissingInputs() {
	texts := map[string]bool{}
	for _, p := range c.stored.prompts {
		texts[p.Text] = true
	}
	isMissing := func(t *records.Turn) bool {
		return t.Role == message.User && !texts[t.Prompt.Content] && !c.stored.hasPrompt(c.chat, t.Prompt)
	}
	for _, a := range c.answers {
		isImported := a.call != nil && !a.call.isLive && !a.call.Evicted
		hasSameInput := isImported && a.isStoredByID() && a.Time == nil // the id of an undated answer depends on its input
		if !isImported || hasSameInput || !slices.ContainsFunc(a.Input, isMissing) {
			continue
		}
		call := a.Answer.Call
		input := &pb.ImportAnswer{Id: a.Answer.Id + "-input", Prompts: a.Answer.Prompts, OtherUsers: a.Answer.OtherUsers}
		input.Unanswered = &pb.RecordCallRequest{
			SessionKey: call.SessionKey, SessionMetadata: call.SessionMetadata, PreviousCallId: call.PreviousCallId,
			Input: call.Input, StartTime: cmp.Or(a.Answer.PromptTime, a.Time),
		}
		c.answers = append(c.answers, &answer{Event: records.Event{Where: a.Where, Answer: input, Time: a.Time}})
	}
}

// addsToSession reports whether a session that is not archived lacks the key, a user or the private mark of the chat.
func (c *translatedChat) addsToSession() bool {
	return slices.ContainsFunc(c.stored.sessions, func(s *records.StoredSession) bool {
		lacksUser := len(c.chat.Users) > 1 || len(c.chat.Users) == 1 && !c.stored.hasUser()
		lacksMark := stored.HasPrivateMark(c.chat.Session.Metadata) && !stored.HasPrivateMark(s.Metadata)
		return !s.Archived && (lacksUser || lacksMark || s.Metadata[recorded.SessionKeyMetadata] == "")
	})
}

// hasEnd reports whether an unanswered input is stored. The server would store it again in the successor of a session that
// is closed or archived.
func (c *translatedChat) hasEnd(a *answer) bool {
	if question := lastQuestion(a.Input); question != nil {
		return c.stored.hasPrompt(c.chat, question)
	}
	if a.previous != nil {
		return a.previous.isStored
	}
	return c.stored.sessions != nil
}

// isStoredByID reports whether the server can find the call of a paired answer by the answer's derived id.
func (a *answer) isStoredByID() bool {
	return stored.HasKey(a.call.Call, recorded.CallKey(a.Answer.Id, 0))
}

// referToCall marks an answer as stored, or makes it name its call. mustSend says that its session needs some event.
func (a *answer) referToCall(mustSend bool) {
	c := a.call
	// The next answer can refer to a call by a derived id. If the call has none, this answer is sent to give it one.
	canBeNamed := a.isStoredByID() || !c.isLive && strings.HasPrefix(c.id, recorded.DerivedCallPrefix)
	isOtherState := !a.isStoredByID() && !c.isLive && !a.agrees(c)
	switch {
	case c.Evicted, isOtherState && !a.extends(c):
		a.isStored = true
	case isOtherState:
		a.Answer.ResponseId = c.ID
		a.Answer.Completes = true
	case canBeNamed && !mustSend && !a.hasOtherValues():
		a.isStored = true
	default:
		a.Answer.ResponseId = c.ID
	}
}
