package otlp

// This file reads scores: OpenTelemetry's evaluation events, and OpenInference's annotations and evaluations.

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
)

const evaluationEvent = "gen_ai.evaluation.result"

// An evaluation is a score without its id.
type evaluation struct {
	reported ingest.Score
	// identity distinguishes it from other results with its name and target.
	identity string
}

// addEvaluations adds the scores in the attributes and the events of a span.
func (r *Request) addEvaluations(raw *tracepb.Span, resource object) {
	if !hasEvaluations(raw) {
		return
	}
	s := newSpan(raw, resource)
	s.aliases = r.options.aliases
	own := &pb.Score{TraceId: s.traceID, SpanId: s.id}
	// A span that has ended is scored by a later one, which links to it.
	kind := s.attributes.text("openinference.span.kind")
	if links := raw.GetLinks(); len(links) == 1 && (kind == "EVALUATOR" || s.keptKind(s.kind()) == "") {
		own = &pb.Score{TraceId: hexID(links[0].GetTraceId(), traceIDBytes), SpanId: hexID(links[0].GetSpanId(), spanIDBytes)}
	}
	targets := []*pb.Score{own, {TraceId: own.TraceId}, {SessionKey: s.identify().Session}}
	for i, scope := range []string{"", "trace.", "session."} {
		for _, form := range []string{"annotation", "evaluation"} {
			for _, item := range s.attributes.indexed(scope + form + "s.") {
				if fields := item.below(form + "."); fields != nil {
					r.addEvaluation(s, fields, proto.CloneOf(targets[i]), 0)
				}
			}
		}
	}
	for _, e := range raw.GetEvents() {
		if e.GetName() == evaluationEvent {
			a := attributesOf(e.GetAttributes(), 0)
			r.addEvaluation(s, eventFields(a), eventTarget(a, own), 0)
		}
	}
}

func hasEvaluations(raw *tracepb.Span) bool {
	for _, kv := range raw.GetAttributes() {
		key := strings.TrimPrefix(strings.TrimPrefix(kv.GetKey(), "trace."), "session.")
		if strings.HasPrefix(key, "annotations.") || strings.HasPrefix(key, "evaluations.") {
			return true
		}
	}
	return slices.ContainsFunc(raw.GetEvents(), func(e *tracepb.Span_Event) bool { return e.GetName() == evaluationEvent })
}

// addEvaluationRecord adds an evaluation event that is a log record.
func (r *Request) addEvaluationRecord(s *span, body any) {
	s.addAttributes(asObject(body))
	target := &pb.Score{TraceId: s.traceID, SpanId: s.id}
	if s.traceID == "" {
		target = &pb.Score{SessionKey: s.identify().Session}
	}
	r.addEvaluation(s, eventFields(s.attributes), eventTarget(s.attributes, target), 1)
}

// eventTarget prefers the response id of an event, because its span may be that of the evaluator.
func eventTarget(a object, otherwise *pb.Score) *pb.Score {
	if id := a.text("gen_ai.response.id"); id != "" {
		return &pb.Score{CallId: id}
	}
	return proto.CloneOf(otherwise)
}

// eventFields returns the attributes of an event under OpenInference's names. The others become its metadata.
func eventFields(a object) object {
	fields := object{"error": a["error.type"]}
	others := maps.Clone(a)
	for field, key := range map[string]string{"name": "name", "score": "score.value", "label": "score.label", "explanation": "explanation"} {
		fields[field] = a["gen_ai.evaluation."+key]
		delete(others, "gen_ai.evaluation."+key)
	}
	// The session has its key and its user, where an erasure finds them.
	for _, key := range slices.Concat(sessionKeys, userKeys, []string{"event.name", "gen_ai.response.id"}) {
		delete(others, key)
	}
	if len(others) > 0 {
		fields["metadata"] = map[string]any(others)
	}
	return fields
}

// addEvaluation completes a score that has its target.
func (r *Request) addEvaluation(s *span, fields object, to *pb.Score, items int) {
	to.Name = fields.text("name")
	to.Comment = fields.text("explanation")
	to.Source = cmp.Or(strings.ToLower(fields.text("annotator_kind")), "eval")
	to.Environment = s.labels(true).Stored().GetEnvironment()
	if !s.end.IsZero() {
		to.Timestamp = timestamppb.New(s.end)
	}
	value := fields.value("score")
	if number, err := strconv.ParseFloat(fields.text("score"), 64); err == nil {
		value = number
	}
	switch label := fields.text("label"); {
	case value != nil:
		to.Label = label
	case label != "":
		value = label
	case fields.value("explanation", "error") != nil:
		value = fields.text("explanation", "error")
		to.Comment = ""
		to.DataType = score.Text
	}
	to.Value, _ = structpb.NewValue(value) // a score without a value is refused
	metadata := fields.decoded("metadata")
	if o := asObject(metadata); o != nil {
		metadata = map[string]any(s.dropCredentials(o, false))
	}
	if metadata != nil {
		to.Metadata, _ = structpb.NewValue(metadata) // decoded JSON always converts
	}
	// A result that is sent again, or in two forms, is one score. Only an identifier lets a later result replace it.
	identity := fields.text("identifier")
	if identity == "" {
		identity = fmt.Sprint(s.traceID, s.id, s.end.UnixNano(), to.Source, value, to.Label, to.Comment)
	}
	r.evaluations = append(r.evaluations, evaluation{ingest.Score{Score: to, SpanID: s.id, Items: items}, identity})
}

// addScores adds the evaluations to the batch. An id is a keyed digest, because a plugin may mask what it is taken of.
func (r *Request) addScores() {
	for _, e := range r.evaluations {
		s := e.reported.Score
		digest := r.options.tenant.Sum("evaluation", e.identity, s.Name, s.CallId, s.TraceId, s.SpanId, s.SessionKey)
		s.Id = hex.EncodeToString(digest[:16])
		r.batch.Scores = append(r.batch.Scores, e.reported)
	}
}
