package message

// This file translates a request of any provider into one of OpenAI chat.

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// A translation is a chat request that is being built.
type translation struct {
	body    map[string]any
	tools   []any
	dropped []string
}

// Chat returns the request as the body of an OpenAI chat request, and the names of what that cannot express. Schemas keep
// their order if they are undecoded. The error says why the request cannot be sent.
func (r Request) Chat() (body string, dropped []string, err error) {
	t := &translation{body: map[string]any{}}
	var messages []any
	for _, m := range pairToolCalls(r.Messages) {
		m.IsError = false
		m.Parts, err = t.parts(m)
		if err != nil {
			return "", nil, err
		}
		messages = append(messages, m.Chat())
	}
	if messages == nil {
		return "", nil, errors.New("its input was not recorded, or was deleted")
	}
	t.body["messages"] = messages
	setText(t.body, "model", r.Model)
	t.addTools(r.Tools)
	t.addSettings(r.Parameters, "")
	if t.tools != nil {
		t.body["tools"] = t.tools
	} else { // OpenAI refuses these without tools
		delete(t.body, "tool_choice")
		delete(t.body, "parallel_tool_calls")
	}
	slices.Sort(t.dropped)
	return JSONText(t.body), slices.Compact(t.dropped), nil
}

func (t *translation) drop(name string) { t.dropped = append(t.dropped, fmt.Sprintf("%.80s", name)) }

// maxOpenCalls bounds the earlier unanswered tool calls that a result is compared with.
const maxOpenCalls = 1000

// pairToolCalls gives ids to the tool calls and results that lack them. A result without a call becomes the user's message.
func pairToolCalls(messages []Message) []Message {
	messages = slices.Clone(messages)
	var open []ToolCall
	for i := range messages {
		m := &messages[i]
		m.ToolCalls = slices.Clone(m.ToolCalls)
		for j, call := range m.ToolCalls {
			m.ToolCalls[j].ID = cmp.Or(call.ID, fmt.Sprintf("call_%d_%d", i, j))
			m.ToolCalls[j].Arguments = cmp.Or(call.Arguments, "{}")
		}
		open = slices.Insert(open[:min(len(open), maxOpenCalls)], 0, m.ToolCalls...)
		if m.Role != Tool {
			continue
		}
		at := slices.IndexFunc(open, func(c ToolCall) bool { return c.ID == m.ToolCallID })
		if at < 0 {
			at = slices.IndexFunc(open, func(c ToolCall) bool { return c.Name == cmp.Or(m.Name, c.Name) })
		}
		if at < 0 {
			*m = Message{Role: User, Parts: m.Parts}
			continue
		}
		m.ToolCallID = open[at].ID
		open = slices.Delete(open, at, at+1)
	}
	return messages
}

func (t *translation) parts(m Message) (parts []Part, err error) {
	for _, p := range m.Parts {
		o := p.other()
		kind := o.text("type")
		_, isHosted := hostedRun(o)
		canSendAudio := m.Role == User && p.Data != ""
		if p.Title != "" && o == nil {
			t.drop("document.title")
		}
		switch {
		case o["cachePoint"] != nil:
		case p.Transcript != "" && !canSendAudio:
			t.drop("audio (sent as its transcript)")
			parts = append(parts, Part{Kind: Text, Text: p.Transcript})
		case isHosted, kind == "search_result", kind == "document":
			t.drop("the form of " + cmp.Or(kind, "code execution") + " (sent as text)")
			parts = append(parts, Part{Kind: Text, Text: p.Text})
		case o != nil && !strings.HasSuffix(kind, "_url"): // compatible servers take video_url and audio_url
			return nil, fmt.Errorf("a part of type %.60q has no equivalent in OpenAI chat", cmp.Or(kind, "unknown"))
		case p.URL != "" && p.Kind != Image:
			return nil, errors.New("OpenAI chat cannot refer to a file by its URL")
		case m.Role != User && p.Text == "":
			t.drop(fmt.Sprintf("%s in a message of role %s", p.Kind, m.Role))
		default:
			parts = append(parts, p.Standard())
		}
	}
	return parts, nil
}

var schemaMembers = []string{"parameters", "input_schema", "inputSchema", "parametersJsonSchema", "parameters_json_schema"}

// addTools adds the functions among tool definitions. It drops a provider's own tools, which may have credentials.
func (t *translation) addTools(definitions any) {
	list, _ := asList(definitions)
	for _, v := range list {
		o, _ := asObject(v)
		if spec := o.object("toolSpec", "data"); spec != nil { // Bedrock, Haystack
			o = spec
		}
		kind := cmp.Or(o.text("type"), "function")
		schema := o.value(schemaMembers...)
		declarations := o.value("functionDeclarations", "function_declarations")
		switch {
		case o["cachePoint"] != nil:
		case o.object("function", "custom") != nil && o["type"] != nil:
			t.tools = append(t.tools, v)
		case o.object("function") != nil:
			t.addTools([]any{o["function"]})
		case declarations != nil:
			t.addTools(declarations)
		case o.text("name") != "" && (kind == "function" || schema != nil):
			t.tools = append(t.tools, typed("function", ordered(
				"name", o["name"], "description", o["description"], "parameters", jsonSchema(schema), "strict", o["strict"])))
		default:
			t.drop("tool " + cmp.Or(o.text("name", "type"), strings.Join(o.names(), ", "), "definition"))
		}
	}
}
