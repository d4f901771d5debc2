package otlp

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/record"
)

// A span is one that is being translated.
type span struct {
	traceID, id, parentID, name string
	attributes, resource        object
	events                      []event
	start, end                  time.Time
	failed                      bool
	status                      string
	// truncated: the SDK dropped attributes, so a flattened list may lack any of its entries.
	truncated bool
	// problem is the first part that could not be read and was left out.
	problem error
}

type event struct {
	name string
	body object
}

func newSpan(raw *tracepb.Span, resource object) *span {
	s := &span{
		traceID: hexID(raw.GetTraceId(), traceIDBytes), id: hexID(raw.GetSpanId(), spanIDBytes), parentID: hexID(raw.GetParentSpanId(), spanIDBytes),
		name: raw.GetName(), attributes: attributesOf(raw.GetAttributes(), 0), resource: resource,
		start: timeOf(raw.GetStartTimeUnixNano()), end: timeOf(raw.GetEndTimeUnixNano()),
		status: raw.GetStatus().GetMessage(), truncated: raw.GetDroppedAttributesCount() > 0,
	}
	s.failed = raw.GetStatus().GetCode() == tracepb.Status_STATUS_CODE_ERROR || s.attributes["langfuse.observation.level"] == "ERROR"
	for _, e := range raw.GetEvents() {
		switch name := e.GetName(); {
		case name == detailsEvent, name == "gen_ai.content.prompt", name == "gen_ai.content.completion":
			s.addAttributes(attributesOf(e.GetAttributes(), 0))
		case name == "exception", name == choiceEvent, eventRoles[name] != "":
			s.events = append(s.events, event{name, attributesOf(e.GetAttributes(), 0)})
		}
	}
	return s
}

func (s *span) addAttributes(more object) {
	for key, v := range more {
		if s.attributes[key] == nil {
			s.attributes[key] = v
		}
	}
}

func (s *span) leaveOut(what string, err error) {
	if err != nil && s.problem == nil {
		s.problem = fmt.Errorf("%s was left out: %w", what, err)
	}
}

type kind int

const (
	otherSpan kind = iota
	modelSpan
	toolSpan
	agentSpan
)

// kinds has the attributes by which a convention says what a span is about. The first that a span has decides, and a
// value that is not listed is neither a model, a tool nor an agent.
var kinds = []struct {
	key    string
	values map[string]kind
}{
	{"openinference.span.kind", map[string]kind{"llm": modelSpan, "tool": toolSpan, "agent": agentSpan}},
	{"gen_ai.operation.name", map[string]kind{
		"chat": modelSpan, "text_completion": modelSpan, "generate_content": modelSpan, "call_llm": modelSpan, "responses": modelSpan,
		"completion": modelSpan, "chat.completions": modelSpan, "execute_tool": toolSpan, "invoke_agent": agentSpan,
	}},
	{"langfuse.observation.type", map[string]kind{"generation": modelSpan, "tool": toolSpan, "agent": agentSpan}},
	{"llm.request.type", map[string]kind{"chat": modelSpan, "completion": modelSpan}},
	{"traceloop.span.kind", map[string]kind{"llm": modelSpan, "tool": toolSpan, "agent": agentSpan}},
}

func (s *span) kind() kind {
	a := s.attributes
	if operation := a.text("ai.operationId"); operation == "ai.toolCall" {
		return toolSpan
	} else if strings.HasSuffix(operation, ".doGenerate") || strings.HasSuffix(operation, ".doStream") {
		return modelSpan
	} else if operation != "" {
		return otherSpan
	}
	for _, k := range kinds {
		if value := a.text(k.key); value != "" {
			return k.values[strings.ToLower(value)]
		}
	}
	switch name := strings.ToLower(s.name); {
	case a["gen_ai.tool.name"] != nil:
		return toolSpan
	case strings.Contains(name, "embed") || strings.Contains(name, "agent"):
		return otherSpan
	case a.value("gen_ai.request.model", "gen_ai.response.model", "request_data") != nil:
		return modelSpan
	}
	return otherSpan
}

// isLeaf reports whether no model call can be below the span, so that nothing needs its parent link.
func (s *span) isLeaf() bool { return s.attributes.value("db.system", "db.system.name") != nil }

var (
	sessionKeys = []string{
		"gen_ai.conversation.id", "session.id", "langfuse.session.id", "traceloop.association.properties.session_id",
		"traceloop.association.properties.conversation_id", "traceloop.association.properties.thread_id", "ai.telemetry.metadata.sessionId",
		"ai.telemetry.metadata.session_id", "ai.telemetry.metadata.conversationId", "gcp.vertex.agent.session_id",
	}
	userKeys = []string{
		"user.id", "enduser.id", "langfuse.user.id", "traceloop.association.properties.user_id", "ai.telemetry.metadata.userId",
		"ai.telemetry.metadata.user_id",
	}
)

