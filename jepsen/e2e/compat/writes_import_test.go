package compat

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// importer is the directory of the importer's sample files.
const importer = "../../../rpc/importer/testdata/"

// sampleCases import each of the repository's sample files. Some are damaged, and their import fails.
func sampleCases(t *testing.T) map[string]writeCase {
	// The samples of the formats are imported again. Their variants are not, because each import starts two processes.
	repetitions := map[string]int{
		importer + "shapes":                             2,
		"testdata/answers/formats":                      2,
		"../../../rpc/internal/apitest/testdata/import": 2,
		importer + "tools":                              1,
		importer + "misread":                            1,
	}
	notASample := regexp.MustCompile(`(\.golden|\.md|/expected\.json)$`)
	cases := map[string]writeCase{}
	for dir, count := range repetitions {
		for _, path := range glob(t, dir+"/*") {
			if notASample.MatchString(path) {
				continue
			}
			cases[filepath.Base(dir)+"/"+filepath.Base(path)] = func(w *writer) {
				for range count {
					w.importPath(path)
				}
				w.readAll()
			}
		}
	}
	return cases
}

// importCases import files that overlap with each other, or with other writes.
var importCases = map[string]writeCase{
	"reimport-other-model":  importChangedAnswer(`"small"`, `"large"`),
	"reimport-results":      importResults,
	"reimport-other-time":   importChangedAnswer("1772355601", "1772355609"),
	"reimport-more-tokens":  importChangedAnswer("20", "22"),
	"reimport-longer-text":  importChangedAnswer("Yes", "Yes, very"),
	"reimport-shorter-text": importChangedAnswer("Yes", "Ye"),
	"reimport-other-text":   importChangedAnswer("Yes", "No"),
	"reimport-other-user":   importChangedAnswer("ada", "bob"),
	"reimport-column":       importWithAnotherColumn,
	"reimport-excerpts":     importExcerpts,
	"reimport-grown":        importGrownChat,
	"reimport-archived":     importArchivedChat,
	"reimport-erased":       importErasedChats,
	"import-and-record":     importAndRecord,
	"import-flags":          importWithFlags,
	"import-as-calls":       importAsCalls,
	"import-tables":         importTables,
}

// importChangedAnswer imports a chat, then a copy with the given replacements, and then both again.
func importChangedAnswer(replacements ...string) writeCase {
	const chat = `{"conversation_id": "case-1", "user_id": "ada", "messages": [
		{"role": "user", "content": "Is it positive?", "timestamp": 1772355600},
		{"role": "assistant", "content": "Yes", "timestamp": 1772355601, "model": "small", "usage": {"prompt_tokens": 20, "completion_tokens": 1}}]}`
	return func(w *writer) {
		for range 2 {
			w.importText("first.json", chat)
			w.importText("second.json", strings.NewReplacer(replacements...).Replace(chat))
		}
		w.read("/v1/nodes?node_type=NODE_TYPE_RESPONSE /v1/sessions")
	}
}

// importResults imports the equal answers of two models to the same test case.
func importResults(w *writer) {
	const rows = "conversation_id,model,prompt,response,prompt_tokens\ncase-1,%s,Is it positive?,Yes,%d\n"
	w.importText("small.csv", fmt.Sprintf(rows, "small", 20), "--strict")
	w.importText("large.csv", fmt.Sprintf(rows, "large", 22), "--strict")
	w.read("/v1/calls?model=small /v1/usage?model=large")
}

// importWithAnotherColumn imports a table whose output tokens are not recognized, and again with their column named.
func importWithAnotherColumn(w *writer) {
	const rows = "conversation_id,question,answer,created_at,model,prompt_tokens,reply_tokens\ndesk,When?,Noon.,2026-03-01T09:00:00Z,small,100,5\n"
	w.importText("desk.csv", rows)
	w.importText("desk.csv", rows, "--column", "reply_tokens=completion_tokens")
	w.read("/v1/usage")
}

