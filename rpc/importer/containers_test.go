package importer

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

type obj = map[string]any

// An utterance is a message in no particular form. An assistant message with a call is followed by the tool's result.
type utterance struct{ role, text, call string }

func randomConversation(r *rand.Rand) []utterance {
	words := []string{"yes", "Grüße", "日本語", `"quoted"`, `back\slash`, "a,b;c", "two\nlines", "{braces}", "🙂", "<b>&"}
	text := func() string { return words[r.IntN(len(words))] + " " + words[r.IntN(len(words))] }
	var all []utterance
	for turn := range 3 {
		all = append(all, utterance{role: "user", text: text()})
		if id := "call_" + strconv.Itoa(turn); turn == 1 || r.IntN(2) == 0 {
			all = append(all, utterance{"assistant", text(), id}, utterance{"tool", text(), id})
		}
		all = append(all, utterance{role: "assistant", text: text()})
	}
	return all
}

// A messageForm has the JSON of each kind of message, in which $R, $T and $C stand for the role, the text and the call id.
type messageForm struct{ text, call, result, user, assistant string }

var messageForms = map[string]messageForm{
	"openai": {`{"role":$R,"content":$T}`, `{"role":$R,"content":$T,"tool_calls":[{"id":$C,"function":{"name":"f","arguments":"{\"a\":1}"}}]}`,
		`{"role":"tool","tool_call_id":$C,"content":$T}`, "user", "assistant"},
	"responses": {`{"type":"message","role":$R,"content":[{"type":"output_text","text":$T}]}`,
		`{"role":$R,"content":$T},{"type":"function_call","call_id":$C,"name":"f","arguments":"{\"a\":1}"}`,
		`{"type":"function_call_output","call_id":$C,"output":$T}`, "user", "assistant"},
	"anthropic": {`{"role":$R,"content":[{"type":"text","text":$T}]}`,
		`{"role":$R,"content":[{"type":"text","text":$T},{"type":"tool_use","id":$C,"name":"f","input":{"a":1}}]}`,
		`{"role":"user","content":[{"type":"tool_result","tool_use_id":$C,"content":$T}]}`, "user", "assistant"},
	"gemini": {`{"role":$R,"parts":[{"text":$T}]}`, `{"role":$R,"parts":[{"text":$T},{"functionCall":{"name":"f","args":{"a":1}}}]}`,
		`{"role":"user","parts":[{"functionResponse":{"name":"f","response":$T}}]}`, "user", "model"},
	"bedrock": {`{"role":$R,"content":[{"text":$T}]}`, `{"role":$R,"content":[{"text":$T},{"toolUse":{"toolUseId":$C,"name":"f","input":{"a":1}}}]}`,
		`{"role":"user","content":[{"toolResult":{"toolUseId":$C,"content":[{"text":$T}]}}]}`, "user", "assistant"},
	"langchain": {`{"type":$R,"data":{"content":$T}}`, `{"type":$R,"data":{"content":$T,"tool_calls":[{"id":$C,"name":"f","args":{"a":1}}]}}`,
		`{"type":"tool","data":{"content":$T,"tool_call_id":$C}}`, "human", "ai"},
	"vercel": {`{"role":$R,"content":$T}`,
		`{"role":$R,"content":[{"type":"text","text":$T},{"type":"tool-call","toolCallId":$C,"toolName":"f","input":{"a":1}}]}`,
		`{"role":"tool","content":[{"type":"tool-result","toolCallId":$C,"output":{"type":"text","value":$T}}]}`, "user", "assistant"},
	"genai": {`{"role":$R,"parts":[{"type":"text","content":$T}]}`,
		`{"role":$R,"parts":[{"type":"text","content":$T},{"type":"tool_call","id":$C,"name":"f","arguments":{"a":1}}]}`,
		`{"role":"tool","parts":[{"type":"tool_call_response","id":$C,"response":$T}]}`, "user", "assistant"},
	"application": {`{"sender":$R,"text":$T}`, `{"sender":$R,"text":$T,"function_call":{"name":"f","arguments":"{\"a\":1}"}}`,
		`{"sender":"tool","text":$T}`, "Customer", "bot"},
}

