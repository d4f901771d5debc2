package otlp

import (
	"cmp"
	"slices"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// A span holds the state of one OTLP span during its translation.
type span struct {
	traceID, id, parentID, name string
	attributes, resource        object
	events                      []event
	start, end                  time.Time
	// failed: an error or an exception ended it. That may be a pause or a cancellation, as its outcome says.
	failed bool
	status string
	// These are set by decide, and are as in StoredSpan.
	outcome, sentStatus string
	timedOut            bool
	// succeeded: the status is OK, as opposed to unset.
	succeeded bool
	// truncated: the SDK dropped attributes, so a flattened list may lack any of its entries.
	truncated bool
	// partial: it sets only some fields of the kept span.
	partial bool
	// incomplete: the input lacks something that the model saw.
	incomplete bool
	// firstChunk is the time of the first event of a stream, and tier the service tier that the token counts name.
	firstChunk time.Time
	tier       string
	// hourWrites, noLongWrites, steps, webSearches, toolInput and media are those of [message.Counts], and speed is the one that
	// a usage object names.
	hourWrites   int64
	webSearches  *int64
	toolInput    int64
	media        *pb.MediaUsage
	noLongWrites bool
	steps        *message.Steps
	speed        string
	// warnings say what was not understood, or was cut.
	warnings []*pb.Warning
	// notes are the warnings that are not for the exporter.
	notes []*pb.Warning
	// definitions has the tool definitions that the spans of the request have decoded, by their text. It may be nil.
	definitions map[string]any
	// recognizer may be nil.
	recognizer *request.Recognizer
	// bodies has the long attributes that were decoded, by their text.
	bodies map[string]any
	// toolTexts are the attribute values that the call's tool definitions were decoded from.
	toolTexts []string
	// unaligned: the raw request does not have the same messages as the call, or a turn may be read differently without
	// the others. None of the turns may then be skipped.
	unaligned bool
	// skipped describes the known turns that were removed from the span.
	skipped skippedTurns
	// hasRawInput: the input was read from the raw request.
	hasRawInput bool
	// unread is what the span keeps of its attributes, or nil if it keeps no content.
	unread object
	// otherEvents are the events that no convention has as messages.
	otherEvents []*tracepb.Span_Event
	// isServer: the span handles a request, as opposed to sending one.
	isServer bool
	aliases  aliases
	// request is the raw request of its call, or nil.
	request object
	// droppedHeaders are no longer among the attributes, and may still name the user or the session.
	droppedHeaders object
	// own is the scope of its call, once that is read.
	own ingest.Scope
	// found is what the span's values are by their shape, or nil if the conventions sufficed.
	found *evidence
	// installation has the ids of a coding client's own account, if an application runs it. They name no user.
	installation []string
	// keyOwner is the owner of the API key, once the scope is read.
	keyOwner string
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
		status: message.MaskError(raw.GetStatus().GetMessage()), truncated: raw.GetDroppedAttributesCount() > 0,
		isServer:  raw.GetKind() == tracepb.Span_SPAN_KIND_SERVER,
		succeeded: raw.GetStatus().GetCode() == tracepb.Status_STATUS_CODE_OK,
	}
	s.failed = raw.GetStatus().GetCode() == tracepb.Status_STATUS_CODE_ERROR || s.attributes["langfuse.observation.level"] == "ERROR" || s.hasErrorType()
	s.maskErrorInOutput()
	for _, e := range raw.GetEvents() {
		switch name := e.GetName(); {
		case name == detailsEvent, name == "gen_ai.content.prompt", name == "gen_ai.content.completion":
			s.addAttributes(attributesOf(e.GetAttributes(), 0))
		case name == "exception", name == choiceEvent, eventRoles[name] != "":
			s.events = append(s.events, event{name, attributesOf(e.GetAttributes(), 0)})
		case s.firstChunk.IsZero() && slices.Contains(firstChunkEvents, name):
			s.firstChunk = timeOf(e.GetTimeUnixNano())
		case len(e.GetAttributes()) > 0:
			s.otherEvents = append(s.otherEvents, e)
		}
	}
	if raw.GetDroppedEventsCount() > 0 && s.firstChunk.IsZero() && s.hasMessages() {
		s.warn(cutBySender, "the SDK dropped events; raise OTEL_SPAN_EVENT_COUNT_LIMIT")
		s.incomplete = s.value(inputEvidence) == nil
	}
	for _, kv := range raw.GetAttributes() {
		if isTooDeep(kv.GetValue(), 0) {
			s.warn(cutByServer, "%.100s was cut: it has more than %d levels", kv.GetKey(), maxDepth)
			s.incomplete = s.incomplete || slices.Contains(keysOf[inputEvidence], kv.GetKey())
		}
	}
	for _, c := range knownConventions {
		if c.prepare != nil {
			c.prepare(s)
		}
	}
	return s
}

// detached returns a copy for a reading whose warnings do not count.
func (s *span) detached() *span {
	return &span{attributes: s.attributes, events: s.events, bodies: map[string]any{}}
}

// body is [object.decoded] for an attribute that the residue needs again.
func (s *span) body(keys ...string) any {
	return decodedOnce(s.bodies, s.attributes.value(keys...))
}

// decodedOnce is decoded, and keeps the result for a text in bodies, unless that is nil.
func decodedOnce(bodies map[string]any, v any) any {
	text, isText := v.(string)
	if !isText || bodies == nil {
		return decoded(v)
	}
	if bodies[text] == nil {
		bodies[text] = decoded(text)
	}
	return bodies[text]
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

// isLeaf reports whether no model call can be below the span, so that nothing needs its parent link.
func (s *span) isLeaf() bool { return s.attributes.value("db.system", "db.system.name") != nil }

// scope returns the values that the span provides to its own call and to the calls below it.
func (s *span) scope() ingest.Scope {
	sc := s.identify()
	if sc.User != "" && slices.Contains(s.installation, sc.User) {
		sc.UserRank = ingest.AccountRank
	}
	sc.Agent = cmp.Or(s.attributes.name(keysOf[agentName]...), sc.Agent)
	sc.Private = hasPrivateMark(s.attributes) || hasPrivateMark(s.resource)
	return sc
}

// ownAgent returns the agent that an agent span stands for.
func (s *span) ownAgent() string {
	name := cmp.Or(s.text(agentName), s.text(agentSpanName))
	if name == "" && s.attributes.value("langfuse.observation.type", "mlflow.spanType") != nil {
		name = s.name
	}
	return truncate.Bytes(name, graph.MaxNameBytes)
}

// link returns the link of a span of a kind.
func (s *span) link(k kind) *ingest.Link {
	l := &ingest.Link{
		Span: s.id, Parent: s.parentID, Name: truncate.Bytes(s.name, maxErrorBytes), Kind: s.keptKind(k), Start: s.start, End: s.end,
	}
	if k != modelSpan { // the request of a call may name its user
		l.Scope = s.scope()
	}
	l.Labels = s.labels(l.Kind != "")
	if k == agentSpan {
		l.Agent = cmp.Or(s.ownAgent(), l.Agent)
	}
	return l
}

// errorText returns the error of a span that failed. An exception's message comes first: a status may hold a stack trace.
func (s *span) errorText() string {
	if !s.failed {
		return ""
	}
	e := s.ending()
	return cmp.Or(e.Message, s.attributes.text("error.type"), e.Type)
}
