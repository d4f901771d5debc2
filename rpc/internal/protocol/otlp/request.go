// Package otlp translates OpenTelemetry spans and log records into a batch of package ingest.
//
// It recognizes conventions, not libraries. It commits nothing itself, and knows no transport. See DESIGN.md.
package otlp

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/dataset"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse/legacy"
)

// MaxItems bounds the spans or log records of a request. SDKs send up to 512, and the Collector 8,192.
const MaxItems = 50_000

const (
	traceIDBytes = 16
	spanIDBytes  = 8
	// maxProblems bounds the problems that a reply lists.
	maxProblems = 5
)

// Options configure ingestion.
type Options struct {
	// Pipeline stores the requests.
	Pipeline ingest.Pipeline
	// WithoutContent keeps no attributes, input or output of spans.
	WithoutContent bool
	// Senders, if not nil, counts the items that the services receive. tally holds the counts of one request.
	Senders *tally.Table
	tally   *tally.Tally
	// Warn, if not nil, is called for each warning and each rejection.
	Warn func(ingest.Problem)
	// aliases are those of the tenant.
	aliases aliases
	tenant  subject.Digester
}

// A Request is the translation of an export request, and its outcome.
type Request struct {
	// Rejected counts the spans or log records that were not stored and must not be sent again.
	Rejected int64
	problems []string
	options  Options

	batch ingest.Batch
	// definitions is shared by the spans.
	definitions map[string]any
	// recognizer is nil if every span is read whole.
	recognizer  *request.Recognizer
	evaluations []evaluation
	// clientEvents become spans when the request is stored.
	clientEvents []*clientEvent
	ignoredLogs  int64
	counter      counter
}

// Message explains the rejections, and warns of parts that were left out. It is empty if everything was stored.
func (r *Request) Message() string { return strings.Join(r.problems, "; ") }

// HasRejected reports whether any item was rejected.
func (r *Request) HasRejected() bool { return r.Rejected > 0 }

// Reject counts items as rejected. With 0 it only warns.
func (r *Request) Reject(items int, spanID string, err error) {
	r.Rejected += int64(items)
	if items == 0 {
		r.counter.count(spanID, tally.OutcomeOf(refused), 1)
	} else {
		r.counter.count(spanID, tally.Rejected, items)
	}
	r.publish(ingest.Refusal(spanID, err), true)
}

// Warn counts a warning for its sender, and publishes it.
func (r *Request) Warn(spanID string, w *pb.Warning, inReply bool) {
	r.counter.count(spanID, tally.OutcomeOf(w.Reason), 1)
	r.publish(ingest.Problem{SpanID: spanID, Reason: w.Reason, Message: w.Message}, inReply)
}

// publish reports a warning to the operator and, if inReply is true, to the exporter.
func (r *Request) publish(p ingest.Problem, inReply bool) {
	problem := p.String()
	if r.options.Warn != nil {
		r.options.Warn(p)
	}
	if inReply && len(r.problems) < maxProblems && !slices.Contains(r.problems, problem) {
		r.problems = append(r.problems, problem)
	}
}

func (r *Request) addWarnings(s *span) {
	for _, w := range s.warnings {
		r.Warn(s.id, w, !slices.Contains(s.notes, w))
	}
}

func checkCount(items int, what string) error {
	if items <= MaxItems {
		return nil
	}
	return &graph.Error{Kind: graph.Exhausted, Reason: "REQUEST_TOO_LARGE", Message: fmt.Sprintf(
		"the request has %d %s, at most %d: send smaller batches", items, what, MaxItems)}
}

// hexID returns an id in hex, or "" if it has the wrong size or is all zeros.
func hexID(id []byte, size int) string {
	if len(id) != size || !slices.ContainsFunc(id, func(b byte) bool { return b != 0 }) {
		return ""
	}
	return hex.EncodeToString(id)
}

var errIDs = errors.New("a trace id must have 16 bytes and a span id 8, not all zero")

// FromTraces translates spans. recognizer may be nil. The error refuses the whole request.
func FromTraces(req *tracecollector.ExportTraceServiceRequest, options Options, recognizer *request.Recognizer) (*Request, error) {
	r := &Request{options: options, recognizer: recognizer}
	items := 0
	for _, resource := range req.GetResourceSpans() {
		for _, scope := range resource.GetScopeSpans() {
			items += len(scope.GetSpans())
		}
	}
	if err := checkCount(items, "spans"); err != nil {
		return nil, err
	}
	r.counter.tally = options.tally
	r.batch.Runs = dataset.RunsIn(req)
	r.addTraces(req)
	return r, nil
}