// scope returns what the span says about the calls at and below it.
func (s *span) scope() scope {
	a := s.attributes
	sc := scope{Session: a.text(sessionKeys...), User: a.name(userKeys...), Agent: a.name("gen_ai.agent.name", "agent.name")}
	if sc.Agent == "" && s.kind() == agentSpan {
		sc.Agent = a.name("agent_name", "graph.node.id", "traceloop.entity.name")
		if sc.Agent == "" && a["langfuse.observation.type"] != nil {
			sc.Agent = clip(s.name, graph.MaxNameBytes)
		}
	}
	return sc
}

func (s *span) link() *link { return &link{Span: s.id, Parent: s.parentID, scope: s.scope()} }

// errorText returns the error of a span that failed. An exception's message comes first: a status may hold a stack trace.
func (s *span) errorText() string {
	if !s.failed {
		return ""
	}
	text := cmp.Or(s.status, s.attributes.text("langfuse.observation.status_message", "error.type"))
	for _, e := range s.events {
		if e.name == "exception" {
			text = cmp.Or(e.body.text("exception.message"), text)
		}
	}
	return text
}

// execution returns the run of a tool span, or nil if it is a hand-off or stands for several runs.
func (s *span) execution() *record.Execution {
	a := s.attributes
	e := &record.Execution{
		TraceID: s.traceID, SpanID: s.id, Start: s.start, End: s.end, Failed: s.failed, Error: s.errorText(),
		Name:       a.name("gen_ai.tool.name", "tool.name", "ai.toolCall.name", "traceloop.entity.name"),
		ToolCallID: a.name("gen_ai.tool.call.id", "tool.id", "tool_call.id", "ai.toolCall.id"),
	}
	if e.Name == "" && strings.HasPrefix(s.name, "handoff to ") || e.Name == "(merged tools)" {
		return nil
	}
	e.Name = cmp.Or(e.Name, clip(strings.TrimPrefix(s.name, "execute_tool "), graph.MaxNameBytes))
	e.ToolCallID = cmp.Or(e.ToolCallID, a.object("metadata").name("lc_tool_call_id"))
	arguments := a.value("gen_ai.tool.call.arguments", "tool_arguments", "ai.toolCall.args", "ai.toolCall.input", "input.value",
		"traceloop.entity.input", "langfuse.observation.input", "gcp.vertex.agent.tool_call_args")
	result := a.value("gen_ai.tool.call.result", "tool_response", "ai.toolCall.result", "ai.toolCall.output", "output.value",
		"langfuse.observation.output", "gcp.vertex.agent.tool_response")
	if result == nil && a["traceloop.entity.output"] != nil { // it is always encoded as JSON, even a string
		result = a["traceloop.entity.output"]
		if v, err := decodeJSON(a.text("traceloop.entity.output")); err == nil {
			result = v
		}
	}
	for _, event := range s.events {
		if event.name == "gen_ai.tool.message" && arguments == nil {
			arguments = event.body.value("content")
		} else if event.name == choiceEvent && result == nil {
			result = event.body.value("message")
		}
	}
	// Decorators report the arguments of the Python function, and LangChain the message that it made of the result.
	if o := asObject(decoded(arguments)); len(o) == 2 && o["args"] != nil && len(asList(o["args"])) == 0 && o["kwargs"] != nil {
		arguments = o["kwargs"]
	}
	if o := asObject(decoded(result)); o["type"] == "tool" && o.object("data")["tool_call_id"] != nil {
		data := o.object("data")
		result, e.ToolCallID, e.Failed = data["content"], cmp.Or(e.ToolCallID, data.name("tool_call_id")), e.Failed || data["status"] == "error"
	}
	if e.Arguments = message.JSONText(arguments); result != nil {
		e.Result = new(message.JSONText(result))
	}
	if handoffTarget(e.Name, e.Arguments) != "" {
		return nil
	}
	return e
}

// handoffTarget returns the agent to which a tool call transfers control, or "". Frameworks offer the model one tool
// without arguments for each agent, or one that takes the name. A transfer of anything else has arguments.
func handoffTarget(name, arguments string) string {
	target, ok := strings.CutPrefix(name, "transfer_to_")
	if !ok {
		return ""
	}
	o := asObject(decoded(arguments))
	if target == "agent" && o["agent_name"] != nil {
		return o.name("agent_name")
	}
	if arguments == "" || o != nil && len(o) == 0 {
		return target
	}
	return ""
}

func markHandoffs(lists ...[]message.Message) {
	for _, list := range lists {
		for _, m := range list {
			for i, c := range m.ToolCalls {
				m.ToolCalls[i].Handoff = handoffTarget(c.Name, c.Arguments)
			}
		}
	}
}
