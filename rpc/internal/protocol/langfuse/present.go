package langfuse

// This file presents spans as Langfuse's traces and observations.

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse/legacy"
)

const defaultEnvironment = "default"

// spanText returns the first of some attributes that a span has.
func spanText(s *pb.Span, keys ...string) string {
	for _, key := range keys {
		if v := s.GetAttributes().GetFields()[key]; v != nil {
			return message.JSONText(v.AsInterface())
		}
	}
	return ""
}

// decodedText is [jsonValue] for a value that filters compare.
func decodedText(text string) (v any) {
	if !json.Valid([]byte(text)) || decodeJSON([]byte(text), &v) != nil {
		return orNull(text)
	}
	return v
}

// spanObject returns the JSON object in an attribute, with an entry for each attribute below it.
func spanObject(s *pb.Span, key string) object {
	entries := object{}
	switch whole := decodedText(spanText(s, key)).(type) {
	case nil:
	case object:
		entries = whole
	default:
		entries["metadata"] = whole
	}
	for name := range s.GetAttributes().GetFields() {
		if entry, isBelow := strings.CutPrefix(name, key+"."); isBelow {
			entries[entry] = decodedText(spanText(s, name))
		}
	}
	return entries
}

// amounts returns the numbers in an attribute under Langfuse's names, with their total.
func amounts(s *pb.Span, key string) map[string]float64 {
	names := map[string]string{
		"prompt_tokens": "input", "promptTokens": "input", "completion_tokens": "output", "completionTokens": "output",
		"total_tokens": "total", "totalTokens": "total",
	}
	all, sum := map[string]float64{}, 0.0
	entries := spanObject(s, legacy.Observation+key)
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		number, _ := entries[name].(json.Number)
		if amount, err := number.Float64(); err == nil && 0 <= amount && amount <= message.MaxTokens {
			all[cmp.Or(names[name], name)], sum = amount, sum+amount
		}
	}
	if len(all) > 0 {
		all["total"] = cmp.Or(all["total"], sum)
	}
	return all
}

func secondsBetween(start, end *timestamppb.Timestamp) any {
	if start == nil || end == nil {
		return nil
	}
	return end.AsTime().Sub(start.AsTime()).Seconds()
}

// startOf returns the start of a span, which replies must have even if only an update has arrived.
func startOf(s *pb.Span) *timestamppb.Timestamp {
	return cmp.Or(s.GetStartTime(), s.GetEndTime(), &timestamppb.Timestamp{})
}

// isTrace reports whether a span stands for a trace, and is no observation.
func isTrace(s *pb.Span) bool { return s.SpanId == legacy.RootID(s.TraceId) }

func observationType(s *pb.Span) string {
	kind := map[string]string{"llm": "generation", "other": "span", "reranker": "span", "": "span"}[s.Kind]
	return strings.ToUpper(cmp.Or(spanText(s, legacy.Observation+"type"), kind, s.Kind))
}

// presentObservation returns an observation without its input and output. trace is its trace as it is presented.
func presentObservation(s *pb.Span, trace object) object {
	text := func(name string) string { return spanText(s, legacy.Observation+name) }
	level, parent, costs := "DEFAULT", s.ParentSpanId, amounts(s, "cost_details")
	if s.Error != "" {
		level = "ERROR"
	}
	if parent == legacy.RootID(s.TraceId) {
		parent = ""
	}
	var firstToken *timestamppb.Timestamp
	if t, _ := legacy.ParseTime("", strings.Trim(text("completion_start_time"), `"`)); !t.IsZero() {
		firstToken = timestamppb.New(t)
	}
	version, _ := decodedText(text("prompt.version")).(json.Number)
	o := object{
		"id": s.SpanId, "traceId": s.TraceId, "parentObservationId": orNull(parent), "isRootObservation": parent == "",
		"type": observationType(s), "name": orNull(s.Name), "level": cmp.Or(text("level"), level),
		"statusMessage": orNull(cmp.Or(text("status_message"), s.Error)), "version": orNull(spanText(s, "langfuse.version")),
		"startTime": timeOf(startOf(s)), "endTime": timeOf(s.EndTime), "latency": secondsBetween(s.StartTime, s.EndTime),
		"completionStartTime": timeOf(firstToken), "timeToFirstToken": secondsBetween(s.StartTime, firstToken),
		"model": orNull(text("model.name")), "providedModelName": orNull(text("model.name")),
		"modelParameters": spanObject(s, legacy.Observation+"model.parameters"), "metadata": spanObject(s, legacy.Observation+"metadata"),
		"promptName": orNull(text("prompt.name")), "promptVersion": jsonValue(string(version)),
		"costDetails": costs, "totalCost": costs["total"], "calculatedTotalCost": costs["total"],
		"calculatedInputCost": costs["input"], "calculatedOutputCost": costs["output"],
		"environment": cmp.Or(orNull(s.Labels.GetEnvironment()), trace["environment"]), "traceName": trace["name"],
	}
	for _, name := range []string{"projectId", "sessionId", "userId", "tags", "release", "public"} {
		o[name] = trace[name]
	}
	if unit := spanObject(s, legacy.Observation+"usage")["unit"]; unit != nil {
		setUsage(o, amounts(s, "usage"), unit)
	} else {
		setUsage(o, amounts(s, "usage_details"), "TOKENS")
	}
	return o
}

