package conversation

// This file rewrites the messages of applications and agents into forms that package message reads. Each rule goes by
// shape; the producer in its comment is an example.

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/python"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// UsualKeys maps other spellings and names of a member, as jsonvalue.PlainKey gives them, to the name that the readers use.
var UsualKeys = func() map[string]string {
	usual := map[string]string{
		"modelid": "model", "modelname": "model", "finish": "finish_reason", "toolrequests": "tool_calls",
		"reasoningtext": "reasoning_content", "latency(ms)": "latency_ms", "duration(ms)": "duration_ms",
	}
	for _, key := range slices.Concat(records.TimeKeys(), strings.Fields(`content text message model temperature finish_reason
		prompt_tokens completion_tokens input_tokens output_tokens total_tokens cached_tokens reasoning_tokens tokens_in
		tokens_out usage latency_ms duration_ms end_time tool_calls tool_call_id tool_name agent error`)) {
		usual[jsonvalue.PlainKey(key)] = cmp.Or(usual[jsonvalue.PlainKey(key)], key)
	}
	return usual
}()

// withUsualKeys renames members such as "Created At" and "modelID", unless the usual name is taken.
func withUsualKeys(f jsonvalue.Fields) jsonvalue.Fields {
	var others []string
	for key := range f {
		usual := UsualKeys[jsonvalue.PlainKey(key)]
		isRead := slices.Contains([]string{"model_name", "modelId", "endTime", "finishReason", "latencyMs"}, key) ||
			slices.Contains(records.TimeKeys(), key)
		if usual != "" && f[usual] == nil && !isRead {
			others = append(others, key)
		}
	}
	slices.Sort(others)
	for _, key := range others {
		if usual := UsualKeys[jsonvalue.PlainKey(key)]; f[usual] == nil {
			f = f.Without(key).With(usual, f[key])
		}
	}
	return f
}

// EnvelopeKey returns the only member of an object that is a message, or "". A request beside it makes the object a call.
func EnvelopeKey(f jsonvalue.Fields) (found string) {
	for key, raw := range f {
		mayWrap := raw[0] == '{' && key != "content" && key != "delta"
		if mayWrap && IsMessage(f.Object(key)) {
			if found != "" {
				return ""
			}
			found = key
		}
	}
	if found == "" || IsMessage(f) || contentKey(f.Object(found))+contentKey(f) == "" {
		return ""
	}
	if slices.ContainsFunc(slices.Concat(PromptKeys, requestKeys, ListKeys, AnswerKeys), f.Without(found).Filled) {
		return ""
	}
	return found
}

// inUsualShape rewrites the times, parts and tool calls of a message.
func inUsualShape(f jsonvalue.Fields, role message.Role) jsonvalue.Fields {
	if inner := f.Object("message"); contentKey(f) == "message" && inner.Present("content") { // Cursor
		f = f.Merged("message")
	}
	if times := f.Object("time"); times.Present("created") { // OpenCode
		f = f.With("time", times["created"])
		if ms := records.Elapsed(records.TimeIn(times, "created"), records.TimeIn(times, "completed")); ms > 0 {
			f["latency_ms"] = json.RawMessage(message.JSONText(ms))
		}
	}
	for _, key := range []string{"content", "parts", "tool_calls"} {
		var parts []json.RawMessage
		changed := false
		for _, raw := range jsonvalue.Elements(f[key]) {
			part, _ := jsonvalue.ParseFields(raw)
			if usual, ok := usualParts(part, role); ok {
				parts = append(parts, usual...)
				changed = true
			} else {
				parts = append(parts, raw)
			}
		}
		if changed {
			f = f.With(key, rawjson.ListOf(parts))
		}
	}
	if role == message.Assistant {
		return withSteps(f)
	}
	return f
}

