package agents

import (
	"cmp"
	"encoding/json"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// CopilotCLI reads the event log of GitHub Copilot CLI: {type, data, id, timestamp} on each line.
type CopilotCLI struct{}

// Claims reports whether the head begins an item of this format.
func (CopilotCLI) Claims(h input.Head) input.Claim {
	return input.ClaimIf(slices.ContainsFunc(h.Values, func(it *input.Item) bool {
		kind, data := it.Fields.Value("type"), it.Fields.Object("data")
		switch kind {
		case "session.start":
			return data.Present("sessionId")
		case "user.message":
			return data.Present("content")
		}
		return false
	}))
}

// Read writes the records of the item to the builder.
func (CopilotCLI) Read(it *input.Item, out *records.Builder) error {
	var t *conversation.Transcript
	var reasoning json.RawMessage
	for line, err := range it.Values() {
		if err != nil {
			return err
		}
		kind := line.Fields.Value("type")
		data := line.Fields.Object("data").With("timestamp", line.Fields["timestamp"])
		if kind == "session.start" {
			id := data.Value("sessionId")
			t = conversation.NewTranscript(out.NewSession(records.SessionSpec{
				ID: id, Created: out.Time(data, "startTime"), Metadata: records.Flatten(data),
			}))
		} else if t == nil {
			t = conversation.NewTranscript(out.NewSession(records.SessionSpec{}))
		}
		t.Settings.Model = cmp.Or(data.FirstText("newModel", "selectedModel", "chosenModel"), t.Settings.Model)
		role, _ := conversation.RoleOf(strings.TrimSuffix(kind, ".message"))
		switch kind {
		case "assistant.reasoning":
			reasoning = data["content"]
		case "assistant.message":
			data = data.Without("reasoningOpaque", "encryptedContent").With("reasoningText", reasoning)
			reasoning = nil
		case "session.error":
			role, data = message.Assistant, data.Only("timestamp").With("error", data["message"]).With("content",
				jsonvalue.Quote(""))
		case "tool.execution_complete":
			text := cmp.Or(conversation.ErrorIn(data), data.Object("result").Value("content"), data.FirstText("result"))
			result := conversation.ResultPart(data.Value("toolCallId"), text, data.Value("success") == "false")
			role = message.Tool
			data = data.Only("timestamp").With("content", rawjson.ListOf([]json.RawMessage{result}))
			t.Settings.Model = cmp.Or(t.Settings.Model, line.Fields.Object("data").Value("model"))
		case "":
			out.Problem(line.Where, "is not an event: it has no type")
		}
		if role != "" {
			addFields(t, data, role, line.Where, cmp.Or(line.Fields.Value("id"), line.Where))
		}
	}
	return nil
}

func addFields(t *conversation.Transcript, f jsonvalue.Fields, role message.Role, where, key string) {
	m := conversation.ReadMessage(t.Session.Builder, f.With("role", jsonvalue.Quote(string(role))), where, "")
	m.Key = key
	t.Add(m)
}

// CopilotChat reads a chat of VS Code: requests, each with a response that is a list of what the editor displayed.
type CopilotChat struct{}

// Claims reports whether the head begins an item of this format.
func (CopilotChat) Claims(h input.Head) input.Claim {
	first := jsonvalue.FirstFields(h.First().Fields["requests"])
	return input.ClaimIf(first.Object("message").Present("text") && jsonvalue.Elements(first["response"]) != nil)
}

// Read writes the records of the item to the builder.
func (CopilotChat) Read(it *input.Item, out *records.Builder) error {
	f := it.Fields
	spec := records.SessionSpec{Created: out.Time(f, "creationDate"), Metadata: records.Flatten(f.Without("requests"))}
	if first := jsonvalue.FirstFields(f["requests"]); first.Filled("requestId") { // an export has no session id
		spec.Key = []string{first.Value("requestId"), records.Sum(first.Object("message")["text"])}
	}
	t := conversation.NewTranscript(out.NewSession(spec))
	for where, r := range out.Objects("request", jsonvalue.Elements(f["requests"])) {
		key := cmp.Or(r.Value("requestId"), where)
		result := r.Object("result")
		t.Settings.Model = r.Value("modelId")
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
		parts := conversation.PartsOf(round["response"])
		for _, raw := range jsonvalue.Elements(round["toolCalls"]) {
			call, _ := jsonvalue.ParseFields(raw)
			id := call.Value("id")
			parts = append(parts, conversation.CallPart(id, call.Value("name"), call["arguments"]))
			if results.Present(id) {
				text := renderedText(results[id], 0)
				parts = append(parts, conversation.ResultPart(id, text, strings.HasPrefix(text, "ERROR") ||
					conversation.StatesFailure(text)))
			}
		}
		answers = append(answers, jsonvalue.Fields{"content": rawjson.ListOf(parts)}.With("thinking",
			round.Object("thinking")["text"]))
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
			parts = append(parts, conversation.CallPart(id, cmp.Or(p.Value("toolId"), "tool"), p["toolSpecificData"]))
			if p.Value("isComplete") == "true" {
				shown := cmp.Or(p.Value("resultDetails"), p.Object("pastTenseMessage").Value("value"))
				parts = append(parts, conversation.ResultPart(id, shown, conversation.StatesFailure(shown)))
			}
		}
	}
	return rawjson.ListOf(append(parts, jsonvalue.Quote(text.String())))
}
