package importer

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// geminiCLI reads the sessions that Gemini CLI keeps: {sessionId, startTime, messages: [{type: user or gemini, content, toolCalls, …}]}.
type geminiCLI struct{}

func (geminiCLI) claims(h head) claim {
	f := h.first().fields
	return claimIf(f.firstText("sessionId") != "" && anyMessage(elements(f["messages"]), func(m fields) bool {
		kind := m.firstText("type")
		return (kind == "user" || kind == "gemini") && m.present("content") && !m.present("role")
	}))
}

// read writes a session. One that goes on is written anew, so its record says nothing that changes, and a message is known by all
// that it says.
func (geminiCLI) read(it *item, out *scribe) error {
	f := it.fields
	t := geminiSession(it.where, f, out)
	for i, raw := range elements(f["messages"]) {
		where := fmt.Sprintf("%s, message %d", it.where, i+1)
		m, err := parseFields(raw)
		if err != nil {
			t.problem(where, "%v", err)
			continue
		}
		t.cliMessage(where, sum(raw), m)
	}
	return nil
}

func geminiSession(where string, f fields, out *scribe) *googleTalk {
	return &googleTalk{session: out.session(sessionSpec{where: where, id: f.firstText("sessionId"), created: out.time(f, "startTime"), metadata: flatten(f.pick("projectHash"))})}
}

// geminiCLILog reads the sessions of later versions, which append lines: a header, then messages and operations. A message
// is written again, or patched, whenever it changes. Messages that were rewound stay, because their calls were made.
type geminiCLILog struct{}

func (geminiCLILog) claims(h head) claim {
	f := h.first().fields
	return claimIf(f.firstText("sessionId") != "" && f.present("projectHash") && !f.present("messages"))
}

func (geminiCLILog) read(it *item, out *scribe) error {
	var header fields
	var order []string
	messages, places := map[string]fields{}, map[string]string{}
	put := func(where string, m fields) {
		id := cmp.Or(m.firstText("id"), where)
		if messages[id] == nil {
			order, messages[id], places[id] = append(order, id), fields{}, where
		}
		maps.Copy(messages[id], m)
	}
	for line, err := range it.values() {
		if err != nil {
			return err
		}
		f, patch := line.fields, line.fields.object("$patch")
		for _, raw := range slices.Concat(elements(f["messages"]), elements(f.object("$set")["messages"]), elements(patch["updates"])) {
			m, _ := parseFields(raw)
			put(line.where, m)
		}
		switch {
		case f.present("sessionId"):
			if header == nil {
				header = f
			}
		case patch.present("id"):
			put(line.where, patch.only("id", "content"))
		case f.present("type"):
			put(line.where, f)
		case patch == nil && !f.present("$set") && !f.present("$rewindTo"):
			out.problem(line.where, "is neither a message nor a known operation%s", keysSeen(f))
		}
	}
	t := geminiSession("", header, out)
	for _, id := range order {
		t.cliMessage(places[id], id, messages[id])
	}
	return nil
}

func (t *googleTalk) cliMessage(where, key string, m fields) {
	content := m["content"]
	if m.object("content") != nil { // a single part
		content = listOf([]json.RawMessage{content})
	}
	b := readBlocks(content)
	reportFaults(t.session.scribe, where, b)
	custom := append(b.custom(), flatten(m.without("type", "content", "timestamp", "model", "tokens", "toolCalls"))...)
	at := t.time(m, "timestamp")
	switch kind := m.firstText("type"); kind {
	case "user":
		if b.says() { // else it repeats the results that the tool calls have
			t.prompt(promptSpec{where: where, key: []string{key}, text: b.text(), time: at, custom: custom})
		}
	case "gemini":
		r := t.response(t.lastOrOpening(), responseSpec{where: where, key: []string{key}, text: b.text(), time: at, model: m.firstText("model"), provider: "google",
			usage: readUsage(m.object("tokens")), custom: custom})
		for i, raw := range elements(m["toolCalls"]) {
			t.cliCall(fmt.Sprintf("%s, tool call %d", where, i+1), []string{key, strconv.Itoa(i)}, r, raw)
		}
	default: // what the program said itself
		t.note(where, "a message of type %q is no part of the conversation", cutLong(kind))
	}
}

// cliCall writes a call with the result that it contains.
func (t *googleTalk) cliCall(where string, key []string, by *responseRef, raw []byte) {
	f, err := parseFields(raw)
	if err != nil {
		t.problem(where, "%v", err)
		return
	}
	c := t.call(by, callSpec{where: where, key: key, callID: f.firstText("id"), name: f.firstText("name"), parameters: f.value("args"), time: t.time(f, "timestamp")})
	state := f.firstText("status")
	if !c.ok || !f.present("result") && state != "error" && state != "cancelled" {
		return
	}
	text := f.value("result")
	if b := readBlocks(f["result"]); len(b.results) == 1 {
		text = b.results[0].text
	}
	t.result(c, resultSpec{where: where, text: text, failed: state == "error" || state == "cancelled",
		metadata: flatten(f.without("id", "name", "args", "result", "status", "timestamp", "renderOutputAsMarkdown"))})
}