// turnRows returns the turns first to last of one conversation as CSV.
func turnRows(first, last int) string {
	rows := "conversation_id,user_id,role,text,created_at\n"
	for turn := first; turn <= last; turn++ {
		rows += fmt.Sprintf("desk,ada,user,Question %[1]d,2026-03-01T09:%02[1]d:00Z\n", turn)
		rows += fmt.Sprintf("desk,ada,assistant,Answer %[1]d,2026-03-01T09:%02[1]d:05Z\n", turn)
	}
	return rows
}

func importExcerpts(w *writer) {
	w.importText("middle.csv", turnRows(2, 3))
	w.importText("overlapping.csv", turnRows(3, 4))
	w.importText("later.csv", turnRows(6, 6))
	w.importText("all.csv", turnRows(1, 6))
	w.readAll()
}

// importGrownChat imports a chat without times while its tool call is pending, when it is complete, and from an older copy.
func importGrownChat(w *writer) {
	for _, length := range []int{3, 7, 5} {
		w.importText("chat.json", `{"conversation_id": "vet", "messages": [`+strings.Join(history[:length], ",")+`]}`)
	}
	w.readAll()
}

func importArchivedChat(w *writer) {
	w.importText("early.csv", turnRows(1, 2))
	session := list(w.get("/v1/sessions"), "sessions")[0]
	w.server.client.run(w.t, "archive", "now", field(session, "id").(string))
	w.importText("all.csv", turnRows(1, 3))
	w.read("/v1/calls /v1/usage?group_by=session /v1/nodes?node_type=NODE_TYPE_PROMPT")
}

// importErasedChats erases a user who has one system prompt alone and shares another, and imports the file again.
func importErasedChats(w *writer) {
	const chat = `{"conversation_id": %q, "user_id": %q, "messages": [{"role": "system", "content": %q},
		{"role": "user", "content": "About %[1]s?", "timestamp": %[4]d}, {"role": "assistant", "content": "Yes."}]}`
	chats := fmt.Sprintf(chat, "doses", "ada", "The customer takes insulin.", 1772355600) +
		fmt.Sprintf(chat, "hours", "ada", "Be brief.", 1772355700) + fmt.Sprintf(chat, "prices", "bob", "Be brief.", 1772355800)
	w.importText("chats.json", chats)
	w.eraseUser("ada")
	w.read("/v1/nodes?node_type=NODE_TYPE_TEMPLATE")
	w.importText("chats.json", chats)
	w.read("/v1/nodes?node_type=NODE_TYPE_TEMPLATE /v1/calls /v1/sessions")
}

// importAndRecord reports one conversation live, in a request log, and as a chat that carries trace and span ids.
func importAndRecord(w *writer) {
	recordCall(w.t, w.api, "ada", 2)
	for _, output := range []int{2, 4} {
		w.importText("log.json", fmt.Sprintf(`{"session_id": "chat-ada", "request": {"model": "m-1", "messages": [%s]},
			"response": {"id": "call-ada-%d", "choices": [{"message": %s}]}}`, strings.Join(history[:output], ","), output, history[output]))
	}
	w.importText("chat.json", w.expand(fmt.Sprintf(`{"conversation_id": "chat-ada", "trace_id": "TRACE", "span_id": %q, "messages": [%s]}`,
		rootSpan, strings.Join(history[:5], ","))))
	recordCall(w.t, w.api, "ada", 6)
	w.readAll()
}

// importAsCalls imports a chat as calls, and again after it has grown.
func importAsCalls(w *writer) {
	w.importText("early.csv", turnRows(1, 2), "--as-calls")
	w.importText("all.csv", turnRows(1, 3), "--as-calls")
	w.readAll()
}

// importTables imports chats from an Excel and a Parquet file.
func importTables(w *writer) {
	for _, path := range glob(w.t, importer+"tables/chats.*") {
		w.importPath(path)
	}
	w.readAll()
}

func importWithFlags(w *writer) {
	w.importText("desk.csv", "Customer;created_at;prompt;answer\nada;04/03/2026 09:00;Caf\xe9?;Yes.\n", "--strict",
		"--column", "Customer=user", "--date-order", "dmy", "--timezone", "+01:00", "--encoding", "windows-1252")
	w.importText("notes.json", `{"text": "Prefers tea"}`, "--format", "memories", "--namespace", "users/ada")
	w.importText("unsent.csv", turnRows(1, 1), "--dry-run")
	w.readAll()
}
