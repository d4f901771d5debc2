package story

import (
	"fmt"
	"maps"
	"slices"
)

// span is a step of a turn, before a convention gives it attributes. The root has no call, tool or retrieval.
type span struct {
	Interval
	session       *Session
	trace         *Trace
	id, name, err string
	call          *Call
	tool          *ToolRun
	retrieval     *Retrieved
}

func traceID(t *Trace) string       { return fmt.Sprintf("5b8efff798038103d269b633a%06xc", t.ID) }
func spanID(t *Trace, n int) string { return fmt.Sprintf("eee1a%06xb%04x", t.ID, n) }
func (sp span) isRoot() bool        { return sp.id == spanID(sp.trace, 0) }
func (sp span) answered() bool      { return sp.call != nil && sp.err == "" }

// spans returns the steps of a session in the order of their ends.
func spans(s *Session) (all []span) {
	for _, t := range s.Traces {
		add := func(sp span) {
			sp.session = s
			sp.trace = t
			sp.id = spanID(t, len(all)+1)
			all = append(all, sp)
		}
		for _, r := range t.Retrievals {
			add(span{Interval: r.Interval, name: "retrieve", err: r.Error, retrieval: &r})
		}
		for _, c := range t.Calls {
			add(span{Interval: c.Interval, name: "chat", err: c.Error, call: c})
			for _, run := range c.Output.Tools {
				sp := span{Interval: run.Interval, name: run.Name, tool: &run}
				if run.Failed {
					sp.err = run.Result
				}
				add(sp)
			}
		}
		all = append(all, span{Interval: t.Interval, session: s, trace: t, id: spanID(t, 0), name: "desk", err: t.Exception()})
	}
	return all
}

// otlp makes a way in of a convention, which returns the attributes of a span. The conventions in this file follow
// captures of the real libraries, most of which are in rpc/internal/apitest/testdata.
func otlp(convention func(span) object) func(*Session) []part {
	return func(s *Session) []part {
		return each(spans(s), func(sp span) part { return sp.export(convention(sp)) })
	}
}

// keyValues encodes attributes. It omits empty strings, and sends structured values as JSON text.
func keyValues(attributes object) (list []object) {
	for _, key := range slices.Sorted(maps.Keys(attributes)) {
		value := object{"stringValue": encode(attributes[key])}
		switch v := attributes[key].(type) {
		case int:
			value = object{"intValue": v}
		case string:
			value = object{"stringValue": v}
		}
		if value["stringValue"] != "" {
			list = append(list, object{"key": key, "value": value})
		}
	}
	return list
}

func resource(s *Session) object {
	return object{"attributes": keyValues(object{
		"service.name": "ferry", "deployment.environment.name": s.Environment, "service.version": s.Release,
	})}
}

func (sp span) export(attributes object) part {
	body := object{
		"traceId": traceID(sp.trace), "spanId": sp.id, "name": sp.name, "attributes": keyValues(attributes),
		"startTimeUnixNano": fmt.Sprint(sp.Start.UnixNano()), "endTimeUnixNano": fmt.Sprint(sp.End.UnixNano()),
	}
	if !sp.isRoot() {
		body["parentSpanId"] = spanID(sp.trace, 0)
	}
	if sp.err != "" {
		body["status"] = object{"code": 2, "message": sp.err}
	}
	// Two instrumentations of one trace differ in the first digit of their span ids.
	scope := object{"scope": object{"name": "instrumentation." + sp.id[:1]}, "spans": []object{body}}
	return part{viaTraces, object{"resource": resource(sp.session), "scopeSpans": []object{scope}}}
}

// onSuccess adds the attributes that a library sets only when the step returns.
func (sp span) onSuccess(attributes, results object) {
	if sp.err == "" {
		maps.Copy(attributes, results)
	}
}

func genAIMessage(m Message) object {
	parts := each(m.Tools, func(run ToolRun) object {
		return object{"type": "tool_call", "id": run.ID, "name": run.Name, "arguments": arguments(run)}
	})
	if m.ToolID != "" {
		parts = append(parts, object{"type": "tool_call_response", "id": m.ToolID, "response": m.Text})
	} else if m.Text != "" {
		parts = append(parts, object{"type": "text", "content": m.Text})
	}
	return object{"role": m.Role, "parts": parts}
}

