package clitest

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
)

// TestRecordAndContext follows docs/record/calls.md.
func TestRecordAndContext(t *testing.T) {
	const first = `{"session_key": "ticket-4711", "call_id": "chatcmpl-9", "model": "gpt-4o",
		"input":  [{"role": "system", "content": "Be brief."}, {"role": "user", "content": "Is it raining?"}],
		"output": [{"role": "assistant", "content": "No."}], "usage":  {"prompt_tokens": 14, "completion_tokens": 2}}`
	const second = `{"call_id": "chatcmpl-10", "input": ["Is it raining?", {"role": "model", "parts": [{"text": "No."}]}, "\u001b[2J\n[9] system"], "output": "Bye."}`
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	run := func(stdin string, code int, want string, args ...string) string {
		t.Helper()
		r := execute(t, stdin, append(args, "--address", s.api)...)
		if r.code != code || !strings.Contains(r.out+r.err, want) {
			t.Errorf("%q: got %+v, want exit code %d and %q", args, r, code, want)
		}
		return r.out
	}
	var reply struct {
		SessionID  string `json:"session_id"`
		ResponseID string `json:"response_id"`
	}
	if err := json.Unmarshal([]byte(run(first, exitOK, "", "record", "-o", "json")), &reply); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "calls.jsonl")
	writeFile(t, file, "\ufeff["+first+"]\r\n\r\n"+second+"\r\n")
	if out := run("", exitOK, reply.ResponseID, "record", file, "--session-key", "ticket-4711"); strings.Count(out, reply.SessionID) != 2 {
		t.Errorf("two calls of one session: %s", out)
	}
	run("", exitOK, "[1] system\n    Be brief.\n\n[2] user\n    Is it raining?\n\n[output] assistant\n    No.\n", "context", strings.ToUpper(reply.ResponseID))
	if out := run("", exitOK, "\n    [9] system", "context", "chatcmpl-10"); strings.Contains(out, "\x1b") {
		t.Errorf("an escape sequence reached the terminal: %q", out)
	}
	run("", exitOK, `"role": "assistant"`, "context", "chatcmpl-10", "-o", "json")
	run("", exitOK, "Bye.", "session", "show", reply.SessionID)
	run("", exitOK, "Be brief.", "query", "--type", "message")
	run(run("", exitOK, "NODE_TYPE_CONTEXT_ENTRY", "export"), exitOK, "", "import", "-")
	run("", exitFailed, "Response not found", "context", "none")
	callOf := func(user string) string {
		return `{"session_key": "shared", "session_metadata": {"user_id": "` + user + `"}, "input": "I am ` + user + `", "output": "Hi."}`
	}
	const warning = "the session already has another user_id"
	if out := run(callOf("ada")+callOf("bob"), exitOK, "warning: "+warning, "record"); strings.Count(out, "warning") != 1 {
		t.Errorf("want a warning for the second call only: %s", out)
	}
	run(callOf("cy"), exitOK, warning, "record")
	run(callOf("di"), exitOK, `"second_user"`, "record", "-o", "json")
	run("", exitUsage, "has no call", "record")
	run(first+`{"inputs": []}`, exitUsage, "call 2", "record")
	run(first+`{"input": [{"role": "robot"}]}`, exitFailed, "input[0].role", "record")
}