func (f messageForm) write(t *testing.T, conversation []utterance, timeForm func(time.Time) any) (all []obj) {
	for i, m := range conversation {
		role, form := f.assistant, f.text
		switch {
		case m.role == "user":
			role = f.user
		case m.role == "tool":
			form = f.result
		case m.call != "":
			form = f.call
		}
		var some []obj
		if err := json.Unmarshal([]byte("["+strings.NewReplacer("$R", jsonOf(role), "$T", jsonOf(m.text), "$C", jsonOf(m.call)).Replace(form)+"]"), &some); err != nil {
			t.Fatal(err)
		}
		for _, o := range some {
			o["timestamp"], all = timeForm(time.Unix(1772355600+int64(i), 250e6).UTC()), append(all, o)
		}
	}
	return all
}

func jsonOf(v any) string {
	raw, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(raw)
}

func asLines(list []obj) (text string) {
	for _, o := range list {
		text += jsonOf(o) + "\n"
	}
	return text
}

func extended(list []obj, more func(i int) obj) (all []obj) {
	for i, o := range list {
		all = append(all, maps.Clone(o))
		maps.Copy(all[i], more(i))
	}
	return all
}

func reversed(list []obj) []obj {
	list = slices.Clone(list)
	slices.Reverse(list)
	return list
}

func asTree(list []obj) []obj {
	return extended(list, func(i int) obj { return obj{"message_id": fmt.Sprint("m", i), "parent_id": fmt.Sprint("m", i-1)} })
}

var containers = map[string]func([]obj) string{
	"list":         func(m []obj) string { return jsonOf(m) },
	"messages":     func(m []obj) string { return jsonOf(obj{"messages": m}) },
	"any key":      func(m []obj) string { return jsonOf(obj{"id": 7, "protokoll": m}) },
	"wrapper":      func(m []obj) string { return jsonOf(obj{"export": obj{"threads": []obj{{"messages": m}}}}) },
	"string":       func(m []obj) string { return jsonOf(obj{"messages": jsonOf(m)}) },
	"lines":        asLines,
	"newest first": func(m []obj) string { return jsonOf(obj{"data": reversed(m)}) },
	"rows": func(m []obj) string {
		return asLines(extended(reversed(m), func(int) obj { return obj{"threadId": 4} }))
	},
	"tree": func(m []obj) string { return jsonOf(obj{"messages": asTree(m)}) },
	"pair": func(m []obj) string {
		return jsonOf(obj{"request": obj{"messages": m[:len(m)-1]}, "response": m[len(m)-1]})
	},
	"pair of strings": func(m []obj) string {
		return jsonOf(obj{"request": jsonOf(obj{"input": m[:len(m)-1]}), "response": jsonOf(obj{"choices": []obj{{"message": m[len(m)-1]}}})})
	},
	"calls": func(m []obj) string {
		var calls []obj
		for i := range m {
			if f, _ := jsonvalue.ParseFields([]byte(jsonOf(m[i]))); conversation.HasRole(conversation.Unwrapped(f), "assistant") {
				end := i + 1
				if end < len(m) && m[end]["type"] == "function_call" {
					end++
				}
				calls = append(calls, obj{"session_id": "s", "messages": m[:i], "output": m[i:end]})
			}
		}
		return asLines(calls)
	},
	"table": func(m []obj) string {
		rows := [][]string{{"conversation_id", "message"}}
		for _, o := range m {
			rows = append(rows, []string{"c", jsonOf(o)})
		}
		var b strings.Builder
		_ = csv.NewWriter(&b).WriteAll(rows) // a Builder does not fail
		return b.String()
	},
}

var timeForms = []func(time.Time) any{
	func(t time.Time) any { return t.Format(time.RFC3339Nano) },
	func(t time.Time) any { return t.Format("2006-01-02T15:04:05.000000") },
	func(t time.Time) any { return t.Format("2006-01-02 15:04:05.999") },
	func(t time.Time) any { return t.In(time.FixedZone("", 3600)).Format("2006-01-02T15:04:05.999-0700") },
	func(t time.Time) any { return t.In(time.FixedZone("", -7200)).Format("2006-01-02 15:04:05.999-07") },
	func(t time.Time) any { return t.Format("2006-01-02 15:04:05.999 UTC") },
	func(t time.Time) any { return float64(t.UnixMilli()) / 1000 },
	func(t time.Time) any { return t.UnixMilli() },
	func(t time.Time) any { return t.UnixMicro() },
	func(t time.Time) any { return t.UnixNano() },
	func(t time.Time) any { return strconv.FormatInt(t.UnixMilli(), 10) },
	func(t time.Time) any { return obj{"$date": t.Format(time.RFC3339Nano)} },
}

