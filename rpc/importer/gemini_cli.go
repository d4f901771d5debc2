package importer

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

// geminiCLI reads the sessions that Gemini CLI keeps: {sessionId, startTime, messages: [{type: user or gemini, content, toolCalls, …}]}.
type geminiCLI struct{}

func (geminiCLI) claims(h head) claim {
	f := h.first().fields
	return claimIf(f.FirstText("sessionId") != "" && anyMessage(jsonvalue.Elements(f["messages"]), func(m jsonvalue.Fields) bool {
		kind := m.FirstText("type")
		return (kind == "user" || kind == "gemini") && m.Present("content") && !m.Present("role")
	}))
}

// read writes a session. One that goes on is written anew, so its record says nothing that changes, and a message is known by all
// that it says.
func (geminiCLI) read(it *item, out *scribe) error {
	f := it.fields
	t := geminiSession(it.where, f, out)
	for i, raw := range jsonvalue.Elements(f["messages"]) {
		where := fmt.Sprintf("%s, message %d", it.where, i+1)
		m, err := jsonvalue.ParseFields(raw)
		if err != nil {
			t.problem(where, "%v", err)
			continue
		}
		t.cliMessage(where, sum(raw), m)
	}
	return nil
}

func geminiSession(where string, f jsonvalue.Fields, out *scribe) *googleTalk {
	return &googleTalk{session: out.session(sessionSpec{where: where, id: f.FirstText("sessionId"), created: out.time(f, "startTime"), metadata: flatten(f.Pick("projectHash"))})}
}

// geminiCLILog reads the sessions of later versions, which append lines: a header, then messages and operations. A message
// is written again, or patched, whenever it changes. Messages that were rewound stay, because their calls were made.
type geminiCLILog struct{}

func (geminiCLILog) claims(h head) claim {
	f := h.first().fields
	return claimIf(f.FirstText("sessionId") != "" && f.Present("projectHash") && !f.Present("messages"))
}

func (geminiCLILog) read(it *item, out *scribe) error {
	var header jsonvalue.Fields
	var order []string
	messages, places := map[string]jsonvalue.Fields{}, map[string]string{}
	put := func(where string, m jsonvalue.Fields) {
		id := cmp.Or(m.FirstText("id"), where)
		if messages[id] == nil {
			order, messages[id], places[id] = append(order, id), jsonvalue.Fields{}, where
		}
		maps.Copy(messages[id], m)
	}
	for line, err := range it.values() {
		if err != nil {
			return err
		}
		f, patch := line.fields, line.fields.Object("$patch")
		for _, raw := range slices.Concat(jsonvalue.Elements(f["messages"]), jsonvalue.Elements(f.Object("$set")["messages"]), jsonvalue.Elements(patch["updates"])) {
			m, _ := jsonvalue.ParseFields(raw)
			put(line.where, m)
		}
		switch {
		case f.Present("sessionId"):
			if header == nil {
				header = f
			}
		case patch.Present("id"):
			put(line.where, patch.Only("id", "content"))
		case f.Present("type"):
			put(line.where, f)
		case patch == nil && !f.Present("$set") && !f.Present("$rewindTo"):
			out.problem(line.where, "is neither a message nor a known operation%s", keysSeen(f))
		}
	}
	t := geminiSession("", header, out)
	for _, id := range order {
		t.cliMessage(places[id], id, messages[id])
	}
	return nil
}

func (t *googleTalk) cliMessage(where, key string, m jsonvalue.Fields) {
	content := m["content"]
	if m.Object("content") != nil { // a single part
		content = jsonvalue.ListOf([]json.RawMessage{content})
	}
	b := readBlocks(content)
	reportFaults(t.session.scribe, where, b)
	custom := append(b.custom(), flatten(m.Without("type", "content", "timestamp", "model", "tokens", "toolCalls"))...)
	at := t.time(m, "timestamp")
	switch kind := m.FirstText("type"); kind {
	case "user":
		if b.says() { // else it repeats the results that the tool calls have
			t.prompt(promptSpec{where: where, key: []string{key}, text: b.text(), time: at, custom: custom})
		}
	case "gemini":
		r := t.response(t.lastOrOpening(), responseSpec{where: where, key: []string{key}, text: b.text(), time: at, model: m.FirstText("model"), provider: "google",
			usage: readUsage(m.Object("tokens")), custom: custom})
		for i, raw := range jsonvalue.Elements(m["toolCalls"]) {
			t.cliCall(fmt.Sprintf("%s, tool call %d", where, i+1), []string{key, strconv.Itoa(i)}, r, raw)
		}
	default: // what the program said itself
		t.note(where, "a message of type %q is no part of the conversation", cutLong(kind))
	}
}

// cliCall writes a call with the result that it contains.
func (t *googleTalk) cliCall(where string, key []string, by *responseRef, raw []byte) {
	f, err := jsonvalue.ParseFields(raw)
	if err != nil {
		t.problem(where, "%v", err)
		return
	}
	c := t.call(by, callSpec{where: where, key: key, callID: f.FirstText("id"), name: f.FirstText("name"), parameters: f.Value("args"), time: t.time(f, "timestamp")})
	state := f.FirstText("status")
	if !c.ok || !f.Present("result") && state != "error" && state != "cancelled" {
		return
	}
	text := f.Value("result")
	if b := readBlocks(f["result"]); len(b.results) == 1 {
		text = b.results[0].text
	}
	t.result(c, resultSpec{where: where, text: text, failed: state == "error" || state == "cancelled",
		metadata: flatten(f.Without("id", "name", "args", "result", "status", "timestamp", "renderOutputAsMarkdown"))})
}
