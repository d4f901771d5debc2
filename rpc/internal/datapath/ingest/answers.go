package ingest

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

// NoReplyWarning is stored with a span, and is compared when its parent arrives.
const NoReplyWarning = "the span has neither a reply nor an error; the call takes the answer or the failure of the parent span"

// NoAnswerReason is the reason of the warning that a call succeeded, but its span has only the input and no output.
const NoAnswerReason = "no_answer"

// An AnswerReader returns the model's reply in a kept span, or nil. output is the span's whole output.
type AnswerReader func(s *pb.StoredSpan, output string) []message.Message

// SetOutcome derives the state of a call's reply from the warnings of its span.
func (l *Link) SetOutcome(warnings []*pb.Warning) {
	l.unanswered = HasReason(warnings, NoAnswerReason)
	l.mayHaveFailed = hasNoReply(warnings)
}

// findAnswers sets the answers that the request's spans give to calls below them, or take from spans above them.
func (t *trace) findAnswers(kept recorded.Trace, read AnswerReader) error {
	t.answers = nil
	own := map[string]*request.Call{}
	for _, c := range t.calls {
		own[c.SpanID] = c
	}
	lastSteps := map[string]*Link{} // by the id of the parent
	for _, l := range t.arrived.Links {
		if l.Answer != nil {
			lastSteps[l.Span] = nil
			l.addToolCallIDs(own[l.Parent])
		} else if l.unanswered && l.Parent != "" {
			lastSteps[l.Parent] = nil
		} else if l.endedEarly() && !l.Call {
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
		parent := t.links[id]
		l := lastSteps[id]
		lacksAnswer := l != nil && l.unanswered
		hasParentStep := parent != nil && !parent.Call
		if !lacksAnswer || !hasParentStep || parent.End.Sub(l.End).Abs() > maxAnswerDelay {
			continue
		}
		if parent.Failed && l.mayHaveFailed {
			c := t.amend(l, own[l.Span])
			c.Error = "no reply, and the parent span failed"
			c.SpanOutcome = stored.Failed
			continue
		}
		if parent.Outcome == stored.Abandoned && l.mayHaveFailed {
			c := t.amend(l, own[l.Span])
			c.Error = "no reply, and the parent span was cancelled"
			c.SpanOutcome = stored.Abandoned
			continue
		}
		answer, err := parent.answer(kept, read)
		if err != nil {
			return err
		}
		t.addAnswer(l, own[l.Span], answer)
	}
	return nil
}

// addAnswer gives an answer to the call of a link. own is the request's report of that call, or nil.
func (t *trace) addAnswer(l *Link, own *request.Call, answer []message.Message) {
	if len(answer) != 1 || answer[0].Role != message.Assistant {
		return
	}
	t.amend(l, own).Output = answer
}

// amend returns the report that completes the call of a link: own, or a new amendment if own is nil.
func (t *trace) amend(l *Link, own *request.Call) *request.Call {
	if own == nil {
		own = &request.Call{Amendment: true, TraceID: t.id, SpanID: l.Span, End: l.End}
		t.answers = append(t.answers, own)
	}
	return own
}

// addToolCallIDs copies the ids of tool calls from a span that repeats a reply to c, the call above it, which may be nil.
// Without their ids, the tool calls would not match their copies in the next input.
func (l *Link) addToolCallIDs(c *request.Call) {
	if c == nil || len(c.Output) != 1 {
		return
	}
	calls := c.Output[0].ToolCalls
	if len(calls) == 0 || calls[0].ID != "" {
		return
	}
	answer := l.Answer()
	if len(answer) == 1 && len(answer[0].ToolCalls) >= len(calls) && answer[0].ToolCalls[0].Name == calls[0].Name {
		c.Output[0].ToolCalls = answer[0].ToolCalls
		c.MarkHandoffs(nil, true)
	}
}

// answer returns the model's reply in the span of a link, or nil.
func (l *Link) answer(kept recorded.Trace, read AnswerReader) ([]message.Message, error) {
	if l.Answer != nil {
		return l.Answer(), nil
	}
	if l.endedEarly() {
		return nil, nil
	}
	n, err := kept.Span(l.Span)
	s := stored.Span(n)
	if s == nil || s.Kind == "tool" || HasReason(s.Warnings, recorded.CutReason) {
		return nil, err
	}
	text, whole, err := (&stored.SpanReader{Read: stored.In(kept.View)}).Text(n)
	if err != nil || !whole {
		return nil, err
	}
	return read(s, text.Output), nil
}
