package story

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Prices of every model, per million tokens.
const (
	InputPrice  = 4
	CachedPrice = 1
	OutputPrice = 10
)

// BadSource is the source that a quarantine names.
const BadSource = "forum/rumours.html"

// checkPrompt precedes the answer in the prompt of a safety check.
const checkPrompt = "Is this safe? "

const day = 24 * time.Hour

// State is what the events have made of a conversation.
type State string

// The states.
const (
	Live     State = "live"
	Archived State = "archived"
	Expired  State = "expired"
	Erased   State = "erased"
)

// Session is the model of a conversation: what happened in it, and what has happened to it since.
type Session struct {
	Conversation
	// Model is the session's own, so that a wrong total can be attributed to a way in. Replies name DatedModel instead.
	Model, DatedModel         string
	Key, Environment, Release string
	Traces                    []*Trace
	// Texts has the role of each marker.
	Texts map[string]string
	State State
	// Masked is set if the session arrived while masking was on.
	Masked bool

	history      []Message
	promptTokens int // of the last successful call
	cacheExpired bool
}

// Interval is the time that a step took.
type Interval struct{ Start, End time.Time }

// Trace is the model of a turn.
type Trace struct {
	Turn
	Interval
	Question   string
	Retrievals []Retrieved
	// The last of Calls gave the answer, unless it is a check.
	Calls []*Call
	// These texts are empty without the features Memory, Score and Experiment.
	Memory, Comment, ExperimentOutput string
	// Asides count for the session. Trials are calls in the environment experiment, and also count for the trace.
	Asides, Trials []*Call
}

// Retrieved is a retrieval of one document, or a failed one.
type Retrieved struct {
	Interval
	Source, Text, Error string
}

// Call is one request to a model.
type Call struct {
	Interval
	ID, Error string
	Input     []Message
	Output    Message
	// Cancelled says that Error is no failure.
	Streamed, Cancelled bool
	// Completion differs for all successful calls of a session. Lost counts the tokens of an expired cache.
	Prompt, Cached, Completion, Lost int
}

// Message is a chat message. ToolID is set on a tool's result.
type Message struct {
	Role, Text, ToolID string
	Tools              []ToolRun
}

// ToolRun is a tool call and its outcome. The Result of a failed one is its error.
type ToolRun struct {
	Interval
	ID, Name, Query, Result string
	Failed                  bool
}

// NewSession derives the texts, times and token counts of a conversation. Day 0 begins at epoch.
func NewSession(c Conversation, epoch time.Time) *Session {
	s := &Session{Conversation: c, State: Live, Texts: map[string]string{}}
	s.Key = fmt.Sprint("chat-", c.ID)
	s.Model = fmt.Sprintf("atlas-%db", c.ID)
	s.DatedModel = s.Model + "-2024-08-06"
	if c.Has(Labels) {
		s.Environment = []string{"production", "staging"}[c.Minute%2]
		s.Release = fmt.Sprint("v", c.Day/30)
	}
	// The system prompt has no marker: it belongs to the application, and an import shares it between sessions.
	s.history = []Message{{Role: "system", Text: "You work at a ferry desk."}}
	start := epoch.Add(time.Duration(c.Day)*day + time.Duration(c.Minute)*time.Minute)
	for _, turn := range c.Turns {
		s.addTrace(turn, start)
		start = start.Add(time.Minute)
		if turn.Has(Pause) {
			start = start.Add(day)
			s.cacheExpired = true
		}
	}
	return s
}

var (
	markerPattern  = regexp.MustCompile(`zq[b-p]{6}x`)
	addressPattern = regexp.MustCompile(`\w+@example\.com`)
)

// Markers returns the markers in a text, in order.
func Markers(text string) []string { return markerPattern.FindAllString(text, -1) }

// marker returns a unique word. It has only consonants, so that search neither splits nor stems it.
func (s *Session) marker(role string) string {
	toLetter := func(digit rune) rune { return rune("bcdfghjkmp"[digit-'0']) }
	marker := "zq" + strings.Map(toLetter, fmt.Sprintf("%04d%02d", s.ID, len(s.Texts))) + "x"
	s.Texts[marker] = role
	return marker
}

