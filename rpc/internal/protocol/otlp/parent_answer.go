package otlp

// This file gives a call whose span has no output the answer or the failure of its parent span.

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const (
	// maxSiblings bounds the kept spans that are read to find the last step below a parent.
	maxSiblings = 16
	// maxAnswerDelay is how long after a call its parent may end, and still have only passed on its answer.
	maxAnswerDelay = time.Second
)

// noReplyWarning is stored with a span, and is compared when its parent arrives.
const noReplyWarning = "the span has neither a reply nor an error; the call takes the answer or the failure of the parent span"

// setOutcome notes what the warnings of a call's span say about its reply.
func (l *link) setOutcome(warnings []*pb.Warning) {
	l.unanswered = hasReason(warnings, noAnswer)
	l.mayHaveFailed = slices.ContainsFunc(warnings, func(w *pb.Warning) bool { return w.Message == noReplyWarning })
}

// mayAnswer reports whether a span that is no call may have the answer of one, without decoding anything.
func (s *span) mayAnswer() bool {
	if s.failed || s.partial || s.isInfrastructure() {
		return false
	}
	return s.hasOutput() || s.value(spanOutput) != nil || s.value(rawReply) != nil || s.hasForeignMessages()
}

// findAnswers sets the answers that the request's spans give to calls below them, or take from spans above them.
func (t *trace) findAnswers(kept recorded.Trace) error {
	t.answers = nil
	own := map[string]*request.Call{}
	for _, c := range t.calls {
		own[c.SpanID] = c
	}
	lastSteps := map[string]*link{} // by the id of the parent
	for _, l := range t.arrived.Links {
		if l.source != nil {
			lastSteps[l.Span] = nil
			l.source.addToolCallIDs(own[l.Parent])
		} else if l.unanswered && l.Parent != "" {
			lastSteps[l.Parent] = nil
		} else if l.Failed && !l.Call {
			lastSteps[l.Span] = nil
		}
	}
	parents := slices.Sorted(maps.Keys(lastSteps))
	for _, id := range parents {
		if err := t.addKept(kept.Below(id), maxSiblings, nil); err != nil {
			return err
		}
	}
	for _, l := range t.links {
		last, wanted := lastSteps[l.Parent]
		if wanted && (last == nil || cmp.Or(l.End.Compare(last.End), strings.Compare(l.Span, last.Span)) > 0) {
			lastSteps[l.Parent] = l
		}
	}
	for _, id := range parents {
		parent, l := t.links[id], lastSteps[id]
		if parent == nil || parent.Call || l == nil || !l.unanswered || parent.End.Sub(l.End).Abs() > maxAnswerDelay {
			continue
		}
		if parent.Failed && l.mayHaveFailed {
			t.amend(l, own[l.Span]).Error = "no reply, and the parent span failed"
			continue
		}
		s, err := parent.content(kept)
		if err != nil {
			return err
		}
		if s != nil {
			t.addAnswer(l, own[l.Span], s.answer())
		}
	}
	return nil
}

// addAnswer gives an answer to the call of a link. own is that call if the request has it.
func (t *trace) addAnswer(l *link, own *request.Call, answer []message.Message) {
	if len(answer) != 1 || answer[0].Role != message.Assistant {
		return
	}
	t.amend(l, own).Output = answer
}

// amend returns the report that completes the call of a link: own, or a new amendment if that is nil.
func (t *trace) amend(l *link, own *request.Call) *request.Call {
	if own == nil {
		own = &request.Call{Amendment: true, TraceID: t.id, SpanID: l.Span, End: l.End}
		t.answers = append(t.answers, own)
	}
	return own
}

// addToolCallIDs completes the call above a span that repeats its reply. Without their ids, the tool calls would not match
// their copies in the next input. c may be nil.
func (s *span) addToolCallIDs(c *request.Call) {
	if c == nil || len(c.Output) != 1 || len(c.Output[0].ToolCalls) == 0 || c.Output[0].ToolCalls[0].ID != "" {
		return
	}
	calls, answer := c.Output[0].ToolCalls, s.answer()
	if len(answer) == 1 && len(answer[0].ToolCalls) >= len(calls) && answer[0].ToolCalls[0].Name == calls[0].Name {
		c.Output[0].ToolCalls = answer[0].ToolCalls
		c.MarkHandoffs(nil, true)
	}
}

// content returns the span of a link with its attributes, or nil if it has no answer.
func (l *link) content(kept recorded.Trace) (*span, error) {
	if l.source != nil || l.Failed {
		return l.source, nil
	}
	n, err := kept.Span(l.Span)
	if n == nil || stored.Span(n).GetKind() == "tool" || hasReason(stored.Span(n).GetWarnings(), cutByServer) {
		return nil, err
	}
	text, whole, err := (&stored.SpanReader{Read: stored.In(kept.View)}).Text(n)
	if !whole {
		return nil, err
	}
	s := &span{attributes: object{"output.value": text.Output}}
	for key, value := range stored.Span(n).GetAttributes() {
		s.attributes[key] = value
	}
	return s, err
}

// answer returns the model's reply that a span has. Bare text counts only on an agent: a chain may have rewritten it.
func (s *span) answer() []message.Message {
	s = &span{attributes: s.attributes, events: s.events, bodies: map[string]any{}} // the span's warnings are final
	if messages := s.gather(false).answer; messages != nil {
		return messages
	}
	if messages := asOutput(s.statedOutput("")); len(messages) > 0 && len(s.warnings) == 0 {
		return messages[len(messages)-1:]
	}
	text := unquote(cmp.Or(s.text(spanOutput), s.text(rawReply)))
	if s.kind() != agentSpan || isAbsent(text) || isSerialized(text) {
		return nil
	}
	return []message.Message{message.NewText(message.Assistant, text)}
}
