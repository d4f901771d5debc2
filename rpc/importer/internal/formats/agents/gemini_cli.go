package agents

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// GeminiCLI reads the sessions that Gemini CLI keeps: {sessionId, startTime, messages: [{type: user or gemini, content, toolCalls, …}]}.
type GeminiCLI struct{}

// Claims reports whether the head begins an item of this format.
func (GeminiCLI) Claims(h input.Head) input.Claim {
	f := h.First().Fields
	return input.ClaimIf(f.FirstText("sessionId") != "" &&
		conversation.AnyMessage(jsonvalue.Elements(f["messages"]), func(m jsonvalue.Fields) bool {
			kind := m.FirstText("type")
			hasGeminiKind := kind == "user" || kind == "gemini"
			return hasGeminiKind && m.Present("content") && !m.Present("role")
		}))
}

// Read writes a session. The CLI rewrites the file when a session continues, so the session's record has no field that
// changes, and a message is identified by its entire content.
func (GeminiCLI) Read(it *input.Item, out *records.Builder) error {
	f := it.Fields
	t := geminiSession(it.Where, f, out)
	for i, raw := range jsonvalue.Elements(f["messages"]) {
		where := fmt.Sprintf("%s, message %d", it.Where, i+1)
		m, err := jsonvalue.ParseFields(raw)
		if err != nil {
			t.Problem(where, "%v", err)
			continue
		}
		t.cliMessage(where, records.Sum(raw), m)
	}
	return nil
}

func geminiSession(where string, f jsonvalue.Fields, out *records.Builder) *googleWriter {
	return &googleWriter{Session: out.NewSession(records.SessionSpec{Where: where, ID: f.FirstText("sessionId"),
		Created: out.Time(f, "startTime"), Metadata: records.Flatten(f.Pick("projectHash"))})}
}

// GeminiCLILog reads the sessions of later versions, which append lines: a header, then messages and operations. A message
// is written again, or patched, whenever it changes. Messages that were rewound stay, because their calls were made.
type GeminiCLILog struct{}

// Claims reports whether the head begins an item of this format.
func (GeminiCLILog) Claims(h input.Head) input.Claim {
	f := h.First().Fields
	return input.ClaimIf(f.FirstText("sessionId") != "" && f.Present("projectHash") && !f.Present("messages"))
}

// Read writes the records of the item to the builder.
func (GeminiCLILog) Read(it *input.Item, out *records.Builder) error {
	var header jsonvalue.Fields
	var order []string
	messages := map[string]jsonvalue.Fields{}
	places := map[string]string{}
	put := func(where string, m jsonvalue.Fields) {
		id := cmp.Or(m.FirstText("id"), where)
		if messages[id] == nil {
			order = append(order, id)
			messages[id] = jsonvalue.Fields{}
			places[id] = where
		}
		maps.Copy(messages[id], m)
	}
	for line, err := range it.Values() {
		if err != nil {
			return err
		}
		f, patch := line.Fields, line.Fields.Object("$patch")
		for _, raw := range slices.Concat(jsonvalue.Elements(f["messages"]), jsonvalue.Elements(f.Object("$set")["messages"]), jsonvalue.Elements(patch["updates"])) {
			m, _ := jsonvalue.ParseFields(raw)
			put(line.Where, m)
		}
		switch {
		case f.Present("sessionId"):
			if header == nil {
				header = f
			}
		case patch.Present("id"):
			put(line.Where, patch.Only("id", "content"))
		case f.Present("type"):
			put(line.Where, f)
		case patch == nil && !f.Present("$set") && !f.Present("$rewindTo"):
			out.Problem(line.Where, "is neither a message nor a known operation%s", conversation.KeysSeen(f))
		}
	}
	t := geminiSession("", header, out)
	for _, id := range order {
		t.cliMessage(places[id], id, messages[id])
	}
	return nil
}

func (t *googleWriter) cliMessage(where, key string, m jsonvalue.Fields) {
	content := m["content"]
	if m.Object("content") != nil { // a single part
		content = rawjson.ListOf([]json.RawMessage{content})
	}
	b := conversation.ReadBlocks(content)
	conversation.ReportFaults(t.Session.Builder, where, b)
	custom := append(b.Custom(), records.Flatten(m.Without("type", "content", "timestamp", "model", "tokens", "toolCalls"))...)
	at := t.Time(m, "timestamp")
	switch kind := m.FirstText("type"); kind {
	case "user":
		if b.Says() { // else it repeats the results that the tool calls have
			t.Prompt(records.PromptSpec{
				Where: where, Key: []string{key}, Text: b.Text(), Time: at, Custom: custom, Message: b.Message(message.User),
			})
		}
	case "gemini":
		r := t.Response(t.LastOrOpening(), records.ResponseSpec{Where: where, Key: []string{key}, Text: b.Text(),
			Time: at, Model: m.FirstText("model"), Provider: "google",
			Usage: records.ReadUsage(m.Object("tokens")), Custom: custom, Message: b.Message(message.Assistant)})
		for i, raw := range jsonvalue.Elements(m["toolCalls"]) {
			t.cliCall(fmt.Sprintf("%s, tool call %d", where, i+1), r, raw)
		}
	default: // what the program said itself
		t.Note(where, "a message of type %q is no part of the conversation", records.CutLong(kind))
	}
}

// cliCall writes a call with the result that it contains.
func (t *googleWriter) cliCall(where string, by *records.ResponseRef, raw []byte) {
	f, err := jsonvalue.ParseFields(raw)
	if err != nil {
		t.Problem(where, "%v", err)
		return
	}
	c := t.Call(by, records.CallSpec{Where: where, CallID: f.FirstText("id"), Name: f.FirstText("name"),
		Parameters: f.Value("args"), Time: t.Time(f, "timestamp")})
	state := f.FirstText("status")
	failed := state == "error" || state == "cancelled"
	if !c.OK || !f.Present("result") && !failed {
		return
	}
	text := f.Value("result")
	if b := conversation.ReadBlocks(f["result"]); len(b.Results) == 1 {
		text = b.Results[0].Text
	}
	t.Result(c, records.ResultSpec{Where: where, Text: text, Failed: state == "error" || state == "cancelled",
		Metadata: records.Flatten(f.Without("id", "name", "args", "result", "status", "timestamp", "renderOutputAsMarkdown"))})
}