func (r *Request) addTraces(req *tracecollector.ExportTraceServiceRequest) {
	for _, resource := range req.GetResourceSpans() {
		shared := attributesOf(resource.GetResource().GetAttributes(), 0)
		for _, scope := range resource.GetScopeSpans() {
			r.counter.beginSpans(shared, scope.GetScope(), len(scope.GetSpans()))
			for _, raw := range r.addPartials(scope.GetSpans(), shared) {
				if hexID(raw.GetTraceId(), traceIDBytes) == "" || hexID(raw.GetSpanId(), spanIDBytes) == "" {
					r.Reject(1, "", errIDs)
				} else {
					r.addEvaluations(raw, shared)
					r.addSpan(r.readSpan(raw, shared))
				}
			}
		}
	}
}

// A reading is the translation of a span. It has a call, an execution, or neither.
type reading struct {
	span      *span
	kind      kind
	link      *ingest.Link
	call      *request.Call
	execution *request.Execution
	kept      *request.Span
	// ofCall is the number of the span's leading warnings that concern its call or its execution.
	ofCall int
}

// read translates a span, and adds nothing to the request.
func (r *Request) read(raw *tracepb.Span, resource object) reading {
	s := newSpan(raw, resource)
	if strings.HasPrefix(s.name, claudeCode.prefix) {
		return r.translateClaudeCode(s, raw)
	}
	return r.translate(s, raw)
}

func (r *Request) translate(s *span, raw *tracepb.Span) reading {
	s.aliases = r.options.aliases
	s.correctGeminiCLI(r.counter.sender.Instrumentation)
	k := s.kind()
	l := s.link(k)
	if l.Kind != "" {
		s.droppedHeaders = s.keyHeaders()
		s.dropCredentials(s.attributes, k == modelSpan || k == suspectSpan)
		s.checkValues(raw, k)
	}
	got := reading{span: s, kind: k, link: l}
	switch k {
	case modelSpan:
		if r.definitions == nil {
			r.definitions = map[string]any{}
		}
		s.definitions = r.definitions
		s.recognizer = r.recognizer
		c := s.call()
		got.call = c
		l.Call = true
		l.Model = c.Model
		l.NoContent = len(c.Input)+len(c.Output) == 0
		l.Scope = l.Or(s.own)
		s.checkSearch(c)
		s.checkAnswer(c)
		s.checkLiteLLMSpan(r.counter.sender.Instrumentation)
		l.SetOutcome(s.warnings)
	case suspectSpan:
		s.checkSearch(nil)
		s.warn(unreadable, "the span looks like a model call, but none could be read from it; unless another span reports the call, "+
			"set gen_ai.operation.name, gen_ai.input.messages and gen_ai.output.messages")
	case toolSpan:
		got.execution = s.execution()
	}
	s.setOutcome(l, got.execution)
	if k != modelSpan && k != toolSpan && s.mayAnswer() {
		l.Answer = s.answer
	}
	got.ofCall = len(s.warnings)
	got.kept = s.kept(l, got.call, raw, !r.options.WithoutContent)
	if c := got.call; c != nil {
		got.kept.InputForm = s.formOf(legacy.Observation+"input", c.Input)
		got.kept.OutputForm = s.formOf(legacy.Observation+"output", c.Output)
	}
	return got
}

func (r *Request) addSpan(got reading) {
	r.counter.addSpan(got)
	s := got.span
	l := got.link
	if got.call != nil {
		got.call.Reporter = "scope " + cmp.Or(r.counter.sender.Instrumentation, s.attributes.text("otel.scope.name", "otel.library.name"))
		r.batch.AddCall(got.call)
		r.batch.AddExecutions(s.traceID, unpairedResults(got.call)...)
	} else if got.execution != nil {
		r.batch.AddExecutions(s.traceID, got.execution)
	} else if c := s.fetched(); c != nil {
		r.batch.AddCall(c)
	}
	for i, w := range s.warnings {
		// The invocation stores in full the values that a tool span truncates.
		r.Warn(s.id, w, (i < got.ofCall || got.kind != toolSpan) && !slices.Contains(s.notes, w))
	}
	if l.Call {
		l.Transient = l.Parent == "" && !l.NoContent
	} else {
		l.Transient = l.Equal(ingest.Scope{}) && (l.Parent == "" || s.isLeaf())
	}
	r.batch.AddSpan(l, got.kept)
}

