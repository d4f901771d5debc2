package render

import (
	"cmp"
	"fmt"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// RecordedCall describes the reply of RecordCall.
func RecordedCall(r *pb.RecordCallResponse) string {
	pairs := []string{"session", r.GetSessionId(), "response", r.GetResponseId()}
	if r.GetPromptId() != "" {
		pairs = append(pairs, "prompt", r.GetPromptId())
	}
	for _, id := range r.GetToolInvocationIds() {
		pairs = append(pairs, "tool invocation", cmp.Or(id, "none"))
	}
	for _, refused := range r.GetRefused() {
		pairs = append(pairs, "not stored", refused.GetField()+": "+refused.GetReason())
	}
	for _, w := range r.GetWarnings() {
		pairs = append(pairs, "warning", w.GetMessage())
	}
	return Fields(pairs...)
}

// RecordedCallLine is RecordedCall on one line.
func RecordedCallLine(r *pb.RecordCallResponse) string {
	line := "session " + r.GetSessionId() + "  response " + r.GetResponseId()
	for _, refused := range r.GetRefused() {
		line += "  not stored: " + refused.GetField() + ": " + refused.GetReason()
	}
	for _, w := range r.GetWarnings() {
		line += "  warning: " + w.GetMessage()
	}
	return Sanitize(line)
}

// Context draws the messages that a call saw, its documents and its output. Their text is indented, so it cannot pass for a heading.
func Context(c *pb.GetContextResponse) string {
	pairs := []string{"session", c.GetSessionId(), "response", c.GetResponseId()}
	if c.GetModel() != "" {
		pairs = append(pairs, "model", c.GetModel())
	}
	pairs = append(pairs, "trace", oneLine(c.GetTraceId()), "span", oneLine(c.GetSpanId()))
	if c.GetError() != "" {
		pairs = append(pairs, "failed", oneLine(c.GetError()))
	}
	if n := len(c.GetTools().GetValues()); n > 0 {
		pairs = append(pairs, "tools", fmt.Sprintf("%d defined; -o json shows them", n))
	}
	if raw, err := MarshalValue(c.GetParameters().AsMap()); err == nil && c.GetParameters() != nil {
		pairs = append(pairs, "parameters", string(raw))
	}
	if c.GetInferred() {
		pairs = append(pairs, "inferred", "these are the earlier messages of an imported conversation")
	} else if !c.GetComplete() {
		pairs = append(pairs, "incomplete", "the whole input of this call was not recorded")
	}
	for _, w := range c.GetWarnings() {
		pairs = append(pairs, "warning", oneLine(w.GetReason()+": "+w.GetMessage()))
	}
	lines := []string{strings.TrimRight(Fields(pairs...), "\n")}
	for i, m := range c.GetMessages() {
		lines = append(lines, messageLines(fmt.Sprintf("[%d]", i+1), m)...)
	}
	for i, d := range c.GetDocuments() {
		lines = append(lines, documentLines(i+1, d)...)
	}
	return strings.Join(append(lines, messageLines("[output]", c.GetOutput())...), "\n")
}

// documentLines draws a document. The server's marks come first, so that a source cannot pass for them.
func documentLines(number int, d *pb.Document) []string {
	marks := "not known if in context"
	if d.GetInContext() {
		marks = "in context"
	} else if d.GetAltered() != "" {
		marks = "in context, " + d.GetAltered()
	} else if d.InContext != nil {
		marks = "not in context"
	}
	if d.Score != nil {
		marks += fmt.Sprintf(", score %.3g", d.GetScore())
	}
	lines := []string{"", oneLine(fmt.Sprintf("[document %d] (%s) %s %s", number, marks, d.GetSource(), d.GetId()))}
	if d.GetText() != "" {
		for _, line := range sanitizeLines(d.GetText()) {
			lines = append(lines, "    "+line)
		}
	}
	return lines
}

func member(o *structpb.Struct, name string) string { return o.GetFields()[name].GetStringValue() }

func messageLines(label string, m *structpb.Struct) []string {
	fields := m.GetFields()
	heading := strings.Join([]string{label, member(m, "role"), member(m, "name"), member(m, "tool_call_id")}, " ")
	for _, mark := range []string{"deleted", "refused", "changed", "is_error"} {
		if fields[mark].GetBoolValue() {
			heading += " (" + strings.TrimPrefix(mark, "is_") + ")"
		}
	}
	lines := []string{"", oneLine(heading)}
	add := func(prefix, text string) {
		if text == "" {
			return
		}
		for _, line := range sanitizeLines(prefix + text) {
			lines = append(lines, "    "+line)
		}
	}
	add("reasoning: ", member(m, "reasoning_content"))
	add("", member(m, "content"))
	for _, part := range fields["content"].GetListValue().GetValues() {
		add("", cmp.Or(member(part.GetStructValue(), "text"), "["+member(part.GetStructValue(), "type")+"]"))
	}
	add("refusal: ", member(m, "refusal"))
	for _, call := range fields["tool_calls"].GetListValue().GetValues() {
		function := call.GetStructValue().GetFields()["function"].GetStructValue()
		add("calls ", strings.TrimSpace(member(function, "name")+"("+member(function, "arguments")+") "+member(call.GetStructValue(), "id")))
	}
	return lines
}
