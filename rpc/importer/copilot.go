package importer

import (
	"cmp"
	"encoding/json"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// copilotCLI reads the event log of GitHub Copilot CLI: {type, data, id, timestamp} on each line.
type copilotCLI struct{}

func (copilotCLI) claims(h head) claim {
	return claimIf(slices.ContainsFunc(h.values, func(it *item) bool {
		kind, data := it.fields.value("type"), it.fields.object("data")
		return kind == "session.start" && data.present("sessionId") || kind == "user.message" && data.present("content")
	}))
}

func (copilotCLI) read(it *item, out *scribe) error {
	var t *transcript
	var reasoning json.RawMessage
	for line, err := range it.values() {
		if err != nil {
			return err
		}
		kind, data := line.fields.value("type"), line.fields.object("data").with("timestamp", line.fields["timestamp"])
		if kind == "session.start" {
			id := data.value("sessionId")
			t = newTranscript(out.session(sessionSpec{id: id, created: out.time(data, "startTime"), metadata: flatten(data)}))
		} else if t == nil {
			t = newTranscript(out.session(sessionSpec{}))
		}
		t.settings.model = cmp.Or(data.firstText("newModel", "selectedModel", "chosenModel"), t.settings.model)
		role, _ := roleOf(strings.TrimSuffix(kind, ".message"))
		switch kind {
		case "assistant.reasoning":
			reasoning = data["content"]
		case "assistant.message":
			data, reasoning = data.without("reasoningOpaque", "encryptedContent").with("reasoningText", reasoning), nil
		case "session.error":
			role, data = message.Assistant, data.only("timestamp").with("error", data["message"]).with("content", quote(""))
		case "tool.execution_complete":
			text := cmp.Or(errorIn(data), data.object("result").value("content"), data.firstText("result"))
			result := resultPart(data.value("toolCallId"), text, data.value("success") == "false")
			role, data = message.Tool, data.only("timestamp").with("content", listOf([]json.RawMessage{result}))
			t.settings.model = cmp.Or(t.settings.model, line.fields.object("data").value("model"))
		case "":
			out.problem(line.where, "is not an event: it has no type")
		}
		if role != "" {
			addFields(t, data, role, line.where, cmp.Or(line.fields.value("id"), line.where))
		}
	}
	return nil
}

func addFields(t *transcript, f fields, role message.Role, where, key string) {
	m := readMessage(t.session.scribe, f.with("role", quote(string(role))), where, "")
	m.key = key
	t.add(m)
}

// copilotChat reads a chat of VS Code: requests, each with a response that is a list of what the editor displayed.
type copilotChat struct{}

func (copilotChat) claims(h head) claim {
	first := firstFields(h.first().fields["requests"])
	return claimIf(first.object("message").present("text") && elements(first["response"]) != nil)
}

func (copilotChat) read(it *item, out *scribe) error {
	f := it.fields
	spec := sessionSpec{created: out.time(f, "creationDate"), metadata: flatten(f.without("requests"))}
	if first := firstFields(f["requests"]); first.filled("requestId") { // an export has no session id
		spec.key = []string{first.value("requestId"), sum(first.object("message")["text"])}
	}
	t := newTranscript(out.session(spec))
	for where, r := range out.objects("request", elements(f["requests"])) {
		key, result := cmp.Or(r.value("requestId"), where), r.object("result")
		t.settings.model = r.value("modelId")
		addFields(t, r.only("timestamp").with("content", r.object("message")["text"]), message.User, where, key)
		answers := toolRounds(result.object("metadata"))
		if answers == nil {
			answers = []fields{{"content": displayedParts(r["response"])}}
			answers[0] = answers[0].with("latency_ms", result.object("timings")["totalElapsed"])
		}
		last := &answers[len(answers)-1]
		*last = last.with("usage", result.object("metadata").only("promptTokens", "outputTokens").encode()).
			with("usage", result["usage"]).with("error", result["errorDetails"])
		for i, answer := range answers {
			addFields(t, answer, message.Assistant, where, key+"/"+strconv.Itoa(i))
		}
	}
	return nil
}

// toolRounds returns an answer for each model call of a request, or nil if none called a tool.
func toolRounds(metadata fields) (answers []fields) {
	if !firstFields(metadata["toolCallRounds"]).filled("toolCalls") {
		return nil
	}
	results := metadata.object("toolCallResults")
	for _, raw := range elements(metadata["toolCallRounds"]) {
		round, _ := parseFields(raw)
		parts := partsOf(round["response"])
		for _, raw := range elements(round["toolCalls"]) {
			call, _ := parseFields(raw)
			id := call.value("id")
			parts = append(parts, callPart(id, call.value("name"), call["arguments"]))
			if results.present(id) {
				text := renderedText(results[id], 0)
				parts = append(parts, resultPart(id, text, strings.HasPrefix(text, "ERROR") || statesFailure(text)))
			}
		}
		answers = append(answers, fields{"content": listOf(parts)}.with("thinking", round.object("thinking")["text"]))
	}
	return answers
}

// renderedText joins the leaves of the tree in which VS Code keeps a tool's result.
func renderedText(raw json.RawMessage, depth int) string {
	const maxRenderDepth = 32
	f, _ := parseFields(raw)
	if text := f.firstText("text", "value"); text != "" || f == nil || depth > maxRenderDepth {
		return text
	}
	var b strings.Builder
	for _, child := range append(slices.Concat(elements(f["content"]), elements(f["children"])), f.object("value")["node"]) {
		b.WriteString(renderedText(child, depth+1))
	}
	return b.String()
}

// displayedParts translates a response: pieces of Markdown, links to files between them, reasoning and tool calls.
func displayedParts(response json.RawMessage) json.RawMessage {
	var text strings.Builder
	var parts []json.RawMessage
	for _, raw := range elements(response) {
		p, _ := parseFields(raw)
		switch p.value("kind") {
		case "", "markdownContent", "markdownVuln":
			text.WriteString(p.merged("content").value("value"))
		case "inlineReference":
			target := p.merged("inlineReference").merged("uri")
			text.WriteString(cmp.Or(target.value("name"), path.Base(target.value("path"))))
		case "thinking":
			parts = append(parts, p.with("type", p["kind"]).encode())
		case "toolInvocationSerialized":
			id := p.value("toolCallId")
			parts = append(parts, callPart(id, cmp.Or(p.value("toolId"), "tool"), p["toolSpecificData"]))
			if p.value("isComplete") == "true" {
				shown := cmp.Or(p.value("resultDetails"), p.object("pastTenseMessage").value("value"))
				parts = append(parts, resultPart(id, shown, statesFailure(shown)))
			}
		}
	}
	return listOf(append(parts, quote(text.String())))
}
