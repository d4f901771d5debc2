package story

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// wayIn reports a session as parts, in the order in which an application would send them.
type wayIn struct {
	name   string
	report func(*Session) []part
	lacks  Features
}

var waysIn = []wayIn{
	{"record-call", recordCalls, Features{FailedRetrieval, Check, Approval, Disconnect}},
	{"genai", otlp(genAI), nil},
	{"genai-logs", genAILogs, nil},
	{"openinference", otlp(openInference), nil},
	{"openllmetry", otlp(openLLMetry), nil},
	{"vercel", otlp(vercel), Features{Retrieval, FailedRetrieval}},
	{"langfuse-otlp", otlp(langfuseSpans), nil},
	{"anthropic-sdk", otlp(anthropicSDK), Features{Text, Tool, FailedTool, Retrieval, FailedRetrieval, Memory, Experiment, Check}},
	{"langsmith", otlp(langSmith), Features{Tool, FailedTool, Retrieval, FailedRetrieval}},
	{"mlflow", otlp(mlflow), Features{Tool, FailedTool, Retrieval, FailedRetrieval}},
	{"langfuse-events", langfuseEvents, Features{Approval, Disconnect}},
	{"span-file", spanFile, Features{Split}},
	{"request-log", requestLog, Features{FailedTool, ToolTime, Retrieval, FailedRetrieval, Labels, Split, Check, Approval, Disconnect}},
	{"chat-file", chatFile, Features{
		FailedTool, ToolTime, Retrieval, FailedRetrieval, Stream, Retry, Parallel, Labels, Latency, Check, Cancel, Approval, Disconnect,
	}},
	{"two-instrumentations", twoInstrumentations, Features{FailedRetrieval}},
	{"record-call-and-otlp", recordCallsAndOTLP, Features{FailedRetrieval}},
	{"record-batch", recordBatch, Features{FailedRetrieval, Check, Approval, Disconnect}},
	{"record-call-in-span", recordCallsInSpans, Features{FailedRetrieval}},
}

// part is the smallest unit that a sender can deliver: a call, a span, an event or a line.
type part struct {
	via  *transport
	body object
}

// transport delivers a batch of parts.
type transport struct{ send func(*server, []object) }

var (
	viaCalls = &transport{func(s *server, calls []object) {
		for _, call := range calls {
			s.post("/v1/calls", call)
		}
	}}
	viaBatch     = &transport{func(s *server, calls []object) { s.post("/v1/calls:batch", object{"calls": calls}) }}
	viaTraces    = &transport{func(s *server, spans []object) { s.post("/v1/traces", object{"resourceSpans": spans}) }}
	viaLogs      = &transport{func(s *server, logs []object) { s.post("/v1/logs", object{"resourceLogs": logs}) }}
	viaIngestion = &transport{func(s *server, events []object) { s.post("/api/public/ingestion", object{"batch": events}) }}
	viaFile      = &transport{func(s *server, lines []object) { s.command("import", s.tempFile("log.jsonl", jsonLines(lines))) }}
)

func jsonLines(lines []object) string {
	var b strings.Builder
	for _, line := range lines {
		b.WriteString(encode(line) + "\n")
	}
	return b.String()
}

// disturb repeats and reorders the parts of a conversation that has those features.
func disturb(parts []part, c Conversation, seed uint64) []part {
	random := rand.New(rand.NewPCG(seed, uint64(c.ID)))
	if c.Has(Repeated) {
		parts = append(parts, parts[random.IntN(len(parts)):]...)
	}
	if c.Has(Reordered) {
		random.Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
	}
	return parts
}

// deliver sends adjacent parts together, unless they are split. A batch never has the same part twice.
func (s *server) deliver(parts []part, split bool) {
	var batch []object
	for i, p := range parts {
		batch = append(batch, p.body)
		isNext := func(body object) bool { return encode(body) == encode(parts[i+1].body) }
		if split || i+1 == len(parts) || parts[i+1].via != p.via || slices.ContainsFunc(batch, isNext) {
			p.via.send(s, batch)
			batch = nil
		}
	}
}

func each[T, R any](items []T, convert func(T) R) []R {
	converted := make([]R, len(items))
	for i, item := range items {
		converted[i] = convert(item)
	}
	return converted
}

func arguments(run ToolRun) object { return object{"query": run.Query} }

func openAIMessage(m Message) object {
	message := object{"role": m.Role}
	if m.Text != "" {
		message["content"] = m.Text
	}
	if m.ToolID != "" {
		message["tool_call_id"] = m.ToolID
	}
	if len(m.Tools) > 0 {
		message["tool_calls"] = each(m.Tools, func(run ToolRun) object {
			return object{"id": run.ID, "type": "function", "function": object{"name": run.Name, "arguments": encode(arguments(run))}}
		})
	}
	return message
}

func openAIUsage(c *Call) object {
	return object{
		"prompt_tokens": c.Prompt, "completion_tokens": c.Completion, "total_tokens": c.Prompt + c.Completion,
		"prompt_tokens_details": object{"cached_tokens": c.Cached},
	}
}

func openAIRequest(s *Session, c *Call) object {
	return object{"model": s.Model, "messages": each(c.Input, openAIMessage)}
}

func openAIReply(s *Session, c *Call) object {
	return object{
		"id": c.ID, "object": "chat.completion", "model": s.DatedModel, "usage": openAIUsage(c),
		"choices": []object{{"index": 0, "message": openAIMessage(c.Output)}},
	}
}

func recordCalls(s *Session) (parts []part) {
	for _, t := range s.Traces {
		for _, c := range t.Calls {
			parts = append(parts, recordCall(s, t, c))
		}
	}
	return parts
}

