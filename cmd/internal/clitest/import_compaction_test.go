package clitest

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

const compactionSummary = "The user plans a trip to Porto in May, and has asked for a hotel."

// compactionFile returns a file that was written with the types and the stream accumulator of Anthropic's Python SDK 2.25.
func compactionFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("testdata/compaction/" + name + ".jsonl")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestImportedCallsKeepACompaction(t *testing.T) {
	for _, name := range []string{"chat", "streamed", "paused"} {
		s := startDev(t, on(t.TempDir(), "--in-memory")...)
		remarks := importText(t, s.api, compactionFile(t, name), "--as-calls", "--strict")
		if strings.Contains(remarks, " is in no ") || strings.Contains(remarks, "warning") {
			t.Errorf("%s: got the remarks %q", name, remarks)
		}
		if export := mustAt(t, s.api, "export"); !strings.Contains(export, compactionSummary) {
			t.Errorf("%s: the summary is not in\n%s", name, export)
		}
	}
}

func TestAChatOfAnyUsersKeepsACompaction(t *testing.T) {
	chat := compactionFile(t, "chat")
	const twoUsers = `{"role":"user","user_id":"ada","content":"Hi"},{"role":"user","user_id":"bob",`
	ofTwoUsers := strings.Replace(chat, `{"role":"user",`, twoUsers, 1)
	for _, file := range []string{chat, ofTwoUsers} {
		s := startDev(t, on(t.TempDir(), "--in-memory")...)
		importText(t, s.api, file, "--strict")
		if export := mustAt(t, s.api, "export"); !strings.Contains(export, compactionSummary) {
			t.Errorf("the summary is not in\n%s", export)
		}
	}
}

// Releases up to 0.8.0 sent a streamed call without its compaction. Both forms must be one call.
func TestAStreamedCompactionDoesNotMakeAnotherCall(t *testing.T) {
	for name, answer := range map[string]string{"streamed": "Take the one by the river.", "paused": ""} {
		s := startDev(t, on(t.TempDir(), "--in-memory")...)
		importText(t, s.api, compactionFile(t, name))
		id := regexp.MustCompile(`"import-[^"]+"`).FindString(mustAt(t, s.api, "export"))
		earlier := fmt.Sprintf(`{"call_id":%s,"input":{"max_tokens":99,"messages":[{"role":"user","content":"Which hotel?"}]},`+
			`"model":"claude-opus-4-6","output":[{"role":"assistant","content":%q}]}`, id, answer)
		r := execute(t, earlier, "record", "--address", s.api)
		if export := mustAt(t, s.api, "export"); r.code != exitOK || strings.Count(export, `"response":{`) != 1 {
			t.Errorf("%s: got %+v, and the export\n%s", name, r, export)
		}
	}
}