// FromLogs translates log records. It rejects those that are events of neither GenAI nor a coding client.
func FromLogs(req *logscollector.ExportLogsServiceRequest, options Options) (*Request, error) {
	r := &Request{options: options}
	items := 0
	for _, resource := range req.GetResourceLogs() {
		for _, scope := range resource.GetScopeLogs() {
			items += len(scope.GetLogRecords())
		}
	}
	if err := checkCount(items, "log records"); err != nil {
		return nil, err
	}
	r.counter.tally = options.tally
	r.addLogs(req)
	r.reportIgnoredLogs()
	return r, nil
}

func (r *Request) addLogs(req *logscollector.ExportLogsServiceRequest) {
	repeats := map[string]int{}
	for _, resource := range req.GetResourceLogs() {
		shared := attributesOf(resource.GetResource().GetAttributes(), 0)
		for _, scope := range resource.GetScopeLogs() {
			for _, raw := range scope.GetLogRecords() {
				s := &span{
					attributes: attributesOf(raw.GetAttributes(), 0), resource: shared, aliases: r.options.aliases,
					traceID: hexID(raw.GetTraceId(), traceIDBytes), id: hexID(raw.GetSpanId(), spanIDBytes),
					end: timeOf(cmp.Or(raw.GetTimeUnixNano(), raw.GetObservedTimeUnixNano())),
				}
				s.name = cmp.Or(raw.GetEventName(), s.attributes.text("event.name"))
				r.counter.sender = senderOf(shared, scope.GetScope())
				r.addLog(s, valueOf(raw.GetBody(), 0), repeats)
			}
		}
	}
}

// addLog adds a log record, which is given as a span with its attributes, name and time.
func (r *Request) addLog(s *span, body any, repeats map[string]int) {
	switch client, name := clientOf(s, body, r.counter.sender); {
	case strings.HasPrefix(s.name, "gen_ai."):
		r.addEvent(s, decoded(body), repeats)
	case client != nil:
		r.addClientEvent(client, name, s)
	case hasModelAndTokens(s.attributes):
		r.counter.remember(s, false)
		r.rejectUnknownEvent(s)
	default:
		r.counter.sender.Instrumentation = otherLogs
		r.ignoreLog()
	}
	r.counter.tally.Add(r.counter.sender, tally.Received, 1, nil)
}

// hasModelAndTokens reports whether the attributes of a log record look like those of a model call.
func hasModelAndTokens(a object) bool {
	var model, counts bool
	for key := range a {
		model = model || strings.HasSuffix(key, "model")
		counts = counts || strings.HasSuffix(key, "tokens") || strings.HasSuffix(key, "token_count")
	}
	return model && counts
}

// rejectUnknownEvent drops a log record that may describe a model call.
func (r *Request) rejectUnknownEvent(s *span) {
	s.warn(unreadable, "a log record %.100s was left out: this server does not read that event", cmp.Or(s.name, "with a model and tokens"))
	r.addWarnings(s)
	r.ignoreLog()
}

// addEvent adds a GenAI event.
func (r *Request) addEvent(s *span, body any, repeats map[string]int) {
	if s.traceID == "" || s.id == "" {
		s.traceID, s.id = "", ""
	}
	r.counter.remember(s, false)
	if s.name == evaluationEvent {
		r.addEvaluationRecord(s, body)
		return
	}
	if s.name == detailsEvent {
		s.addAttributes(asObject(body))
		s.correctGeminiCLI(r.counter.sender.Instrumentation)
		if s.attributes["gen_ai.operation.name"] == nil || s.kind() == modelSpan {
			s.failed = s.attributes["error.type"] != nil
			c := s.call()
			s.checkUnread(c, s.attributes)
			c.Labels = s.labels(true)
			c.Instrumentation = r.counter.sender.Instrumentation
			if s.id == "" { // no id joins it with its span, so the two are compared like the reports of two libraries
				c.Reporter = "log " + c.Instrumentation
			}
			r.batch.AddCall(c)
		} else {
			s.warn(unreadable, "a log record %s was left out: it is no model call", detailsEvent)
			r.ignoreLog()
		}
		r.addWarnings(s)
		return
	}
	f, err := newFragment(s, body, repeats)
	switch {
	case err != nil:
		r.Reject(1, s.id, err)
	case f == nil:
		r.rejectUnknownEvent(s)
	case s.id == "":
		r.Reject(1, "", fmt.Errorf("%s needs a trace id and a span id to be joined with its call", s.name))
	default:
		f.Instrumentation = truncate.Bytes(r.counter.sender.Instrumentation, graph.MaxNameBytes)
		r.batch.AddFragment(s.traceID, f)
	}
}
