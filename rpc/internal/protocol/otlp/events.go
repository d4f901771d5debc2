package otlp

// This file reads the GenAI events of one message each, from a span or from log records.

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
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
	m := object{}
	role := eventRoles[name]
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
	m["role"] = string(role)
	m["content"] = blocksOrText(m["content"])
	m["tool_calls"] = m.decoded("tool_calls")
	return message.Parse(map[string]any(m), "")
}

// eventMessages returns the input or the output in the span's events, or in the attribute in which Logfire lists them.
func (s *span) eventMessages(output bool) (all []message.Message) {
	events := slices.Clone(s.events)
	hasChoices := false
	for _, item := range asList(s.attributes.decoded("events")) {
		events = append(events, event{asObject(item).text("event.name"), asObject(item)})
	}
	for _, e := range events {
		isWantedOutput := output && e.name == choiceEvent
		isWantedInput := !output && eventRoles[e.name] != ""
		if isWantedOutput || isWantedInput {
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

// newFragment returns nil for an event that is not a message. repeats counts the identical records of the request.
func newFragment(s *span, body any, repeats map[string]int) (*ingest.Fragment, error) {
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
	f := &ingest.Fragment{ID: fmt.Sprint(id, repeats[id]), Span: s.id, Service: s.resource.name("service.name"), Time: s.end, Output: s.name == choiceEvent, Messages: messages}
	f.Incomplete = !f.Output && body != nil && unreadMember(&request.Call{Input: messages}, o) != ""
	f.Choice, _ = o.count("index")
	return f, nil
}
