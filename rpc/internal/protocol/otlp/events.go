package otlp

// This file reads the GenAI events of one message each, from a span or from log records.

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const (
	choiceEvent = "gen_ai.choice"
	// detailsEvent has the attributes of a whole call.
	detailsEvent = "gen_ai.client.inference.operation.details"
	// elided is what Google's instrumentations send in place of content that they do not capture.
	elided = "<elided>"
)

var eventRoles = map[string]message.Role{
	"gen_ai.system.message": message.System, "gen_ai.developer.message": message.Developer, "gen_ai.user.message": message.User,
	"gen_ai.assistant.message": message.Assistant, "gen_ai.tool.message": message.Tool,
}

// parseEvent reads the body of a message event or of a choice.
func parseEvent(name string, body object) ([]message.Message, error) {
	if inner := body.object("gen_ai.event.content"); inner != nil {
		body = inner
	}
	m, role := object{}, eventRoles[name]
	maps.Copy(m, body)
	if name == choiceEvent {
		inner := asObject(body["message"])
		if inner == nil && body.object("message")["role"] != nil {
			inner = body.object("message")
		}
		if inner == nil && body["message"] != nil {
			m["content"] = body["message"]
		}
		maps.Copy(m, inner)
		role = message.Assistant
		if m["tool_calls"] == nil {
			m["tool_calls"] = body["tool_calls"]
		}
	}
	if content := asObject(m["content"]); content["parts"] != nil { // a Gemini content
		m["content"] = content["parts"]
		if role == message.User && content["role"] == "model" { // all of a history is sent as user events
			role = message.Assistant
		}
	} else if m["content"] == elided {
		m["content"] = nil
	}
	if role == message.System && m["role"] == "developer" {
		role = message.Developer
	}
	m["role"], m["content"], m["tool_calls"] = string(role), blocksOrText(m["content"]), m.decoded("tool_calls")
	return message.Parse(map[string]any(m), "")
}

// eventMessages returns the input or the output in the span's events, or in the attribute in which Logfire lists them.
func (s *span) eventMessages(output bool) (all []message.Message) {
	events, hasChoices := slices.Clone(s.events), false
	for _, item := range asList(s.attributes.decoded("events")) {
		events = append(events, event{asObject(item).text("event.name"), asObject(item)})
	}
	for _, e := range events {
		if output && e.name == choiceEvent || !output && eventRoles[e.name] != "" {
			messages, err := parseEvent(e.name, e.body)
			if err != nil {
				s.warn(unreadable, "%s was not understood, and is kept as JSON", e.name)
				s.incomplete = s.incomplete || !output
				messages = []message.Message{message.NewText(cmp.Or(eventRoles[e.name], message.Assistant), message.JSONText(map[string]any(e.body)))}
			}
			all = append(all, messages...)
			if index, _ := e.body.count("index"); index > 0 {
				hasChoices = output
			}
		}
	}
	if hasChoices {
		return all
	}
	return message.Merge(all)
}

// A fragment is the log record of one message of a call. Its JSON is stored while it waits.
type fragment struct {
	// ID is the same when the record is sent again.
	ID       string            `json:"id"`
	Span     string            `json:"span"`
	Service  string            `json:"service,omitempty"`
	Time     time.Time         `json:"time"`
	Output   bool              `json:"output,omitempty"`
	Choice   int64             `json:"choice,omitempty"`
	Messages []message.Message `json:"messages"`
	// Instrumentation is the name of the record's scope.
	Instrumentation string `json:"instrumentation,omitempty"`
}

// newFragment returns nil for an event that is not a message. repeats counts the identical records of the request.
func newFragment(s *span, body any, repeats map[string]int) (*fragment, error) {
	if s.name != choiceEvent && eventRoles[s.name] == "" {
		return nil, nil
	}
	o := asObject(body)
	if body == nil {
		o = s.attributes
	} else if o == nil {
		o = object{"content": body}
	}
	messages, err := parseEvent(s.name, o)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.name, err)
	}
	sum := sha256.Sum256(fmt.Append(nil, s.traceID, s.id, s.name, s.end.UnixNano(), message.JSONText(map[string]any(o))))
	id := hex.EncodeToString(sum[:12])
	repeats[id]++
	f := &fragment{ID: fmt.Sprint(id, repeats[id]), Span: s.id, Service: s.resource.name("service.name"), Time: s.end, Output: s.name == choiceEvent, Messages: messages}
	f.Choice, _ = o.count("index")
	return f, nil
}

// assemble returns the call that the fragments of a span describe, or nil if a choice may yet arrive. Its input
// is left out while it is certain that a part of it is missing.
func assemble(fragments []*fragment, hasEnded bool) *request.Call {
	fragments = slices.Clone(fragments)
	slices.SortStableFunc(fragments, func(a, b *fragment) int { return cmp.Or(cmp.Compare(a.Choice, b.Choice), a.Time.Compare(b.Time)) })
	c := &request.Call{Assembled: true, SpanID: fragments[0].Span, Service: fragments[0].Service, Start: fragments[0].Time}
	c.Instrumentation = fragments[0].Instrumentation
	choices := int64(0)
	for _, f := range fragments {
		if !f.Output {
			c.Input = append(c.Input, f.Messages...)
		} else if f.Choice <= choices {
			c.Output, choices = append(c.Output, f.Messages...), f.Choice+1
		}
	}
	if choices == 0 && !hasEnded {
		return nil
	}
	c.Input, c.Output = message.Merge(c.Input), asOutput(message.Merge(c.Output))
	if !mayBeWhole(c.Input) {
		c.Input = nil
	}
	c.MarkHandoffs(nil, true)
	return c
}

// mayBeWhole reports whether a provider could have accepted an input: it has content beside system prompts, and no tool
// result comes before the first reply.
func mayBeWhole(input []message.Message) bool {
	for _, m := range input {
		if m.Role == message.Tool {
			return false
		} else if m.Role == message.Assistant {
			break
		}
	}
	return slices.ContainsFunc(input, func(m message.Message) bool { return !m.Role.IsInstruction() && (hasContent(m) || m.Screened != nil) })
}
