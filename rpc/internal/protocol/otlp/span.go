package otlp

import (
	"cmp"
	"slices"
	"strings"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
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
	// partial: it sets only some fields of the kept span.
	partial bool
	// incomplete: the input lacks something that the model saw.
	incomplete bool
	// firstChunk is the time of the first event of a stream, and tier the service tier that the token counts name.
	firstChunk time.Time
	tier       string
	// hourWrites is the share of the cache writes that lasts one hour.
	hourWrites int64
	// warnings say what was not understood, or was cut.
	warnings []*pb.Warning
	// notes are the warnings that are not for the exporter.
	notes []*pb.Warning
	// definitions has the tool definitions that the spans of the request have decoded, by their text. It may be nil.
	definitions map[string]any
	// bodies has the long attributes that were decoded, by their text.
	bodies map[string]any
	// toolTexts are the attribute values that the call's tool definitions were decoded from.
	toolTexts []string
	// unaligned: the raw request does not have the same messages as the convention's attributes.
	unaligned bool
	// unread is what the span keeps of its attributes, or nil if it keeps no content.
	unread object
}

type event struct {
	name string
	body object
}

const maxStreamSeconds = 24 * 60 * 60

func newSpan(raw *tracepb.Span, resource object) *span {
	s := &span{
		traceID: hexID(raw.GetTraceId(), traceIDBytes), id: hexID(raw.GetSpanId(), spanIDBytes), parentID: hexID(raw.GetParentSpanId(), spanIDBytes),
		name: raw.GetName(), attributes: attributesOf(raw.GetAttributes(), 0), resource: resource,
		start: timeOf(raw.GetStartTimeUnixNano()), end: timeOf(raw.GetEndTimeUnixNano()),
		status: raw.GetStatus().GetMessage(), truncated: raw.GetDroppedAttributesCount() > 0,
	}
	s.failed = raw.GetStatus().GetCode() == tracepb.Status_STATUS_CODE_ERROR || s.attributes["langfuse.observation.level"] == "ERROR"
	var llamaIndex []event
	for _, e := range raw.GetEvents() {
		switch name := e.GetName(); {
		case name == detailsEvent, name == "gen_ai.content.prompt", name == "gen_ai.content.completion":
			s.addAttributes(attributesOf(e.GetAttributes(), 0))
		case name == "exception", name == choiceEvent, eventRoles[name] != "":
			s.events = append(s.events, event{name, attributesOf(e.GetAttributes(), 0)})
		case slices.Contains(llamaIndexEvents, name):
			llamaIndex = append(llamaIndex, event{name, attributesOf(e.GetAttributes(), 0)})
		case s.firstChunk.IsZero() && slices.Contains(firstChunkEvents, name):
			s.firstChunk = timeOf(e.GetTimeUnixNano())
		}
	}
	if raw.GetDroppedEventsCount() > 0 && s.firstChunk.IsZero() && s.hasMessages() {
		s.warn(cutBySender, "the SDK dropped events; raise OTEL_SPAN_EVENT_COUNT_LIMIT")
		s.incomplete = s.attributes.value(inputMessageKeys...) == nil
	}
	for _, kv := range raw.GetAttributes() {
		if isTooDeep(kv.GetValue(), 0) {
			s.warn(cutByServer, "%.100s was cut: it has more than %d levels", kv.GetKey(), maxDepth)
			s.incomplete = s.incomplete || slices.Contains(inputMessageKeys, kv.GetKey())
		}
	}
	s.addLlamaIndex(llamaIndex)
	// Logfire reports a streamed reply when it ends, in a span of no length.
	if seconds, _ := s.attributes["duration"].(float64); s.attributes["logfire.span_type"] == "log" && seconds > 0 && seconds < maxStreamSeconds && !s.end.IsZero() {
		s.start = s.end.Add(-time.Duration(seconds * float64(time.Second)))
	}
	return s
}

// body is [object.decoded] for an attribute that the residue needs again.
func (s *span) body(keys ...string) any {
	v := s.attributes.decoded(keys...)
	s.remember(s.attributes.value(keys...), v)
	return v
}

func (s *span) remember(attribute, decoded any) {
	if text, isText := attribute.(string); isText {
		s.bodies[text] = decoded
	}
}

func (s *span) addAttributes(more object) {
	for key, v := range more {
		if s.attributes[key] == nil {
			s.attributes[key] = v
		}
	}
}

// isPreliminary reports whether a Logfire span only announces what another span will report whole. It is a placeholder
// for a span that has begun, or a request that opened a stream: that has no reply, and its sibling repeats the input.
func (s *span) isPreliminary() bool {
	a := s.attributes
	return a["logfire.span_type"] == "pending_span" || a["logfire.span_type"] == "span" && a["request_data"] != nil && !s.failed &&
		a.value("response_data", "events", "gen_ai.output.messages", "gen_ai.response.id", "gen_ai.usage.input_tokens") == nil
}

// isWrapper reports whether an OpenInference span has the kind LLM only because it is a method of a model object, such as
// LlamaIndex's OpenAI.predict. Its input and output values are those of the method. The call, if any, is a span below it.
func (s *span) isWrapper() bool {
	a := s.attributes
	return strings.Contains(a.text("llm.invocation_parameters"), `"is_chat_model"`) && strings.Contains(s.name, ".") &&
		!strings.HasSuffix(s.name, "chat") && !strings.HasSuffix(s.name, "complete") &&
		a.value("llm.token_count.prompt", "llm.output_messages.0.message.role") == nil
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

// identifier returns the first of the attributes that has a value which the SDK did not mask. Logfire masks every
// attribute with "session" in its name by default, and as a key the mask would join all conversations.
func (s *span) identifier(keys []string) string {
	for _, key := range keys {
		if id := unmasked(s.attributes.text(key)); id != "" {
			return id
		}
	}
	return ""
}

// unmasked returns a value, or "" if an SDK masked it.
func unmasked(value string) string {
	if value == redacted || strings.HasPrefix(value, "[Scrubbed due to ") {
		return ""
	}
	return value
}

// scope returns what the span says about the calls at and below it.
func (s *span) scope() scope {
	a := s.attributes
	sc := scope{Session: s.identifier(sessionKeys), User: clip(s.identifier(userKeys), graph.MaxNameBytes), Agent: a.name("gen_ai.agent.name", "agent.name")}
	if sc.Agent == "" && s.kind() == agentSpan {
		sc.Agent = a.name("agent_name", "graph.node.id", "traceloop.entity.name")
		if sc.Agent == "" && a["langfuse.observation.type"] != nil {
			sc.Agent = clip(s.name, graph.MaxNameBytes)
		}
	}
	return sc
}

// link returns the link of a span of a kind.
func (s *span) link(k kind) *link {
	l := &link{
		Span: s.id, Parent: s.parentID, scope: s.scope(), Name: clip(s.name, maxErrorBytes), Kind: s.keptKind(k), Start: s.start, End: s.end,
		Failed: s.failed, Error: clip(s.errorText(), maxErrorBytes),
	}
	l.Labels = s.labels(l.Kind != "")
	return l
}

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