func recordBatch(s *Session) []part {
	return each(recordCalls(s), func(p part) part { return part{viaBatch, p.body} })
}

func recordCall(s *Session, t *Trace, c *Call) part {
	body := object{
		"session_key": s.Key, "session_metadata": object{"user": s.User}, "environment": s.Environment, "release": s.Release,
		"input": openAIRequest(s, c), "error": c.Error, "start_time": c.Start, "end_time": c.End,
		"metadata":  object{"team": s.Release},
		"documents": each(t.Retrievals, func(r Retrieved) object { return object{"source": r.Source, "text": r.Text} }),
		"tool_executions": each(c.Output.Tools, func(run ToolRun) object {
			return object{"tool_call_id": run.ID, "failed": run.Failed, "start_time": run.Start, "end_time": run.End}
		}),
	}
	if c.Error == "" {
		body["output"] = openAIReply(s, c)
	}
	return part{viaCalls, body}
}

// recordCallsAndOTLP is an SDK's wrapper in an application that is also instrumented.
func recordCallsAndOTLP(s *Session) []part {
	parts := otlp(openInference)(s)
	for _, t := range s.Traces {
		for _, c := range t.Calls {
			p := recordCall(s, t, c)
			p.body["trace_id"] = traceID(t)
			parts = append(parts, p)
		}
	}
	return parts
}

// recordCallsInSpans names the user only on the span of a web request. That is no AI span, so it waits for the calls.
func recordCallsInSpans(s *Session) (parts []part) {
	for _, sp := range spans(s) {
		if !sp.isRoot() {
			continue
		}
		parts = append(parts, sp.export(object{"user.id": s.User}))
		for _, c := range sp.trace.Calls {
			p := recordCall(s, sp.trace, c)
			p.body["trace_id"] = traceID(sp.trace)
			p.body["service"] = s.service()
			delete(p.body, "session_metadata")
			parts = append(parts, p)
		}
	}
	return parts
}

// secondReport begins the span ids of the second instrumentation.
const secondReport = "f00df00df00"

// twoInstrumentations reports each call in two sibling spans: the framework's and the model client's.
func twoInstrumentations(s *Session) (parts []part) {
	for _, sp := range spans(s) {
		parts = append(parts, sp.export(openInference(sp)))
		if sp.call != nil {
			sp.id = secondReport + sp.id[len(secondReport):]
			parts = append(parts, sp.export(genAI(sp)))
		}
	}
	return parts
}

// spanFile is the output of the OpenTelemetry Collector's file exporter.
func spanFile(s *Session) []part {
	return each(otlp(openInference)(s), func(p part) part { return part{viaFile, object{"resourceSpans": []object{p.body}}} })
}

// requestLog is a proxy's log, with a line for each call.
func requestLog(s *Session) []part {
	return each(s.Calls(), func(c *Call) part {
		line := object{
			"session_id": s.Key, "user_id": s.User, "start_time": c.Start, "end_time": c.End,
			"request": openAIRequest(s, c), "response": openAIReply(s, c),
		}
		if c.Error != "" {
			line["response"] = object{"error": object{"message": c.Error}}
		}
		return part{viaFile, line}
	})
}

// chatFile is an application's own log: one line with the dated messages of a conversation.
func chatFile(s *Session) []part {
	var messages []object
	add := func(m Message, at time.Time) object {
		message := openAIMessage(m)
		message["timestamp"] = at
		messages = append(messages, message)
		return message
	}
	for _, c := range s.Calls() {
		for _, m := range c.Input[len(messages):] {
			add(m, c.Start)
		}
		reply := add(c.Output, c.End)
		reply["model"] = s.Model
		reply["usage"] = openAIUsage(c)
	}
	return []part{{viaFile, object{"conversation_id": s.Key, "user_id": s.User, "messages": messages}}}
}

// langfuseEvents creates a trace or generation when it starts and updates it when it ends, as Langfuse's Python SDK 2
// does. The API has no update for a tool or a retriever, so those are sent whole.
func langfuseEvents(s *Session) (parts []part) {
	add := func(kind string, at time.Time, body object) {
		if s.Has(Labels) {
			body["environment"] = s.Environment
		}
		id := fmt.Sprintf("event-%d-%d", s.ID, len(parts))
		parts = append(parts, part{viaIngestion, object{"id": id, "type": kind, "timestamp": at, "body": body}})
	}
	for _, t := range s.Traces {
		add("trace-create", t.Start, object{
			"id": traceID(t), "name": "desk", "timestamp": t.Start, "sessionId": s.Key, "userId": s.User, "release": s.Release,
		})
	}
	for _, sp := range spans(s) {
		kind, input, output := langfuseObservation(sp)
		if sp.isRoot() {
			add("trace-create", sp.End, object{"id": traceID(sp.trace), "input": input, "output": output})
			continue
		}
		start := object{"id": sp.id, "traceId": traceID(sp.trace), "name": sp.name, "startTime": sp.Start, "input": input}
		end := object{"id": sp.id, "traceId": traceID(sp.trace), "endTime": sp.End}
		if sp.answered() {
			end["usageDetails"] = openAIUsage(sp.call)
		}
		if sp.err == "" {
			end["output"] = output
		} else {
			end["level"] = "ERROR"
			end["statusMessage"] = sp.err
		}
		if sp.call == nil {
			maps.Copy(end, start)
			add(kind+"-create", sp.End, end)
			continue
		}
		start["model"] = s.Model
		add("generation-create", sp.Start, start)
		add("generation-update", sp.End, end)
	}
	return parts
}
