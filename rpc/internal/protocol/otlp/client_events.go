package otlp

// This file rewrites the log events of coding clients as GenAI spans. Their ids derive from the events, so that an event
// which is sent again is the same span.

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// A codingClient is a program that reports its work as log events.
type codingClient struct {
	// prefix begins the names of its events.
	prefix string
	// The attributes with the conversation, the turn and the user. A trace is a turn, or else the conversation.
	sessionKey, turnKey string
	userKeys            []string
	// renames maps its attributes to GenAI's. Of two with the same new name, the first is renamed.
	renames [][2]string
	// classify sets the step of an event that is stored.
	classify func(*clientEvent)
	// hasSpans is true if it can also send a span for each call and tool run.
	hasSpans bool
}

// A step is what an event reports.
type step int

const (
	noStep step = iota
	promptStep
	callStep
	answerStep
	toolStep
	// startStep begins or resumes a conversation, and requestStep sends a call whose end another event reports.
	startStep
	requestStep
)

// A clientEvent is a log record of a coding client.
type clientEvent struct {
	*span
	client *codingClient
	sender tally.Sender
	step   step
	// isEmbedded marks an event that belongs below the application's span which its log record names.
	isEmbedded bool
	// sentTraceID and sentSpanID are those of the log record. turnID is the derived id of its turn's own trace.
	sentTraceID, sentSpanID, turnID string
	// toolName, if not empty, replaces the name that was sent.
	toolName string
	// text is the prompt or the answer.
	text string
	// host is the provider that a start names, or "" for the maker of the model.
	host string
	// callSpanID is the span of the call that an answer belongs to, if it names one.
	callSpanID string
	// overlapsCall marks a tool run that may begin while the call that asked for it still streams.
	overlapsCall bool
}

// clientOf returns the client of a log record and the event's name without its prefix, or nil. Codex has the whole name in
// an attribute, and Claude Code in the body.
func clientOf(s *span, body any, from tally.Sender) (*codingClient, string) {
	text, _ := body.(string)
	for _, client := range []*codingClient{claudeCode, codex} {
		for _, whole := range []string{s.attributes.text("event.name"), s.name, text} {
			if name, ok := strings.CutPrefix(whole, client.prefix); ok {
				return client, name
			}
		}
	}
	if strings.HasPrefix(from.Instrumentation, "com.anthropic.claude_code") || from.Service == "claude-code" {
		return claudeCode, s.name
	}
	return nil, ""
}

func (r *Request) addClientEvent(client *codingClient, name string, s *span) {
	s.name = name
	maps.DeleteFunc(s.attributes, func(_ string, v any) bool { return v == "<REDACTED>" || v == "[REDACTED]" })
	e := &clientEvent{span: s, client: client, sender: r.counter.sender, sentTraceID: s.traceID, sentSpanID: s.id}
	client.classify(e)
	if e.step == noStep {
		r.ignoreLog()
		return
	}
	s.name = client.prefix + name
	e.setTimes()
	e.setIDs(client)
	e.rewrite(client)
	r.clientEvents = append(r.clientEvents, e)
}

func (e *clientEvent) setTimes() {
	if at, err := time.Parse(time.RFC3339Nano, e.attributes.text("event.timestamp")); err == nil && e.end.IsZero() && at.Unix() > 0 {
		e.end = at
	}
	e.start = e.end
	if ms, _ := e.attributes.amount("duration_ms"); ms < 1000*maxStreamSeconds && !e.end.IsZero() {
		e.start = e.end.Add(-time.Duration(ms * float64(time.Millisecond)))
	}
}

func derive(bytes int, fields ...string) string {
	return hex.EncodeToString(stored.PlainKey(fields...)[:bytes])
}

// setIDs derives the ids, which must not change between releases. They are not masked, so no text of the conversation goes
// into them.
func (e *clientEvent) setIDs(client *codingClient) {
	a := e.attributes
	own := fmt.Sprintln(e.name, e.end.UnixNano(), a["event.timestamp"], a["event.sequence"], a["model"], a["tool_name"], a["duration_ms"],
		a.value("tool_use_id", "call_id"), a.value("input_tokens", "input_token_count"), a.value("output_tokens", "output_token_count"))
	e.traceID = derive(traceIDBytes, client.prefix, cmp.Or(a.text(client.sessionKey)+a.text(client.turnKey), own))
	e.turnID = e.traceID
	e.id = derive(spanIDBytes, e.traceID, own)
	if request := a.text("request_id"); request != "" && !e.failed {
		e.callSpanID = derive(spanIDBytes, e.traceID, request)
	}
	if e.step == callStep {
		e.id = cmp.Or(e.callSpanID, e.id)
	}
}

// rewrite gives the attributes the names of GenAI.
func (e *clientEvent) rewrite(client *codingClient) {
	a := e.attributes
	e.failed = e.failed || a.text("success") == "false"
	e.status = a.text("error", "error.message", "error_type", "status_code", "http.response.status_code")
	a.rename(client.sessionKey, "gen_ai.conversation.id")
	e.setClientUser(client, e.isEmbedded)
	switch e.step {
	case promptStep, answerStep, startStep, requestStep:
		e.text = a.text("prompt", "response")
		a["openinference.span.kind"] = "CHAIN"
		a.rename("prompt", "input.value")
		a.rename("response", "output.value")
		return
	case callStep:
		a["gen_ai.operation.name"] = "chat"
		a.rename("model", "gen_ai.request.model")
	case toolStep:
		a["gen_ai.operation.name"] = "execute_tool"
		if e.toolName != "" {
			a["tool_name"] = e.toolName
		}
		a.rename("tool_name", "gen_ai.tool.name")
	}
	for _, names := range client.renames {
		a.rename(names[0], names[1])
	}
}

// setClientUser sets the user of a client's event or span. The account of a client that an application runs is shared by
// all users of that application.
func (s *span) setClientUser(client *codingClient, isEmbedded bool) {
	a := s.attributes
	named := cmp.Or(a.text("enduser.id"), s.resource.text("enduser.id"))
	if user := cmp.Or(named, a.text(client.userKeys...)); user != "" {
		a["user.id"] = user
	}
	if !isEmbedded || isInteractive(a.text(querySourceKey)) {
		return
	}
	for _, key := range client.userKeys {
		if id := a.text(key); id != named {
			s.installation = append(s.installation, id)
		}
	}
}

// rename moves a value to a key that has none.
func (o object) rename(from, to string) {
	if o[from] != nil && o[to] == nil {
		o[to] = o[from]
		delete(o, from)
	}
}
