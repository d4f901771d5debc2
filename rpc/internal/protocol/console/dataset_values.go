package console

// This file shows the values of datasets and runs as the entries of a turn. A value is JSON text, and "" if it is absent.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

func encodeValue(v *structpb.Value) string {
	if text, isText := v.GetKind().(*structpb.Value_StringValue); isText {
		return string(rawjson.TextJSON(text.StringValue))
	}
	return message.JSONText(v.AsInterface())
}

// unquoted returns a string without its quotes, "" for null, and any other value as it is.
func unquoted(value string) (text string) {
	if json.Unmarshal([]byte(value), &text) != nil {
		return value
	}
	return text
}

// chatMember distinguishes a conversation from data that the parser would also accept, such as a list of strings.
var chatMember = regexp.MustCompile(`"(role|type|messages|contents)"\s*:`)

func isUnderstood(m message.Message) bool {
	return len(m.ToolCalls) > 0 || slices.ContainsFunc(m.Parts, func(p message.Part) bool { return p.Kind != message.Other })
}

// A caseInput is the input of an item. Unless it is a conversation, it has one message with the whole value.
type caseInput struct {
	message.Request
	isChat bool
	// question is the index of the user's last message, or else of the last one.
	question int
}

func parseInput(value string) caseInput {
	r, err := message.ParseRequest(json.RawMessage(strings.TrimSpace(value)))
	if err != nil || !chatMember.MatchString(value) || !slices.ContainsFunc(r.Messages, isUnderstood) {
		whole := message.NewText(message.User, unquoted(value))
		whole.Name = "Input"
		return caseInput{Request: message.Request{Messages: []message.Message{whole}}}
	}
	for i, m := range slices.Backward(r.Messages) {
		if m.Role == message.User {
			return caseInput{Request: r, isChat: true, question: i}
		}
	}
	return caseInput{Request: r, isChat: true, question: len(r.Messages) - 1}
}

// parseOutput parses a value as an assistant's message, or else wraps the whole value in one.
func parseOutput(value string) message.Message {
	messages, err := message.Parse(json.RawMessage(strings.TrimSpace(value)), "")
	isOneMessage := err == nil && len(messages) == 1
	if isOneMessage && messages[0].Role == message.Assistant && isUnderstood(messages[0]) {
		return messages[0]
	}
	return message.NewText(message.Assistant, unquoted(value))
}

// messageText returns the text and the tool calls of a message, or else the kind of its first part.
func messageText(m message.Message) string {
	lines := nonEmpty([]string{m.Words()})
	for _, call := range m.ToolCalls {
		lines = append(lines, call.Name+"("+readableJSON(call.Arguments)+")")
	}
	if len(lines) == 0 && len(m.Parts) > 0 && m.Parts[0].Kind != message.Text {
		return mediaLabel(m.Parts[0])
	}
	return strings.Join(lines, "\n")
}

// questionOf returns the text by which lists name an input.
func questionOf(value string) string {
	for name, member := range rawjson.Members([]byte(strings.TrimSpace(value))) {
		if text, _ := rawjson.String(member); text != "" && (name == "question" || name == "query") {
			return text
		}
	}
	in := parseInput(value)
	return messageText(in.Messages[in.question])
}

// output converts an actual or an expected output.
func (b *builder) output(label, anchor, value string) *entry {
	m := parseOutput(value)
	m.Name = label
	return b.messageEntry(m, anchor)
}

// expectedOutput is nil for an absent value. A text was typed by a person, whereas a message was copied from a model.
func (b *builder) expectedOutput(anchor, value string) *entry {
	text := unquoted(value)
	if text == "" {
		return nil
	}
	e := b.output("Expected output", anchor, value)
	e.Kind = kindSystem
	if text != value {
		e.Body = b.plain(text)
	}
	return e
}

// messageEntry converts a message that is not a node.
func (b *builder) messageEntry(m message.Message, anchor string) *entry {
	e := &entry{Kind: kindSystem, Anchor: anchor, Name: cmp.Or(m.Name, string(m.Role))}
	switch m.Role {
	case message.User:
		e.Kind = kindUser
		e.Name = cmp.Or(m.Name, "User")
	case message.Assistant:
		e.Kind = kindAssistant
		e.Name = cmp.Or(m.Name, "Assistant")
	case message.Tool:
		e.Kind = kindTool
	}
	b.setBody(e, m.Words())
	b.addParts(e, b.itemNodeID, m.Parts)
	if m.IsError {
		e.Status = "failed"
	}
	for i, call := range m.ToolCalls {
		e.Tools = append(e.Tools, &entry{
			Kind: kindTool, Name: call.Name, Anchor: fmt.Sprint(anchor, "-", i),
			Summary: excerpt(call.Arguments, 160), Arguments: b.data(call.Arguments),
		})
	}
	return e
}

// inputTurn converts an input to a turn without an answer. The result of a tool goes to its call.
func (b *builder) inputTurn(in caseInput) *turn {
	t := &turn{traceRow: traceRow{TraceSummary: &pb.TraceSummary{}}}
	pending := map[string]*entry{}
	for i, m := range in.Messages {
		e := b.messageEntry(m, fmt.Sprint("message-", i))
		switch call := pending[m.ToolCallID]; {
		case i == in.question:
			t.Asked = e
		case m.ToolCallID != "" && call != nil:
			call.Body = e.Body
			call.Media = e.Media
			call.Status = e.Status
			delete(pending, m.ToolCallID)
		case i < in.question:
			t.History = append(t.History, e)
		default:
			t.Work = append(t.Work, e)
		}
		for j, call := range m.ToolCalls {
			pending[call.ID] = e.Tools[j]
		}
	}
	return t
}