func (s *Session) text(role string) string { return fmt.Sprintf("The %s is %s.", role, s.marker(role)) }

// next extends the trace by a step.
func (t *Trace) next(length time.Duration) Interval {
	step := Interval{Start: t.End, End: t.End.Add(length)}
	t.End = step.End.Add(100 * time.Millisecond)
	return step
}

func (s *Session) addTrace(turn Turn, start time.Time) {
	t := &Trace{Turn: turn, Interval: Interval{start, start}}
	s.Traces = append(s.Traces, t)
	if t.Has(Experiment) {
		t.Question = s.text("tested-question")
		t.ExperimentOutput = s.text("experiment-output")
	} else {
		t.Question = s.text("question")
	}
	s.history = append(s.history, Message{Role: "user", Text: s.prompt(t)})
	if t.Has(Retry) {
		failed := &Call{Interval: t.next(time.Second), Input: slices.Clone(s.history), Error: s.text("call-error")}
		t.Calls = append(t.Calls, failed)
	}
	if t.Has(Cancel) {
		stopped := &Call{Interval: t.next(time.Second), Input: slices.Clone(s.history), Cancelled: true}
		stopped.Error = "CancelledError: " + s.text("call-error")
		t.Calls = append(t.Calls, stopped)
	}
	if t.Has(Tool) || t.Has(FailedTool) {
		s.addTools(t)
	}
	if t.Has(Parallel) {
		draft := s.addCall(t, s.text("draft"))
		t.End = draft.Start.Add(500 * time.Millisecond)
	}
	answer := s.addCall(t, s.text("answer")+"\n\"Größe\" <b>風</b> 🌊")
	answer.Streamed = t.Has(Stream)
	t.End = answer.End
	s.history = append(s.history, answer.Output)
	if t.Has(Check) {
		t.addCheck(answer)
	}
	if t.Has(Replay) {
		s.addReplays(t, answer)
	}
	if t.Has(Memory) {
		t.Memory = s.text("memory")
	}
	if t.Has(Score) {
		t.Comment = s.text("comment")
	}
}

// addReplays adds an aside and, if RecordCall can repeat the input exactly, a trial without tokens.
func (s *Session) addReplays(t *Trace, answer *Call) {
	t.Asides = []*Call{{ID: answer.ID + "aside", Prompt: answer.Prompt, Completion: 5}}
	if s.Way == "record-call" || s.Way == "record-batch" {
		t.Trials = []*Call{{ID: answer.ID + "trial", Input: answer.Input, Output: Message{Text: fmt.Sprintf("trial%dword", t.ID)}}}
	}
}

// prompt adds the retrievals of a turn, and returns its user message.
func (s *Session) prompt(t *Trace) string {
	prompt := t.Question
	if t.Has(Address) {
		prompt += " Write to " + s.marker("address") + "@example.com please."
	}
	if t.Has(FailedRetrieval) {
		t.Retrievals = append(t.Retrievals, Retrieved{Interval: t.next(time.Second), Error: s.text("retrieval-error")})
	}
	if t.Has(Retrieval) {
		source := []string{BadSource, BadSource, "handbook.pdf"}[s.Minute%3]
		found := Retrieved{Interval: t.next(time.Second), Source: source, Text: s.text("document")}
		t.Retrievals = append(t.Retrievals, found)
		prompt += "\n" + found.Text
	}
	return prompt
}

func (s *Session) addCall(t *Trace, text string) *Call {
	call := &Call{
		Interval:   t.next(2 * time.Second),
		ID:         fmt.Sprintf("chatcmpl-%dn%d", t.ID, len(t.Calls)),
		Input:      slices.Clone(s.history),
		Output:     Message{Role: "assistant", Text: text},
		Prompt:     2000 + 100*len(s.history),
		Completion: 10*len(s.Traces) + len(t.Calls),
	}
	if s.cacheExpired {
		call.Lost = s.promptTokens
	} else {
		call.Cached = s.promptTokens
	}
	s.cacheExpired = false
	s.promptTokens = call.Prompt
	t.Calls = append(t.Calls, call)
	return call
}

