package otlp

// This file joins the events of a coding client with the prompt of their turn, which often came in another request.

import (
	"slices"
	"sort"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// maxTurnRoots bounds the stored spans of a trace, the latest first, among which prompts are looked for.
const maxTurnRoots = 100

// maxOverlap is how long a call may stream after its tool began. It is well below graph.MaxAhead.
const maxOverlap = time.Minute

// A turn is the span of a user's prompt.
type turn struct {
	spanID, prompt string
	start          time.Time
}

// input returns the prompt as the input of a call, or nil if the client did not send its text.
func (t turn) input() []message.Message {
	if t.prompt == "" {
		return nil
	}
	return []message.Message{message.NewText(message.User, t.prompt)}
}

// turns are in the order of their start.
type turns []turn

// at returns the turn that was in progress at a time, or the zero turn.
func (all turns) at(t time.Time) turn {
	next := sort.Search(len(all), func(i int) bool { return all[i].start.After(t) })
	if next == 0 {
		return turn{}
	}
	return all[next-1]
}

// addClientSpans adds the events of coding clients as spans.
func (r *Request) addClientSpans(store *txn.Txn) error {
	if len(r.clientEvents) == 0 {
		return nil
	}
	byTrace := map[string]turns{}
	for _, e := range r.clientEvents {
		known := byTrace[e.traceID]
		if e.step == promptStep {
			// Later requests read the prompt as plugins left it in its span, and only equal texts are one prompt.
			if err := record.ScreenPendingTexts(store, []*string{&e.text}); err != nil {
				return err
			}
			known = append(known, turn{e.id, e.text, e.start})
		}
		byTrace[e.traceID] = known
	}
	err := store.View(func(snap *txn.Snapshot) error {
		for id, own := range byTrace {
			all, err := r.loadTurns(record.Trace{View: snap.Graph, ID: id}, own)
			if err != nil {
				return err
			}
			byTrace[id] = all
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, e := range r.clientEvents {
		r.addClientSpan(e, byTrace[e.traceID].at(e.end))
	}
	return nil
}

// loadTurns returns the turns of a trace, with the request's own. It amends the calls that arrived before their prompt.
func (r *Request) loadTurns(t record.Trace, own turns) (turns, error) {
	texts := stored.SpanReader{Read: stored.In(t.View)}
	var all turns
	var early []*pb.StoredSpan
	seen := 0
	for n, err := range t.Below("") {
		if err != nil {
			return nil, err
		}
		switch s := stored.Span(n.Node); {
		case strings.HasSuffix(s.GetName(), ".user_prompt"):
			text, _, err := texts.Text(n.Node)
			if err != nil {
				return nil, err
			}
			all = append(all, turn{s.SpanId, text.Input, s.StartTime.AsTime()})
		case s.GetKind() == "llm" && len(own) > 0 && answersUser(s.Attributes[querySourceKey]):
			early = append(early, s)
		}
		seen++
		if seen == maxTurnRoots {
			break
		}
	}
	all = append(all, own...)
	slices.SortStableFunc(all, func(a, b turn) int { return a.start.Compare(b.start) })
	for _, s := range early {
		end := s.EndTime.AsTime()
		if input := all.at(end).input(); input != nil {
			r.addCall(&record.Call{Amendment: true, TraceID: t.ID, SpanID: s.SpanId, End: end, Input: input, Incomplete: true})
		}
	}
	return all, nil
}

func (r *Request) addCall(c *record.Call) {
	t := r.trace(c.TraceID)
	t.calls = append(t.calls, c)
}

func (r *Request) addClientSpan(e *clientEvent, in turn) {
	if e.step != promptStep {
		e.parentID = in.spanID
	}
	r.counter.sender = e.sender
	got := r.translate(e.span, nil)
	got.link.NoContent, got.kept.NoContent = false, false // no tool run needs to look for such calls
	if got.execution != nil {
		got.execution.Create = true // no call names its tools
		if e.overlapsCall {
			// An invocation joins the last call that ended before it, so it is dated later, with the same duration.
			delay := min(e.end.Sub(e.start), maxOverlap)
			got.execution.Start = e.start.Add(delay)
			got.execution.End = e.end.Add(delay)
		}
	}
	if c := got.call; c != nil {
		c.Incomplete = true
		if answersUser(e.attributes.text(querySourceKey)) {
			c.Input = in.input()
		}
		if e.attributes["duration_ms"] == nil {
			c.Start = time.Time{}
		}
	}
	r.addSpan(got)
	if e.step == answerStep && e.text != "" && e.callSpanID != "" {
		c := &record.Call{
			Service: e.sender.Service, Instrumentation: e.sender.Instrumentation, TraceID: e.traceID, SpanID: e.callSpanID, End: e.end,
			CallID: e.attributes.name("request_id"), Model: e.attributes.name("model"), Incomplete: true,
			Output: []message.Message{message.NewText(message.Assistant, e.text)},
		}
		got.link.apply(c)
		r.addCall(c)
	}
}