// usualParts translates a part or a tool call. ok is false if it needs no translation.
func usualParts(p jsonvalue.Fields, role message.Role) (parts []json.RawMessage, ok bool) {
	switch kind, state := p.FirstText("type"), p.Object("state"); {
	case p.Present("function_name") && role == message.Assistant: // ATIF
		return append(parts, CallPart(p.FirstText("tool_call_id", "id"), p.Value("function_name"), p["arguments"])), true
	case kind == "tool" && state != nil: // OpenCode
		id := p.Value("callID")
		status := state.Value("status")
		parts = append(parts, CallPart(id, p.FirstText("tool", "name"), state["input"]))
		if status == "completed" || status == "error" {
			failed := status == "error" || state.Object("metadata").Whole("exit") > 0
			parts = append(parts, ResultPart(id, state.FirstValue("error", "output"), failed))
		}
		return parts, true
	case p.Present("messageID") && slices.Contains([]string{"step-finish", "patch", "snapshot"}, kind):
		return nil, true
	case !p.Present("value") || p.Present("text") || p.Present("content"):
	case kind == "tool_call" && p.EmbeddedObject("value") != nil: // LLaMA-Factory
		return append(parts, p.EmbeddedObject("value").With("type", p["type"]).Encode()), true
	case kind == "text" || kind == "reasoning" || kind == "thinking":
		return append(parts, p.Only("type").With("text", p["value"]).Encode()), true
	case strings.HasSuffix(kind, "_url"):
		return append(parts, p.Only("type").With("url", p["value"]).Encode()), true
	}
	return nil, false
}

// withSteps moves an answer's sibling members into its content: items of the Responses API (Open WebUI), and the
// results of its tool calls (ATIF).
func withSteps(f jsonvalue.Fields) jsonvalue.Fields {
	var steps []json.RawMessage
	key := cmp.Or(contentKey(f), "content")
	for _, raw := range jsonvalue.Elements(f["output"]) {
		if step, _ := jsonvalue.ParseFields(raw); isItem(step) {
			steps = append(steps, raw)
		} else if !f.Filled(key) {
			steps = append(steps, jsonvalue.Elements(step["content"])...)
		}
	}
	if steps != nil {
		f = f.Without("output")
	}
	if results := jsonvalue.Elements(f.Object("observation")["results"]); f.Filled("tool_calls") && results != nil {
		for _, raw := range results {
			r, _ := jsonvalue.ParseFields(raw)
			failed := r.Value("is_error") == "true" || StatesFailure(r.Value("content"))
			steps = append(steps, ResultPart(r.Value("source_call_id"), r.Value("content"), failed))
		}
		f = f.Without("observation")
	}
	if steps == nil {
		return f
	}
	return f.With(key, rawjson.ListOf(append(PartsOf(f[key]), steps...)))
}

// PartsOf returns a content as a list of parts.
func PartsOf(content json.RawMessage) []json.RawMessage {
	if len(content) > 0 && content[0] == '"' {
		return []json.RawMessage{jsonvalue.Fields{"type": jsonvalue.Quote("text"), "text": content}.Encode()}
	}
	return jsonvalue.Elements(content)
}

// CallPart encodes a tool call as a content block.
func CallPart(id, name string, arguments json.RawMessage) json.RawMessage {
	return jsonvalue.Fields{"type": jsonvalue.Quote("tool_use"), "id": jsonvalue.Quote(id),
		"name": jsonvalue.Quote(name)}.With("input", arguments).Encode()
}

// ResultPart encodes a tool result as a content block.
func ResultPart(id, text string, failed bool) json.RawMessage {
	return json.RawMessage(message.JSONText(map[string]any{
		"type": "tool_result", "tool_use_id": id, "content": text, "is_error": failed,
	}))
}

// failureText matches the beginning of a tool's output in which an agent states a failure, after any header lines.
var failureText = regexp.MustCompile(`^(?:(?:Chunk ID|Wall time|Command): .*\n)*(?:` +
	`(?:Exit code:?|Process exited with code|Command failed with exit code) -?[1-9]|Script (?:failed|error)|` +
	`(?:patch|exec command) rejected|apply_patch verification failed|(?:exec_command|write_stdin) failed|` +
	`failed (?:in sandbox|to parse function arguments)|execution error:|unsupported call:|aborted(?: by user|$)|` +
	`command timed out|The tool execution failed|The user denied this operation|<tool_use_error>|` +
	`Traceback \(most recent call last\))`)