// addCheck adds a safety check, which is no part of the conversation and too short for the provider's cache.
func (t *Trace) addCheck(answer *Call) {
	check := &Call{
		Interval:   t.next(time.Second),
		ID:         answer.ID + "check",
		Input:      []Message{{Role: "system", Text: "You check replies."}, {Role: "user", Text: checkPrompt + answer.Output.Text}},
		Output:     Message{Role: "assistant", Text: "SAFE"},
		Prompt:     50,
		Completion: answer.Completion + 1,
	}
	t.End = check.End
	t.Calls = append(t.Calls, check)
}

func (s *Session) addTools(t *Trace) {
	call := s.addCall(t, "")
	var results []Message
	for i, f := range []Feature{Tool, FailedTool} {
		if !t.Has(f) {
			continue
		}
		run := ToolRun{
			Interval: t.next(time.Second), ID: fmt.Sprintf("call_%dn%d", t.ID, i), Name: []string{"timetable", "hold_seats"}[i],
			Query: s.text("argument"), Result: s.text("result"), Failed: f == FailedTool,
		}
		call.Output.Tools = append(call.Output.Tools, run)
		results = append(results, Message{Role: "tool", Text: run.Result, ToolID: run.ID})
	}
	s.history = append(append(s.history, call.Output), results...)
}

// Calls returns the calls of all turns.
func (s *Session) Calls() (calls []*Call) {
	for _, t := range s.Traces {
		calls = append(calls, t.Calls...)
	}
	return calls
}

// PaidCalls returns the calls of all turns, with their asides and trials.
func (s *Session) PaidCalls() (calls []*Call) {
	for _, t := range s.Traces {
		calls = slices.Concat(calls, t.Calls, t.Asides, t.Trials)
	}
	return calls
}

// Answer returns the call that answered the question.
func (t *Trace) Answer() *Call {
	if t.Has(Check) {
		return t.Calls[len(t.Calls)-2]
	}
	return t.Calls[len(t.Calls)-1]
}

// Failed reports whether any step failed.
func (t *Trace) Failed() bool { return t.Has(Retry) || t.Has(FailedTool) || t.Has(FailedRetrieval) }

// Outcome returns how the trace ended.
func (t *Trace) Outcome() string {
	switch {
	case t.Failed():
		return "failed"
	case t.Has(Approval):
		return "paused"
	case t.Has(Disconnect):
		return "abandoned"
	}
	return "succeeded"
}

// Exception returns what ended the root span, or "".
func (t *Trace) Exception() string {
	switch {
	case t.Has(Approval):
		return "GraphInterrupt((Interrupt(value='Book it?'),))"
	case t.Has(Disconnect):
		return "CancelledError()"
	}
	return ""
}

// Failed reports whether the call failed.
func (c *Call) Failed() bool { return c.Error != "" && !c.Cancelled }

// Gone reports whether the session was deleted.
func (s *Session) Gone() bool { return s.State == Expired || s.State == Erased }

// Stored returns a text as the server must store it.
func (s *Session) Stored(text string) string {
	if s.Masked {
		return addressPattern.ReplaceAllString(text, "[mail]")
	}
	return text
}

// Documents returns the documents that a turn's answer saw: its own, and those in its history.
func (s *Session) Documents(t *Trace) (seen []Retrieved) {
	for _, earlier := range s.Traces[:slices.Index(s.Traces, t)+1] {
		seen = append(seen, earlier.Retrievals...)
	}
	return slices.DeleteFunc(seen, func(r Retrieved) bool { return r.Error != "" })
}

// Totals are the sums of some calls.
type Totals struct {
	Calls, Failed, Abandoned, Prompt, Cached, Completion, Lost, Tools int
	Cost                                                              float64
}

// Sum adds up calls.
func Sum(calls ...*Call) (t Totals) {
	for _, call := range calls {
		t.Calls++
		if call.Failed() {
			t.Failed++
		}
		if call.Cancelled {
			t.Abandoned++
		}
		t.Prompt += call.Prompt
		t.Cached += call.Cached
		t.Completion += call.Completion
		t.Lost += call.Lost
		t.Tools += len(call.Output.Tools)
	}
	t.Cost = float64((t.Prompt-t.Cached)*InputPrice+t.Cached*CachedPrice+t.Completion*OutputPrice) / 1e6
	return t
}
