package conversation

// This file reads the parts of a message that only files have, such as attachments.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// partLabels lists the parts that are neither text, reasoning nor tool use, as "2:image_url".
func partLabels(lists ...json.RawMessage) string {
	var labels []string
	for i, raw := range slices.Concat(jsonvalue.Elements(lists[0]), jsonvalue.Elements(lists[1])) {
		part, _ := jsonvalue.ParseFields(raw)
		kind := part.FirstText("type")
		if keys := part.Without("thought", "thoughtSignature").Keys(); kind == "" && len(keys) > 0 {
			kind = keys[0]
		}
		placed := func(word string) bool { return strings.Contains(strings.ToLower(kind), word) }
		isTextOrStep := part.Present("text") || strings.HasPrefix(kind, "think") || kind == "step-start"
		if kind != "" && !isTextOrStep && !slices.ContainsFunc([]string{"text", "tool", "function", "reasoning"}, placed) {
			labels = append(labels, fmt.Sprintf("%d:%s", i, records.CutLong(kind)))
		}
	}
	return strings.Join(labels, ",")
}

// readOtherParts reads the parts that the parser keeps as JSON: tools that the provider ran itself, and text under an
// unknown type. It returns the results of those tools.
func (m *Message) readOtherParts(of *message.Message) (results []message.Message) {
	for i, p := range of.Parts {
		if p.Kind == message.Refusal {
			of.Parts[i].Kind = message.Text
		}
		if p.Kind != message.Other {
			continue
		}
		f := jsonvalue.FieldsIn(p.Text)
		call := message.ToolCall{ID: f.FirstText("call_id", "tool_use_id", "id"), Name: f.FirstText("name"),
			Arguments: f.FirstValue("input", "arguments", "action", "code", "queries")}
		result := message.NewText(message.Tool, f.FirstValue("content", "output", "result", "results", "outputs"))
		result.ToolCallID = call.ID
		result.IsError = string(f["is_error"]) == "true"
		code := f.EitherObject("executableCode")
		outcome := f.EitherObject("codeExecutionResult")
		switch kind := f.FirstText("type"); {
		case of.Role == message.Assistant && (strings.HasSuffix(kind, "_tool_use") || strings.HasSuffix(kind, "_call")):
			call.Name = cmp.Or(call.Name, strings.TrimSuffix(kind, "_call"))
			// A call with a call_id waits for the application, whatever its status. The provider ran any other.
			status := f.FirstText("status")
			if failure := ErrorIn(f); failure != "" || status == "failed" {
				result.Parts = message.NewText(message.Tool, cmp.Or(failure, result.Text(), status)).Parts
				result.IsError = true
			}
			of.ToolCalls = append(of.ToolCalls, call)
			if len(result.Parts) > 0 || status == "completed" && !f.Present("call_id") {
				results = append(results, result)
			}
		case strings.HasSuffix(kind, "_tool_result") || strings.HasSuffix(kind, "_call_output"):
			results = append(results, result)
		case code != nil && of.Role == message.Assistant:
			of.ToolCalls = append(of.ToolCalls, message.ToolCall{Name: "code_execution", Arguments: code.Value("code")})
		case outcome != nil:
			result = message.NewText(message.Tool, outcome.Value("output"))
			result.Name = "code_execution"
			result.IsError = outcome.Present("outcome") && outcome.Value("outcome") != "OUTCOME_OK"
			results = append(results, result)
		case kind == "error" && of.Role == message.Assistant: // LibreChat
			m.failure = cmp.Or(ErrorIn(f), f.Value("text"))
		case f.FirstText("text") != "":
			of.Parts[i] = message.Part{Kind: message.Text, Text: f.FirstText("text")}
		default:
			continue
		}
		if of.Parts[i].Kind == message.Other {
			of.Parts[i] = message.Part{}
		}
	}
	if m.isItem && len(results) > 0 && len(of.ToolCalls) == 0 {
		of.Role = ""
	}
	return results
}

// addAttachments adds the text that Claude.ai extracted from attached files, which the model saw.
func addAttachments(m *message.Message, f jsonvalue.Fields) {
	for raw := range rawjson.Elements(f["attachments"]) {
		if file, _ := jsonvalue.ParseFields(raw); file.FirstText("extracted_content") != "" {
			m.Parts = append(m.Parts, message.Part{Kind: message.Text, Text: file.FirstText("extracted_content")})
		}
	}
}

// addTextCall adds the call that a ShareGPT message spells out as ToolBench's models were taught to.
func addTextCall(m *message.Message, f jsonvalue.Fields) {
	if m.Role != message.Assistant || !f.Present("from") || len(m.ToolCalls) > 0 {
		return
	}
	_, action, _ := strings.Cut(m.Text(), "\nAction: ")
	if name, input, ok := strings.Cut(action, "\nAction Input: "); ok && strings.TrimSpace(name) != "" && len(name) <= graph.MaxNameBytes {
		m.ToolCalls = []message.ToolCall{{Name: strings.TrimSpace(name), Arguments: input}}
	}
}

// isContent recognizes a message of the API: it is made of parts.
func isContent(f jsonvalue.Fields) bool {
	role := f.FirstText("role")
	hasGeminiRole := role == "user" || role == "model" || role == "function"
	return hasGeminiRole && !f.Present("content") &&
		AnyMessage(jsonvalue.Elements(f["parts"]), func(p jsonvalue.Fields) bool { return isPart(p) && !p.Present("type") })
}

func isPart(f jsonvalue.Fields) bool {
	for _, key := range []string{"text", "functionCall", "functionResponse", "inlineData", "fileData", "executableCode", "codeExecutionResult"} {
		if f.Present(key) || f.Present(jsonvalue.SnakeCase(key)) {
			return true
		}
	}
	return false
}
