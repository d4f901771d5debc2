package importer

// This file rewrites the messages of applications and agents into forms that package message reads. Each rule goes by
// shape; the producer in its comment is an example.

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// usualKeys maps other spellings and names of a member, as plainKey gives them, to the name that the readers use.
var usualKeys = func() map[string]string {
	usual := map[string]string{
		"modelid": "model", "modelname": "model", "finish": "finish_reason", "toolrequests": "tool_calls",
		"reasoningtext": "reasoning_content", "latency(ms)": "latency_ms", "duration(ms)": "duration_ms",
	}
	for _, key := range slices.Concat(timeKeys(), strings.Fields(`content text message model temperature finish_reason
		prompt_tokens completion_tokens input_tokens output_tokens total_tokens cached_tokens reasoning_tokens tokens_in
		tokens_out usage latency_ms duration_ms end_time tool_calls tool_call_id tool_name agent error`)) {
		usual[plainKey(key)] = cmp.Or(usual[plainKey(key)], key)
	}
	return usual
}()

// withUsualKeys renames members such as "Created At" and "modelID", unless the usual name is taken.
func withUsualKeys(f fields) fields {
	var others []string
	for key := range f {
		usual := usualKeys[plainKey(key)]
		isRead := slices.Contains([]string{"model_name", "modelId", "endTime", "finishReason", "latencyMs"}, key) ||
			slices.Contains(timeKeys(), key)
		if usual != "" && f[usual] == nil && !isRead {
			others = append(others, key)
		}
	}
	slices.Sort(others)
	for _, key := range others {
		if usual := usualKeys[plainKey(key)]; f[usual] == nil {
			f = f.without(key).with(usual, f[key])
		}
	}
	return f
}

// envelopeKey returns the only member of an object that is a message, or "". A request beside it makes the object a call.
func envelopeKey(f fields) (found string) {
	for key, raw := range f {
		if raw[0] == '{' && key != "content" && key != "delta" && isMessage(f.object(key)) {
			if found != "" {
				return ""
			}
			found = key
		}
	}
	if found == "" || isMessage(f) || contentKey(f.object(found))+contentKey(f) == "" ||
		slices.ContainsFunc(slices.Concat(promptKeys, requestKeys, listKeys, answerKeys), f.without(found).filled) {
		return ""
	}
	return found
}

// inUsualShape rewrites the times, parts and tool calls of a message.
func inUsualShape(f fields, role message.Role) fields {
	if inner := f.object("message"); contentKey(f) == "message" && inner.present("content") { // Cursor
		f = f.merged("message")
	}
	if times := f.object("time"); times.present("created") { // OpenCode
		f = f.with("time", times["created"])
		if ms := elapsed(timeIn(times, "created"), timeIn(times, "completed")); ms > 0 {
			f["latency_ms"] = json.RawMessage(message.JSONText(ms))
		}
	}
	for _, key := range []string{"content", "parts", "tool_calls"} {
		var parts []json.RawMessage
		changed := false
		for _, raw := range elements(f[key]) {
			part, _ := parseFields(raw)
			if usual, ok := usualParts(part, role); ok {
				parts, changed = append(parts, usual...), true
			} else {
				parts = append(parts, raw)
			}
		}
		if changed {
			f = f.with(key, listOf(parts))
		}
	}
	if role == message.Assistant {
		return withSteps(f)
	}
	return f
}

// usualParts translates a part or a tool call. ok is false if it needs no translation.
func usualParts(p fields, role message.Role) (parts []json.RawMessage, ok bool) {
	switch kind, state := p.firstText("type"), p.object("state"); {
	case p.present("function_name") && role == message.Assistant: // ATIF
		return append(parts, callPart(p.firstText("tool_call_id", "id"), p.value("function_name"), p["arguments"])), true
	case kind == "tool" && state != nil: // OpenCode
		id, status := p.value("callID"), state.value("status")
		parts = append(parts, callPart(id, p.firstText("tool", "name"), state["input"]))
		if status == "completed" || status == "error" {
			failed := status == "error" || state.object("metadata").whole("exit") > 0
			parts = append(parts, resultPart(id, state.firstValue("error", "output"), failed))
		}
		return parts, true
	case p.present("messageID") && slices.Contains([]string{"step-finish", "patch", "snapshot"}, kind):
		return nil, true
	case !p.present("value") || p.present("text") || p.present("content"):
	case kind == "tool_call" && p.embeddedObject("value") != nil: // LLaMA-Factory
		return append(parts, p.embeddedObject("value").with("type", p["type"]).encode()), true
	case kind == "text" || kind == "reasoning" || kind == "thinking":
		return append(parts, p.only("type").with("text", p["value"]).encode()), true
	case strings.HasSuffix(kind, "_url"):
		return append(parts, p.only("type").with("url", p["value"]).encode()), true
	}
	return nil, false
}