func setUsage[T int64 | float64](o object, counts map[string]T, unit any) {
	details := map[string]int64{}
	for name, count := range counts {
		details[name] = int64(count)
	}
	o["usageDetails"] = details
	o["usage"] = object{"input": details["input"], "output": details["output"], "total": details["total"], "unit": unit}
	o["promptTokens"], o["completionTokens"], o["totalTokens"] = details["input"], details["output"], details["total"]
}

// rootOf returns the first span of a trace whose parent is not among its spans.
func rootOf(spans []*pb.Span) *pb.Span {
	ids := map[string]bool{}
	for _, s := range spans {
		ids[s.SpanId] = true
	}
	return spans[max(0, slices.IndexFunc(spans, func(s *pb.Span) bool { return !ids[s.ParentSpanId] }))]
}

// traceText returns what the last of the spans with one of some attributes says of their trace.
func traceText(spans []*pb.Span, keys ...string) (text string) {
	for _, s := range spans {
		text = cmp.Or(spanText(s, keys...), text)
	}
	return text
}

// presentTrace returns a trace without its input, output, observations and scores. It needs a span, and their order by start.
func presentTrace(spans []*pb.Span, project string) object {
	root := rootOf(spans)
	metadata, tags, labels := spanObject(root, legacy.Observation+"metadata"), []string{}, &pb.Labels{}
	cost, latency := 0.0, 0.0
	var start *timestamppb.Timestamp
	for _, s := range spans {
		maps.Copy(metadata, spanObject(s, legacy.Trace+"metadata"))
		tags, cost = append(tags, s.Labels.GetTags()...), cost+amounts(s, "cost_details")["total"]
		labels.Environment, labels.Release = cmp.Or(labels.Environment, s.Labels.GetEnvironment()), cmp.Or(labels.Release, s.Labels.GetRelease())
		if !isTrace(s) {
			start = cmp.Or(start, s.StartTime)
		}
		seconds, _ := secondsBetween(start, s.EndTime).(float64)
		latency = max(latency, seconds)
	}
	slices.Sort(tags)
	return object{
		"id": root.TraceId, "projectId": project, "timestamp": timeOf(startOf(root)), "htmlPath": tracePage(root.TraceId),
		"name":      orNull(cmp.Or(traceText(spans, legacy.Trace+"name"), root.Name)),
		"sessionId": orNull(traceText(spans, "session.id", "langfuse.session.id", "gen_ai.conversation.id")),
		"userId":    orNull(traceText(spans, "user.id", "langfuse.user.id")),
		"version":   orNull(spanText(root, "langfuse.version")), "public": traceText(spans, legacy.Trace+"public") == "true",
		"environment": cmp.Or(labels.Environment, defaultEnvironment), "release": orNull(labels.Release), "tags": slices.Compact(tags),
		"metadata": metadata, "latency": latency, "totalCost": cost, "externalId": nil,
	}
}

// contentValue returns the content of a message. Text that reads as a number stays text.
func contentValue(m object) any {
	text := message.JSONText(m["content"])
	if !strings.HasPrefix(text, "{") && !strings.HasPrefix(text, "[") {
		return orNull(text)
	}
	return jsonValue(text)
}

// callContent returns the input and the output of a call, as far as possible in the form in which its span had them.
func callContent(s *pb.Span, c *pb.GetContextResponse) (input, output any) {
	var messages []object
	for _, m := range c.Messages {
		messages = append(messages, m.AsMap())
	}
	switch {
	case len(messages) == 0:
		input = jsonValue(s.Input)
	case s.InputForm == pb.ContentForm_CONTENT_FORM_TEXT:
		input = contentValue(messages[0])
	case s.InputForm == pb.ContentForm_CONTENT_FORM_MESSAGE && len(messages) == 1:
		input = messages[0]
	case s.InputForm == pb.ContentForm_CONTENT_FORM_BODY:
		rest, _ := decodedText(s.Input).(object)
		body := object{}
		maps.Copy(body, rest)
		if len(c.Tools.GetValues()) > 0 {
			body["tools"] = c.Tools.AsSlice()
		}
		body["messages"], input = messages, body
	default:
		input = messages
	}
	switch reply := c.Output.AsMap(); {
	case message.JSONText(reply["content"]) == "" && reply["tool_calls"] == nil:
		return input, jsonValue(s.Output)
	case s.OutputForm == pb.ContentForm_CONTENT_FORM_TEXT:
		return input, contentValue(reply)
	case s.OutputForm == pb.ContentForm_CONTENT_FORM_UNSPECIFIED:
		return input, []object{reply}
	default:
		return input, reply
	}
}
