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
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse/legacy"
)

const defaultEnvironment = "default"

// spanText returns an attribute of a span, or "".
func spanText(s *pb.Span, key string) string {
	if v := s.GetAttributes().GetFields()[key]; v != nil {
		return message.JSONText(v.AsInterface())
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

// costsOf returns the costs that a span states, or else that of the price table.
func costsOf(s *pb.Span) map[string]float64 {
	costs := amounts(s, "cost_details")
	if len(costs) == 0 && s.GetCost() > 0 {
		costs["total"] = s.GetCost()
	}
	return costs
}

// levelOf returns the status that the sender gave a span, whatever its outcome.
func levelOf(s *pb.Span) string {
	level := "DEFAULT"
	if s.SentStatus == stored.SentError || s.SentStatus == "" && s.Error != "" {
		level = "ERROR"
	}
	return cmp.Or(spanText(s, legacy.Observation+"level"), level)
}

// presentObservation returns an observation without its input and output. trace is its trace as it is presented.
func presentObservation(s *pb.Span, trace object) object {
	text := func(name string) string { return spanText(s, legacy.Observation+name) }
	costs := costsOf(s)
	parent := s.ParentSpanId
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
		"type": stored.ObservationType(text("type"), s.Kind), "name": orNull(s.Name), "level": levelOf(s),
		"statusMessage": orNull(cmp.Or(text("status_message"), s.Error, s.SentMessage)), "version": orNull(spanText(s, "langfuse.version")),
		"startTime": timeOf(startOf(s)), "endTime": timeOf(s.EndTime), "latency": secondsBetween(s.StartTime, s.EndTime),
		"completionStartTime": timeOf(firstToken), "timeToFirstToken": secondsBetween(s.StartTime, firstToken),
		"model": orNull(cmp.Or(s.Model, text("model.name"))), "providedModelName": orNull(text("model.name")),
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
	if u := s.TokenUsage; o["totalTokens"] == int64(0) && u.GetTotalTokens() > 0 { // the span has them in another convention
		setUsage(o, map[string]int64{"input": u.PromptTokens, "output": u.CompletionTokens, "total": u.TotalTokens}, "TOKENS")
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
	o["promptTokens"] = details["input"]
	o["completionTokens"] = details["output"]
	o["totalTokens"] = details["total"]
}

// presentTrace returns a trace without its input, output, observations and scores. Its spanColumns are null.
func presentTrace(t *pb.TraceSummary, project string) object {
	o := object{
		"id": t.GetTraceId(), "projectId": project, "timestamp": timeOf(t.GetStartTime()), "htmlPath": tracePage(t.GetTraceId()),
		"name": orNull(t.GetName()), "sessionId": orNull(sessionID(t.GetSessionKey(), t.GetSessionId())), "userId": orNull(t.GetUser()),
		"environment": cmp.Or(t.GetEnvironment(), defaultEnvironment), "release": orNull(t.GetRelease()),
		"tags": append([]string{}, t.GetTags()...), "public": t.GetIsPublic(), "externalId": nil,
	}
	for _, name := range spanColumns {
		o[name] = nil
	}
	return o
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