// genAI names the session and the user only on the root, which arrives last.
func genAI(sp span) (a object) {
	switch c := sp.call; {
	case c != nil:
		a = object{
			"gen_ai.operation.name": "chat", "gen_ai.request.model": sp.session.Model,
			"gen_ai.input.messages": each(c.Input, genAIMessage),
		}
		sp.onSuccess(a, object{
			"gen_ai.response.model": sp.session.DatedModel,
			"gen_ai.response.id":    c.ID, "gen_ai.output.messages": []object{genAIMessage(c.Output)},
			"gen_ai.usage.input_tokens": c.Prompt, "gen_ai.usage.output_tokens": c.Completion,
			"gen_ai.usage.cache_read.input_tokens": c.Cached,
		})
	case sp.tool != nil:
		a = object{
			"gen_ai.operation.name": "execute_tool", "gen_ai.tool.name": sp.name, "gen_ai.tool.call.id": sp.tool.ID,
			"gen_ai.tool.call.arguments": arguments(*sp.tool),
		}
		sp.onSuccess(a, object{"gen_ai.tool.call.result": sp.tool.Result})
	case sp.retrieval != nil:
		a = object{"gen_ai.operation.name": "retrieval"}
		sp.onSuccess(a, object{"gen_ai.retrieval.documents": []object{{"source": sp.retrieval.Source, "text": sp.retrieval.Text}}})
	default:
		a = object{"gen_ai.conversation.id": sp.session.Key, "user.id": sp.session.User}
	}
	return a
}

// genAILogs sends the messages of each call in a log record instead of its span.
func genAILogs(s *Session) (parts []part) {
	for _, sp := range spans(s) {
		a := genAI(sp)
		if sp.call != nil {
			record := object{
				"traceId": traceID(sp.trace), "spanId": sp.id, "timeUnixNano": fmt.Sprint(sp.End.UnixNano()),
				"eventName": "gen_ai.client.inference.operation.details", "attributes": keyValues(a),
			}
			parts = append(parts, part{viaLogs, object{"resource": resource(s), "scopeLogs": []object{{"logRecords": []object{record}}}}})
			delete(a, "gen_ai.input.messages")
			delete(a, "gen_ai.output.messages")
		}
		parts = append(parts, sp.export(a))
	}
	return parts
}

// anthropicSDK sends no messages, and describes the HTTP request on the span of the call.
func anthropicSDK(sp span) object {
	a := genAI(sp)
	if sp.call != nil {
		delete(a, "gen_ai.input.messages")
		delete(a, "gen_ai.output.messages")
		maps.Copy(a, object{"http.request.method": "POST", "url.path": "/v1/messages", "http.response.status_code": 529})
		sp.onSuccess(a, object{"http.response.status_code": 200})
	}
	return a
}

// flatten returns an attribute for each field of the messages. The patterns take the index of a message or a tool call.
func flatten(messagePattern, toolPattern, function string, messages ...Message) object {
	a := object{}
	for i, m := range messages {
		prefix := fmt.Sprintf(messagePattern, i)
		a[prefix+"role"] = m.Role
		a[prefix+"content"] = m.Text
		a[prefix+"tool_call_id"] = m.ToolID
		for j, run := range m.Tools {
			tool := prefix + fmt.Sprintf(toolPattern, j)
			a[tool+"id"] = run.ID
			a[tool+function+"name"] = run.Name
			a[tool+function+"arguments"] = arguments(run)
		}
	}
	return a
}

