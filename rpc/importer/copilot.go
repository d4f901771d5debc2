package importer

import (
	"cmp"
	"encoding/json"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// copilotCLI reads the event log of GitHub Copilot CLI: {type, data, id, timestamp} on each line.
type copilotCLI struct{}

func (copilotCLI) claims(h head) claim {
	return claimIf(slices.ContainsFunc(h.values, func(it *item) bool {
		kind, data := it.fields.Value("type"), it.fields.Object("data")
		return kind == "session.start" && data.Present("sessionId") || kind == "user.message" && data.Present("content")
	}))
}

func (copilotCLI) read(it *item, out *scribe) error {
	var t *transcript
	var reasoning json.RawMessage
	for line, err := range it.values() {
		if err != nil {
			return err
		}
		kind, data := line.fields.Value("type"), line.fields.Object("data").With("timestamp", line.fields["timestamp"])
		if kind == "session.start" {
			id := data.Value("sessionId")
			t = newTranscript(out.session(sessionSpec{id: id, created: out.time(data, "startTime"), metadata: flatten(data)}))
		} else if t == nil {
			t = newTranscript(out.session(sessionSpec{}))
		}
		t.settings.model = cmp.Or(data.FirstText("newModel", "selectedModel", "chosenModel"), t.settings.model)
		role, _ := roleOf(strings.TrimSuffix(kind, ".message"))
		switch kind {
		case "assistant.reasoning":
			reasoning = data["content"]
		case "assistant.message":
			data, reasoning = data.Without("reasoningOpaque", "encryptedContent").With("reasoningText", reasoning), nil
		case "session.error":
			role, data = message.Assistant, data.Only("timestamp").With("error", data["message"]).With("content", jsonvalue.Quote(""))
		case "tool.execution_complete":
			text := cmp.Or(errorIn(data), data.Object("result").Value("content"), data.FirstText("result"))
			result := resultPart(data.Value("toolCallId"), text, data.Value("success") == "false")
			role, data = message.Tool, data.Only("timestamp").With("content", jsonvalue.ListOf([]json.RawMessage{result}))
			t.settings.model = cmp.Or(t.settings.model, line.fields.Object("data").Value("model"))
		case "":
			out.problem(line.where, "is not an event: it has no type")
		}
		if role != "" {
			addFields(t, data, role, line.where, cmp.Or(line.fields.Value("id"), line.where))
		}
	}
	return nil
}

func addFields(t *transcript, f jsonvalue.Fields, role message.Role, where, key string) {
	m := readMessage(t.session.scribe, f.With("role", jsonvalue.Quote(string(role))), where, "")
	m.key = key
	t.add(m)
}

// copilotChat reads a chat of VS Code: requests, each with a response that is a list of what the editor displayed.
type copilotChat struct{}

func (copilotChat) claims(h head) claim {
	first := jsonvalue.FirstFields(h.first().fields["requests"])
	return claimIf(first.Object("message").Present("text") && jsonvalue.Elements(first["response"]) != nil)
}

func (copilotChat) read(it *item, out *scribe) error {
	f := it.fields
	spec := sessionSpec{created: out.time(f, "creationDate"), metadata: flatten(f.Without("requests"))}
	if first := jsonvalue.FirstFields(f["requests"]); first.Filled("requestId") { // an export has no session id
		spec.key = []string{first.Value("requestId"), sum(first.Object("message")["text"])}
	}
	t := newTranscript(out.session(spec))
	for where, r := range out.objects("request", jsonvalue.Elements(f["requests"])) {
		key, result := cmp.Or(r.Value("requestId"), where), r.Object("result")
		t.settings.model = r.Value("modelId")
		addFields(t, r.Only("timestamp").With("content", r.Object("message")["text"]), message.User, where, key)
		answers := toolRounds(result.Object("metadata"))
		if answers == nil {
			answers = []jsonvalue.Fields{{"content": displayedParts(r["response"])}}
			answers[0] = answers[0].With("latency_ms", result.Object("timings")["totalElapsed"])
		}
		last := &answers[len(answers)-1]
		*last = last.With("usage", result.Object("metadata").Only("promptTokens", "outputTokens").Encode()).
			With("usage", result["usage"]).With("error", result["errorDetails"])
		for i, answer := range answers {
			addFields(t, answer, message.Assistant, where, key+"/"+strconv.Itoa(i))
		}
	}
	return nil
}

// toolRounds returns an answer for each model call of a request, or nil if none called a tool.
func toolRounds(metadata jsonvalue.Fields) (answers []jsonvalue.Fields) {
	if !jsonvalue.FirstFields(metadata["toolCallRounds"]).Filled("toolCalls") {
		return nil
	}
	results := metadata.Object("toolCallResults")
	for _, raw := range jsonvalue.Elements(metadata["toolCallRounds"]) {
		round, _ := jsonvalue.ParseFields(raw)
		parts := partsOf(round["response"])
		for _, raw := range jsonvalue.Elements(round["toolCalls"]) {
			call, _ := jsonvalue.ParseFields(raw)
			id := call.Value("id")
			parts = append(parts, callPart(id, call.Value("name"), call["arguments"]))
			if results.Present(id) {
				text := renderedText(results[id], 0)
				parts = append(parts, resultPart(id, text, strings.HasPrefix(text, "ERROR") || statesFailure(text)))
			}
		}
		answers = append(answers, jsonvalue.Fields{"content": jsonvalue.ListOf(parts)}.With("thinking", round.Object("thinking")["text"]))
	}
	return answers
}

// renderedText joins the leaves of the tree in which VS Code keeps a tool's result.
func renderedText(raw json.RawMessage, depth int) string {
	const maxRenderDepth = 32
	f, _ := jsonvalue.ParseFields(raw)
	if text := f.FirstText("text", "value"); text != "" || f == nil || depth > maxRenderDepth {
		return text
	}
	var b strings.Builder
	for _, child := range append(slices.Concat(jsonvalue.Elements(f["content"]), jsonvalue.Elements(f["children"])), f.Object("value")["node"]) {
		b.WriteString(renderedText(child, depth+1))
	}
	return b.String()
}

// displayedParts translates a response: pieces of Markdown, links to files between them, reasoning and tool calls.
func displayedParts(response json.RawMessage) json.RawMessage {
	var text strings.Builder
	var parts []json.RawMessage
	for _, raw := range jsonvalue.Elements(response) {
		p, _ := jsonvalue.ParseFields(raw)
		switch p.Value("kind") {
		case "", "markdownContent", "markdownVuln":
			text.WriteString(p.Merged("content").Value("value"))
		case "inlineReference":
			target := p.Merged("inlineReference").Merged("uri")
			text.WriteString(cmp.Or(target.Value("name"), path.Base(target.Value("path"))))
		case "thinking":
			parts = append(parts, p.With("type", p["kind"]).Encode())
		case "toolInvocationSerialized":
			id := p.Value("toolCallId")
			parts = append(parts, callPart(id, cmp.Or(p.Value("toolId"), "tool"), p["toolSpecificData"]))
			if p.Value("isComplete") == "true" {
				shown := cmp.Or(p.Value("resultDetails"), p.Object("pastTenseMessage").Value("value"))
				parts = append(parts, resultPart(id, shown, statesFailure(shown)))
			}
		}
	}
	return jsonvalue.ListOf(append(parts, jsonvalue.Quote(text.String())))
}