// encodings return a file's name and bytes. Writing to a Buffer does not fail.
var encodings = []func(name, text string) (string, []byte){
	func(name, text string) (string, []byte) { return name, []byte(text) },
	func(name, text string) (string, []byte) {
		return name, []byte("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"))
	},
	func(name, text string) (string, []byte) {
		var raw []byte
		for _, u := range utf16.Encode([]rune("\ufeff" + text)) {
			raw = append(raw, byte(u), byte(u>>8))
		}
		return name, raw
	},
	func(name, text string) (string, []byte) {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		_, _ = w.Write([]byte(text))
		_ = w.Close()
		return name + ".gz", b.Bytes()
	},
	func(name, text string) (string, []byte) {
		var b bytes.Buffer
		w := zip.NewWriter(&b)
		entry, _ := w.Create(name)
		_, _ = entry.Write([]byte(text))
		_ = w.Close()
		return "a.zip", b.Bytes()
	},
}

// TestOneConversationInEveryContainer writes a random conversation in every message form, container and encoding. Each
// form and each container also meets every time form.
func TestOneConversationInEveryContainer(t *testing.T) {
	dir := t.TempDir()
	for i, form := range slices.Sorted(maps.Keys(messageForms)) {
		for j, container := range slices.Sorted(maps.Keys(containers)) {
			conversation := randomConversation(rand.New(rand.NewPCG(uint64(i), uint64(j))))
			for k, encode := range encodings {
				timeForm := (i + j + 3*k) % len(timeForms)
				name, raw := encode(map[bool]string{false: "a.json", true: "a.csv"}[container == "table"],
					containers[container](messageForms[form].write(t, conversation, timeForms[timeForm])))
				path := filepath.Join(dir, name)
				if err := os.WriteFile(path, raw, 0o600); err != nil {
					t.Fatal(err)
				}
				if diff := cmp.Diff(outlineOf(conversation), importedOutline(t, path)); diff != "" {
					t.Errorf("%s in %s, encoding %d, time form %d, seed %d %d (-want +got):\n%s", form, container, k, timeForm, i, j, diff)
					break
				}
			}
		}
	}
}

// outlineOf lists the records that a conversation must give: time, text, and the text of the record that each hangs on.
func outlineOf(conversation []utterance) []string {
	lines, asked := []string{"session"}, ""
	for i, m := range conversation {
		when := fmt.Sprintf("@%d.250000000", 1772355600+i)
		switch m.role {
		case "user":
			lines, asked = append(lines, fmt.Sprint("prompt ", when, m.text, " <- ", asked)), m.text
		case "assistant":
			if lines = append(lines, fmt.Sprint("response ", when, m.text, " <- ", asked)); m.call != "" {
				lines = append(lines, fmt.Sprint(`f{"a":1}`, conversation[i+1].text, " <- ", m.text))
			}
		}
	}
	return lines
}

func importedOutline(t *testing.T, path string) (lines []string) {
	sources, done, err := Sources([]string{path}, nil)
	if err != nil || len(sources) != 1 {
		t.Fatalf("%d sources; %v", len(sources), err)
	}
	defer func() { _ = done() }()
	r := &reader{source: sources[0], problem: func(where, format string, args ...any) { lines = append(lines, where+fmt.Sprintf(format, args...)) }}
	err = r.each(t.Context(), func(g Graph) error {
		texts, follows := map[string]string{}, map[string]string{}
		for _, turn := range g.chat.Turns {
			for before := turn.Parent; turn.Role == message.User && before != nil; before = before.Parent {
				if before.Prompt != nil {
					follows[turn.Prompt.Id] = before.Prompt.Id
					break
				}
			}
		}
		for _, n := range g.Nodes {
			line := "session"
			switch p, m, c := n.GetPrompt(), n.GetResponse(), n.GetToolInvocation(); {
			case p != nil:
				line, texts[n.Id] = fmt.Sprint("prompt ", at(p.Timestamp), p.Content, " <- ", texts[follows[n.Id]]), p.Content
			case m != nil:
				line, texts[n.Id] = fmt.Sprint("response ", at(m.Timestamp), m.Content, " <- ", texts[m.PromptId]), m.Content
			case c != nil:
				line = fmt.Sprint(c.ToolName, c.Parameters, c.GetResult(), " <- ", texts[c.ResponseId])
			}
			lines = append(lines, line)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return lines
}