// withSteps moves an answer's sibling members into its content: items of the Responses API (Open WebUI), and the
// results of its tool calls (ATIF).
func withSteps(f fields) fields {
	var steps []json.RawMessage
	key := cmp.Or(contentKey(f), "content")
	for _, raw := range elements(f["output"]) {
		if step, _ := parseFields(raw); isItem(step) {
			steps = append(steps, raw)
		} else if !f.filled(key) {
			steps = append(steps, elements(step["content"])...)
		}
	}
	if steps != nil {
		f = f.without("output")
	}
	if results := elements(f.object("observation")["results"]); f.filled("tool_calls") && results != nil {
		for _, raw := range results {
			r, _ := parseFields(raw)
			failed := r.value("is_error") == "true" || statesFailure(r.value("content"))
			steps = append(steps, resultPart(r.value("source_call_id"), r.value("content"), failed))
		}
		f = f.without("observation")
	}
	if steps == nil {
		return f
	}
	return f.with(key, listOf(append(partsOf(f[key]), steps...)))
}

// partsOf returns a content as a list of parts.
func partsOf(content json.RawMessage) []json.RawMessage {
	if len(content) > 0 && content[0] == '"' {
		return []json.RawMessage{fields{"type": quote("text"), "text": content}.encode()}
	}
	return elements(content)
}

func callPart(id, name string, arguments json.RawMessage) json.RawMessage {
	return fields{"type": quote("tool_use"), "id": quote(id), "name": quote(name)}.with("input", arguments).encode()
}

func resultPart(id, text string, failed bool) json.RawMessage {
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

// statesFailure reports whether the output of a tool says that the tool failed.
func statesFailure(output string) bool {
	output = output[len(resultHeader.FindString(cutText(output, maxValueBytes))):]
	f := fieldsIn(output)
	code := cmp.Or(f.object("metadata").number("exit_code"), f.number("exit_code"), f.number("exitCode"), f.number("returncode"))
	return code != nil && *code != 0 || f.value("isError") == "true" || failureText.MatchString(cutText(output, failurePrefixBytes))
}

// withImpliedRoles corrects the roles that only the whole conversation reveals. Without an assistant, a speaker "system"
// that answers the user is the assistant, as in dialogue corpora.
func withImpliedRoles(s *scribe, messages []fields, where string) []fields {
	answers, asked, isSpeaker := 0, 0, false
	for i, f := range messages {
		switch role, key, _ := speakerOf(f); {
		case role == message.Assistant || isItem(f):
			return withTextResults(messages)
		case role == message.User:
			asked++
		case role == message.System && i > 0 && hasRole(messages[i-1], message.User):
			answers, isSpeaker = answers+1, key != "role" && key != "type"
		}
	}
	// A request to a model may end with one more instruction.
	if answers == 0 || !isSpeaker && (answers < 2 || 2*answers < asked) {
		return messages
	}
	s.noteOnce("system", where, `the speaker "system" takes turns with the user, and is read as the assistant`)
	messages = slices.Clone(messages)
	for i, f := range messages {
		if hasRole(f, message.System) && (i > 0 || isSpeaker) {
			messages[i] = f.with("role", quote("assistant"))
		}
	}
	return messages
}

// toolEvalSteps returns the messages of an answer that ToolBench converted for evaluation: a chain of nodes, in which
// one of the role tool holds a call with its result.
func toolEvalSteps(s *scribe, answer fields, where string) (list []*chatMessage) {
	add := func(parts ...json.RawMessage) {
		list = append(list, readMessage(s, fields{"content": listOf(parts)}, where, message.Assistant))
	}
	var walk func(*branch)
	walk = func(b *branch) {
		raw, _ := structureIn(b.fields.value("message"))
		call, _ := parseFields(raw)
		if result := call.value("response"); hasRole(b.fields, message.Tool) {
			add(callPart("", call.value("name"), call["arguments"]), resultPart("", result, errorIn(fieldsIn(result)) != ""))
		} else if hasRole(b.fields, message.Assistant) {
			add(quote(b.fields.value("message")))
		}
		for _, next := range b.below {
			walk(next)
		}
	}
	for _, raw := range elements(answer["answer_details"]) {
		if root, err := readTree(raw, "next", s.problem); err == nil {
			walk(root)
		}
	}
	if text := cmp.Or(answer.embeddedObject("final_answer").value("final_answer"), answer.value("final_answer")); text != "" {
		add(quote(text))
	}
	return list
}

// structureIn returns the object or list that a text holds as JSON or as Python prints it.
func structureIn(text string) (json.RawMessage, bool) {
	if !strings.HasPrefix(text, "{'") && !strings.HasPrefix(text, "[{'") {
		return jsonIn(text)
	}
	return parseRepr(text)
}