// failurePrefixBytes is how much of a tool's output is searched for an error message.
const failurePrefixBytes = 400

// StatesFailure reports whether the output of a tool says that the tool failed.
func StatesFailure(output string) bool {
	output = output[len(resultHeader.FindString(truncate.Bytes(output, records.MaxValueBytes))):]
	f := jsonvalue.FieldsIn(output)
	code := cmp.Or(f.Object("metadata").Number("exit_code"), f.Number("exit_code"), f.Number("exitCode"),
		f.Number("returncode"))
	exitFailed := code != nil && *code != 0
	return exitFailed || f.Value("isError") == "true" ||
		failureText.MatchString(truncate.Bytes(output, failurePrefixBytes))
}

// withImpliedRoles corrects the roles that only the whole conversation reveals. Without an assistant, a speaker "system"
// that answers the user is the assistant, as in dialogue corpora.
func withImpliedRoles(s *records.Builder, messages []jsonvalue.Fields, where string) []jsonvalue.Fields {
	answers := 0
	asked := 0
	isSpeaker := false
	for i, f := range messages {
		switch role, key, _ := speakerOf(f); {
		case role == message.Assistant || isItem(f):
			return withTextResults(messages)
		case role == message.User:
			asked++
		case role == message.System && i > 0 && HasRole(messages[i-1], message.User):
			answers++
			isSpeaker = key != "role" && key != "type"
		}
	}
	// A request to a model may end with one more instruction.
	answersRarely := answers < 2 || 2*answers < asked
	if answers == 0 || !isSpeaker && answersRarely {
		return messages
	}
	s.NoteOnce("system", where, `the speaker "system" takes turns with the user, and is read as the assistant`)
	messages = slices.Clone(messages)
	for i, f := range messages {
		if HasRole(f, message.System) && (i > 0 || isSpeaker) {
			messages[i] = f.With("role", jsonvalue.Quote("assistant"))
		}
	}
	return messages
}

// toolEvalSteps returns the messages of an answer that ToolBench converted for evaluation: a chain of nodes, in which
// one of the role tool holds a call with its result.
func toolEvalSteps(s *records.Builder, answer jsonvalue.Fields, where string) (list []*Message) {
	add := func(parts ...json.RawMessage) {
		list = append(list, ReadMessage(s, jsonvalue.Fields{"content": rawjson.ListOf(parts)}, where, message.Assistant))
	}
	var walk func(*jsonvalue.Branch)
	walk = func(b *jsonvalue.Branch) {
		raw, _ := StructureIn(b.Fields.Value("message"))
		call, _ := jsonvalue.ParseFields(raw)
		if result := call.Value("response"); HasRole(b.Fields, message.Tool) {
			add(CallPart("", call.Value("name"), call["arguments"]),
				ResultPart("", result, ErrorIn(jsonvalue.FieldsIn(result)) != ""))
		} else if HasRole(b.Fields, message.Assistant) {
			add(jsonvalue.Quote(b.Fields.Value("message")))
		}
		for _, next := range b.Below {
			walk(next)
		}
	}
	for _, raw := range jsonvalue.Elements(answer["answer_details"]) {
		if root, err := jsonvalue.ReadTree(raw, "next", s.Problem); err == nil {
			walk(root)
		}
	}
	if text := cmp.Or(answer.EmbeddedObject("final_answer").Value("final_answer"), answer.Value("final_answer")); text != "" {
		add(jsonvalue.Quote(text))
	}
	return list
}

// StructureIn returns the object or list that a text holds as JSON or as Python prints it.
func StructureIn(text string) (json.RawMessage, bool) {
	if !strings.HasPrefix(text, "{'") && !strings.HasPrefix(text, "[{'") {
		return jsonvalue.InText(text)
	}
	return python.ParseRepr(text)
}

// isMemory reports whether an object is a memory of mem0, which may keep the role of the message that it was made of.
func isMemory(f jsonvalue.Fields) bool {
	return f["memory"] != nil && contentKey(f) == "" && !f.Present("tool_calls")
}