// openInference has the raw reply, and with it the response id, only for a call that was not streamed.
func openInference(sp span) (a object) {
	const kind, tool = "openinference.span.kind", "tool_calls.%d.tool_call."
	switch c := sp.call; {
	case c != nil:
		a = flatten("llm.input_messages.%d.message.", tool, "function.", c.Input...)
		maps.Copy(a, object{kind: "LLM", "llm.model_name": sp.session.Model, "input.value": openAIRequest(sp.session, c)})
		sp.onSuccess(a, flatten("llm.output_messages.%d.message.", tool, "function.", c.Output))
		sp.onSuccess(a, object{
			"llm.token_count.prompt": c.Prompt, "llm.token_count.completion": c.Completion,
			"llm.token_count.prompt_details.cache_read": c.Cached, "llm.model_name": sp.session.DatedModel,
		})
		if !c.Streamed {
			sp.onSuccess(a, object{"output.value": openAIReply(sp.session, c), "output.mime_type": "application/json"})
		}
	case sp.tool != nil:
		a = object{kind: "TOOL", "tool.name": sp.name, "input.value": arguments(*sp.tool)}
		sp.onSuccess(a, object{"output.value": sp.tool.Result})
	case sp.retrieval != nil:
		a = object{kind: "RETRIEVER", "input.value": sp.trace.Question}
		sp.onSuccess(a, object{
			"retrieval.documents.0.document.content":  sp.retrieval.Text,
			"retrieval.documents.0.document.metadata": object{"source": sp.retrieval.Source},
		})
	default:
		a = object{kind: "CHAIN", "input.value": sp.trace.Question, "output.value": sp.trace.Answer().Output.Text}
	}
	a["session.id"] = sp.session.Key
	a["user.id"] = sp.session.User
	return a
}

func langChainDocuments(r *Retrieved) []object {
	return []object{{"page_content": r.Text, "metadata": object{"source": r.Source}}}
}

func pythonArguments(run *ToolRun) object { return object{"args": []any{}, "kwargs": arguments(*run)} }

func openLLMetry(sp span) (a object) {
	const kind, input, output = "traceloop.span.kind", "traceloop.entity.input", "traceloop.entity.output"
	switch c := sp.call; {
	case c != nil:
		a = flatten("gen_ai.prompt.%d.", "tool_calls.%d.", "", c.Input...)
		maps.Copy(a, object{"llm.request.type": "chat", "gen_ai.request.model": sp.session.Model})
		sp.onSuccess(a, flatten("gen_ai.completion.%d.", "tool_calls.%d.", "", c.Output))
		sp.onSuccess(a, object{
			"gen_ai.response.id": c.ID, "gen_ai.usage.prompt_tokens": c.Prompt, "gen_ai.usage.completion_tokens": c.Completion,
			"llm.usage.total_tokens": c.Prompt + c.Completion, "gen_ai.usage.cache_read_input_tokens": c.Cached,
			"gen_ai.response.model": sp.session.DatedModel,
		})
	case sp.tool != nil:
		a = object{kind: "tool", "traceloop.entity.name": sp.name, input: pythonArguments(sp.tool)}
		sp.onSuccess(a, object{output: encode(sp.tool.Result)})
	case sp.retrieval != nil:
		a = object{kind: "task", "gen_ai.operation.name": "vector_db_retrieve", input: object{"query": sp.trace.Question}}
		sp.onSuccess(a, object{output: object{"documents": langChainDocuments(sp.retrieval)}})
	default:
		a = object{kind: "workflow", input: object{"args": []string{sp.trace.Question}}, output: encode(sp.trace.Answer().Output.Text)}
	}
	a["traceloop.association.properties.session_id"] = sp.session.Key
	a["traceloop.association.properties.user_id"] = sp.session.User
	return a
}

func vercelMessage(m Message) object {
	content := each(m.Tools, func(run ToolRun) object {
		return object{"type": "tool-call", "toolCallId": run.ID, "toolName": run.Name, "input": arguments(run)}
	})
	if m.ToolID != "" {
		content = append(content, object{"type": "tool-result", "toolCallId": m.ToolID, "output": object{"type": "text", "value": m.Text}})
	} else if m.Text != "" {
		content = append(content, object{"type": "text", "text": m.Text})
	}
	return object{"role": m.Role, "content": content}
}

