package otlp

// This file reads tool runs and hand-offs.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// execution returns the run of a tool span, or nil if it is a hand-off or stands for several runs.
func (s *span) execution() *request.Execution {
	a := s.attributes
	e := &request.Execution{
		TraceID: s.traceID, SpanID: s.id, Start: s.start, End: s.end, Failed: s.failed, Error: s.errorText(),
		Name:       s.short("the tool's name", s.text(toolName)),
		ToolCallID: s.short("the tool call id", s.text(toolCallID)),
	}
	if e.Name == "" && strings.HasPrefix(s.name, "handoff to ") || e.Name == "(merged tools)" {
		return nil
	}
	e.Name = cmp.Or(e.Name, truncate.Bytes(strings.TrimPrefix(s.name, "execute_tool "), graph.MaxNameBytes))
	e.ToolCallID = cmp.Or(e.ToolCallID, a.object("metadata").name("lc_tool_call_id"))
	arguments := s.value(toolArguments)
	result := s.value(toolResult)
	if result == nil && a["traceloop.entity.output"] != nil { // it is always encoded as JSON, even a string
		result = a["traceloop.entity.output"]
		if v, err := decodeJSON(a.text("traceloop.entity.output")); err == nil {
			result = v
		}
	}
	if isBeeAIToolResult(s) {
		arguments = a.object("langfuse.observation.metadata.attributes")["tool.parameters"]
		e.End = e.Start
		e.Create = true   // the model names its tools only in text
		e.Streamed = true // the spans of all calls end later
	}
	for _, event := range s.events {
		if event.name == "gen_ai.tool.message" && arguments == nil {
			arguments = event.body.value("content")
		} else if event.name == choiceEvent && result == nil {
			result = event.body.value("message")
		}
	}
	// Decorators report the arguments of the Python function, and LangChain the message that it made of the result.
	if o := asObject(decoded(arguments)); hasOnlyKwargs(o) {
		arguments = o["kwargs"]
	}
	if data := toolMessage(asObject(decoded(result))); data["tool_call_id"] != nil {
		result = data["content"]
		e.ToolCallID = cmp.Or(e.ToolCallID, data.name("tool_call_id"))
		e.Failed = e.Failed || data["status"] == "error"
	}
	if o := asObject(decoded(result)); o["tool_name"] != nil && o["raw_input"] != nil { // a ToolOutput of LlamaIndex
		result = o.value("blocks", "content", "raw_output")
		e.Failed = e.Failed || o["is_error"] == true
	}
	e.Arguments = message.JSONText(arguments)
	if text, _ := result.(string); isCutOff(e.Arguments) || isCutOff(text) {
		s.warn(cutBySender, "the tool's arguments or result are cut off; raise OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT")
	}
	if result != nil {
		e.Result = new(resultText(result))
	}
	if request.HandoffTarget(e.Name, e.Arguments) != "" {
		return nil
	}
	return e
}

// hasOnlyKwargs reports whether an object holds the arguments of a Python call that has no positional ones.
func hasOnlyKwargs(o object) bool {
	hasEmptyArgs := len(o) == 2 && o["args"] != nil && len(asList(o["args"])) == 0
	return asObject(o["kwargs"]) != nil && (len(o) == 1 || hasEmptyArgs)
}

// toolMessage returns the members of a message in any serialization of LangChain, or nil.
func toolMessage(o object) object {
	if o["type"] != "tool" && o["type"] != "constructor" && o["role"] != "tool" {
		return nil
	}
	if inner := o.object("data", "kwargs"); inner != nil {
		return inner
	}
	return o
}

// resultText returns the text of a result that is a list of text blocks, and any other result as it is or as JSON.
func resultText(result any) string {
	var texts []string
	for _, item := range asList(decoded(result)) {
		o := asObject(item)
		text, ok := o["text"].(string)
		hasMoreThanText := len(o) > 2 || len(o) == 2 && o.value("type", "block_type") != "text"
		if !ok || hasMoreThanText {
			return message.JSONText(result)
		}
		texts = append(texts, text)
	}
	if texts == nil {
		return message.JSONText(result)
	}
	return strings.Join(texts, "\n")
}

// maxUnpairedResults bounds the results that one call reports as executions. A tool loop resends all of them every time.
const maxUnpairedResults = 32

// unpairedResults returns, as executions, the tool results that end an input which lacks their tool calls. OpenLIT leaves
// the calls out of the history, so only the id joins such a result with the output that asked for it.
func unpairedResults(c *request.Call) (executions []*request.Execution) {
	if c.PreviousCallID != "" { // the provider has the calls, and so has the session
		return nil
	}
	for _, m := range slices.Backward(c.Input) {
		if len(m.ToolCalls) > 0 {
			return nil
		} else if m.Role != message.Tool {
			break
		} else if m.ToolCallID != "" && len(m.ToolCallID) <= graph.MaxNameBytes && len(executions) < maxUnpairedResults {
			executions = append(executions, &request.Execution{TraceID: c.TraceID, SessionKey: c.SessionKey, ToolCallID: m.ToolCallID, Result: new(m.Text()), Failed: m.IsError, Echo: true})
		}
	}
	return executions
}
