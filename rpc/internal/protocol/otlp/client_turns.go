package otlp

// This file joins the events of a coding client with their prompt, provider and call, which often came in another request.

import (
	"cmp"
	"iter"
	"slices"
	"sort"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// maxRecentSpans bounds the stored spans of a trace, the latest first, among which prompts or requests are looked for.
const maxRecentSpans = 100

// A turn begins with the span of a user's prompt or, if spanID is empty, with the start of the conversation.
type turn struct {
	spanID, prompt string
	start          time.Time
	// host serves its calls. A prompt's span repeats it, because the start may no longer be among the recent spans.
	host string
}

// input returns the prompt as the input of a call, or nil if the client did not send its text.
func (t turn) input() []message.Message {
	if t.prompt == "" {
		return nil
	}
	m := message.NewText(message.User, t.prompt)
	m.Turn = t.spanID
	return []message.Message{m}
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

// timelineID is the same for the events of one derived trace, or of one turn in an application's trace.
func (e *clientEvent) timelineID() string { return e.traceID + e.turnID }

// A timeline is what the events with one timelineID refer to.
type timeline struct {
	// first is the first of those events in the request.
	first *clientEvent
	turns turns
	// requests are the times at which calls were sent, in ascending order.
	requests []time.Time
	// callEnds and toolEnds are the times at which calls and tool runs ended, in ascending order.
	callEnds, toolEnds []time.Time
	// isCut is true if older spans were not read.
	isCut bool
	// needsSteps is true if an event depends on stored requests, or changes stored calls below a prompt.
	needsSteps bool
	// hasHost is true if any turn has one.
	hasHost bool
}

// requestBefore returns when the last call before a time was sent, or the zero time.
func (l *timeline) requestBefore(t time.Time) time.Time {
	next, _ := slices.BinarySearchFunc(l.requests, t, time.Time.Compare)
	if next == 0 {
		return time.Time{}
	}
	return l.requests[next-1]
}

// followsUnendedCall reports whether the call before the one that was sent at a time ran tools and never ended.
func (l *timeline) followsUnendedCall(sent time.Time) bool {
	previous := l.requestBefore(sent)
	call, _ := slices.BinarySearchFunc(l.callEnds, previous, time.Time.Compare)
	tool := sort.Search(len(l.toolEnds), func(i int) bool { return l.toolEnds[i].After(previous) })
	hasEnded := call < len(l.callEnds) && !l.callEnds[call].After(sent)
	mayHaveEnded := hasEnded || l.isCut && call == 0
	ranTools := tool < len(l.toolEnds) && l.toolEnds[tool].Before(sent)
	return !previous.IsZero() && !mayHaveEnded && ranTools
}

// addClientSpans adds the events of coding clients as spans.
func (r *Request) addClientSpans(store *txn.Txn) error {
	if len(r.clientEvents) == 0 {
		return nil
	}
	if err := store.View(r.placeEmbedded); err != nil {
		return err
	}
	timelines := map[string]*timeline{}
	for _, e := range r.clientEvents {
		l := cmp.Or(timelines[e.timelineID()], &timeline{first: e})
		timelines[e.timelineID()] = l
		if e.overlapsCall || e.step == requestStep || e.host != "" {
			l.needsSteps = true
		}
		switch e.step {
		case promptStep:
			// Later requests read the prompt as plugins left it in its span, and only equal texts are one prompt.
			if err := ingest.ScreenTexts(store, &e.text); err != nil {
				return err
			}
			l.turns = append(l.turns, turn{spanID: e.id, prompt: e.text, start: e.start})
		case startStep:
			l.turns = append(l.turns, turn{start: e.start, host: e.host})
		case requestStep:
			l.requests = append(l.requests, e.end)
		case callStep:
			l.callEnds = append(l.callEnds, e.end)
		case toolStep:
			l.toolEnds = append(l.toolEnds, e.end)
		}
	}
	err := store.View(func(snap *txn.Snapshot) error {
		for _, l := range timelines {
			if err := r.loadTimeline(recorded.Trace{View: snap.Graph, ID: l.first.traceID}, l); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, e := range r.clientEvents {
		if l := timelines[e.timelineID()]; e.step != startStep || l.hasHost { // otherwise every launch would make a session
			r.addClientSpan(e, l)
		}
	}
	return nil
}

// loadTimeline adds what is stored to the request's own timeline. It amends the calls that arrived before their prompt or
// their host.
func (r *Request) loadTimeline(t recorded.Trace, l *timeline) error {
	if l.first.isEmbedded {
		return r.loadEmbedded(t, l)
	}
	hasNewTurn := len(l.turns) > 0
	hasNewHost := slices.ContainsFunc(l.turns, func(own turn) bool { return own.host != "" })
	calls, err := l.load(t, t.Below(""), true)
	if err != nil {
		return err
	}
	if l.needsSteps {
		below, err := l.load(t, t.Spans(""), false)
		if err != nil {
			return err
		}
		if hasNewHost {
			calls = append(calls, below...)
		}
	}
	l.order()
	if hasNewTurn {
		r.amendCalls(calls, l)
	}
	return nil
}

// amendCalls gives stored calls the prompts and the hosts of their turns.
func (r *Request) amendCalls(calls []*pb.StoredSpan, l *timeline) {
	for _, s := range calls {
		end := s.EndTime.AsTime()
		if in := l.turns.at(end); in.prompt+in.host != "" {
			r.batch.AddCall(&request.Call{Amendment: true, TraceID: s.TraceId, SpanID: s.SpanId, End: end, Input: in.input(), Host: in.host, Incomplete: true})
		}
	}
}

// load adds the latest of some spans, either the roots or the others, and returns those of calls that answer the user.
func (l *timeline) load(t recorded.Trace, spans iter.Seq2[stored.Node, error], roots bool) (calls []*pb.StoredSpan, _ error) {
	texts := stored.SpanReader{Read: stored.In(t.View)}
	seen := 0
	for n, err := range spans {
		if err != nil || seen == maxRecentSpans {
			l.isCut = true
			return calls, err
		}
		seen++
		switch s := stored.Span(n.Node); {
		case roots != (s.GetParentSpanId() == ""):
		case strings.HasSuffix(s.GetName(), ".user_prompt"):
			text, _, err := texts.Text(n.Node)
			if err != nil {
				return nil, err
			}
			l.turns = append(l.turns, turn{spanID: s.SpanId, prompt: text.Input, start: s.StartTime.AsTime(), host: s.Host})
		case strings.HasSuffix(s.GetName(), ".conversation_starts"):
			l.turns = append(l.turns, turn{start: s.StartTime.AsTime(), host: s.Host})
		case s.GetKind() == "chain" && strings.HasSuffix(s.Name, "_request"):
			l.requests = append(l.requests, s.EndTime.AsTime())
		case s.GetKind() == "llm" && answersUser(s.Attributes[querySourceKey]):
			calls = append(calls, s)
			l.callEnds = append(l.callEnds, s.EndTime.AsTime())
		case s.GetKind() == "tool":
			l.toolEnds = append(l.toolEnds, s.EndTime.AsTime())
		}
	}
	return calls, nil
}

// order sorts a timeline, and passes the host of each start on to the prompts after it.
func (l *timeline) order() {
	slices.SortFunc(l.requests, time.Time.Compare)
	slices.SortFunc(l.callEnds, time.Time.Compare)
	slices.SortFunc(l.toolEnds, time.Time.Compare)
	slices.SortStableFunc(l.turns, func(a, b turn) int { // at equal times a start comes first
		return cmp.Or(a.start.Compare(b.start), cmp.Compare(a.spanID, b.spanID), cmp.Compare(a.prompt, b.prompt))
	})
	for i, t := range l.turns {
		if i > 0 && t.spanID != "" {
			l.turns[i].host = cmp.Or(t.host, l.turns[i-1].host)
		}
		l.hasHost = l.hasHost || t.host != ""
	}
}

func (r *Request) addClientSpan(e *clientEvent, l *timeline) {
	in := l.turns.at(e.end)
	isRoot := e.step == promptStep || e.step == startStep
	if !isRoot && !e.isEmbedded {
		e.parentID = in.spanID
	}
	if e.step == requestStep && l.followsUnendedCall(e.end) {
		e.warn(tokens, ingest.UnendedCallWarning)
	}
	r.counter.sender = e.sender
	got := r.translate(e.span, nil)
	// No tool run needs to look for such calls.
	got.link.NoContent = false
	got.kept.NoContent = false
	if isRoot {
		got.kept.Host = in.host
	}
	if got.execution != nil {
		got.execution.Create = true // no call names its tools
		got.execution.Streamed = e.overlapsCall
		got.execution.ReportedTwice = e.client.hasSpans
		got.execution.Requested = l.requestBefore(e.end)
	}
	if c := got.call; c != nil {
		c.Incomplete = true
		c.PromptName = "" // a client's prompt.id names a turn, not a managed prompt
		c.Host = cmp.Or(c.Host, in.host)
		if answersUser(e.attributes.text(querySourceKey)) {
			c.Input = in.input()
		}
		if e.attributes["duration_ms"] == nil {
			c.Start = time.Time{}
		}
	}
	r.addSpan(got)
	if e.step == answerStep && e.text != "" && e.callSpanID != "" {
		c := &request.Call{
			Service: e.sender.Service, Instrumentation: e.sender.Instrumentation, TraceID: e.traceID, SpanID: e.callSpanID, End: e.end,
			CallID: e.attributes.name("request_id"), Model: e.attributes.name("model"), Incomplete: true,
			Output: []message.Message{message.NewText(message.Assistant, e.text)},
		}
		got.link.Apply(c)
		r.batch.AddCall(c)
	}
}