func vercel(sp span) (a object) {
	const operation = "ai.operationId"
	switch c := sp.call; {
	case c != nil:
		a = object{operation: "ai.generateText.doGenerate", "ai.model.id": sp.session.Model, "ai.prompt.messages": each(c.Input, vercelMessage)}
		if c.Streamed {
			a[operation] = "ai.streamText.doStream"
		}
		sp.onSuccess(a, object{
			"ai.response.id": c.ID, "ai.response.model": sp.session.DatedModel, "ai.response.text": c.Output.Text,
			"ai.usage.inputTokens": c.Prompt, "ai.usage.outputTokens": c.Completion, "ai.usage.cachedInputTokens": c.Cached,
			"ai.response.toolCalls": each(c.Output.Tools, func(run ToolRun) object {
				return object{"toolCallId": run.ID, "toolName": run.Name, "input": encode(arguments(run))}
			}),
		})
	case sp.tool != nil:
		a = object{operation: "ai.toolCall", "ai.toolCall.name": sp.name, "ai.toolCall.id": sp.tool.ID, "ai.toolCall.args": arguments(*sp.tool)}
		sp.onSuccess(a, object{"ai.toolCall.result": encode(sp.tool.Result)})
	default:
		answer := sp.trace.Answer()
		a = object{
			operation: "ai.generateText", "ai.model.id": sp.session.Model, "ai.prompt": object{"prompt": sp.trace.Question},
			"ai.response.text": answer.Output.Text, "ai.usage.promptTokens": answer.Prompt, "ai.usage.completionTokens": answer.Completion,
		}
	}
	a["ai.telemetry.metadata.sessionId"] = sp.session.Key
	a["ai.telemetry.metadata.userId"] = sp.session.User
	return a
}

func langfuseObservation(sp span) (kind string, input, output any) {
	switch {
	case sp.call != nil:
		return "generation", each(sp.call.Input, openAIMessage), openAIMessage(sp.call.Output)
	case sp.tool != nil:
		return "tool", pythonArguments(sp.tool), sp.tool.Result
	case sp.retrieval != nil:
		return "retriever", sp.trace.Question, langChainDocuments(sp.retrieval)
	default:
		return "span", sp.trace.Question, sp.trace.Answer().Output.Text
	}
}

func langfuseSpans(sp span) object {
	const prefix = "langfuse.observation."
	kind, input, output := langfuseObservation(sp)
	a := object{"session.id": sp.session.Key, "user.id": sp.session.User, prefix + "type": kind, prefix + "input": input}
	sp.onSuccess(a, object{prefix + "output": output})
	if sp.call != nil {
		a[prefix+"model.name"] = sp.session.Model
		sp.onSuccess(a, object{prefix + "usage_details": openAIUsage(sp.call)})
	}
	return a
}

func langChainMessage(m Message) object {
	class := map[string]string{"system": "SystemMessage", "user": "HumanMessage", "assistant": "AIMessage"}[m.Role]
	return object{"lc": 1, "type": "constructor", "id": []string{"langchain", "schema", "messages", class}, "kwargs": object{"content": m.Text}}
}

func langSmith(sp span) object {
	a := object{"gen_ai.operation.name": "chain", "langsmith.span.kind": "chain"}
	if c := sp.call; c != nil {
		a = object{
			"gen_ai.operation.name": "chat", "langsmith.span.kind": "llm", "gen_ai.request.model": sp.session.Model,
			"gen_ai.prompt": object{"messages": [][]object{each(c.Input, langChainMessage)}},
		}
		generation := object{"text": c.Output.Text, "type": "ChatGeneration", "message": langChainMessage(c.Output)}
		sp.onSuccess(a, object{
			"gen_ai.completion":         object{"generations": [][]object{{generation}}, "llm_output": object{"token_usage": openAIUsage(c)}},
			"gen_ai.usage.input_tokens": c.Prompt, "gen_ai.usage.output_tokens": c.Completion,
		})
	}
	a["langsmith.metadata.session_id"] = sp.session.Key
	a["langsmith.metadata.user_id"] = sp.session.User
	return a
}

func mlflow(sp span) object {
	if sp.call == nil {
		return object{"mlflow.spanType": `"CHAIN"`, "session.id": sp.session.Key, "user.id": sp.session.User}
	}
	a := object{"mlflow.spanType": `"CHAT_MODEL"`, "mlflow.message.format": `"openai"`, "mlflow.spanInputs": openAIRequest(sp.session, sp.call)}
	sp.onSuccess(a, object{"mlflow.spanOutputs": openAIReply(sp.session, sp.call), "mlflow.llm.model": encode(sp.session.Model)})
	return a
}
