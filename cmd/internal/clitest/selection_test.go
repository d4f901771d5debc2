package clitest

import (
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// recordScored records a call with one tool invocation and a low score. Each has the call's id in its text. It returns the session id.
func recordScored(t *testing.T, s *devServer, id, at, fields string) string {
	t.Helper()
	call := fmt.Sprintf(`{"call_id": %q, "model": "gpt-4o", "start_time": %q, "end_time": %[2]q, "input": "walnut %[1]s",
		"output": {"role": "assistant", "content": "answer %[1]s", "tool_calls": [{"id": "t-%[1]s", "type": "function",
		"function": {"name": "find", "arguments": "{\"q\": \"%[1]s\"}"}}]}, %[3]s}`, id, at, fields)
	r := execute(t, call, "record", "-o", "json", "--address", s.api)
	var reply struct {
		SessionID string `json:"session_id"`
	}
	if err := json.Unmarshal([]byte(r.out), &reply); err != nil {
		t.Fatalf("record %s: %+v", id, r)
	}
	s.must(t, "score", "put", "helpful", "false", "--call-id", id, "--comment", id)
	return reply.SessionID
}

// A selectionFixture has the calls alpha and bravo in two sessions of one key and one user, and charlie of another.
// The second session inherits the metadata of the first.
type selectionFixture struct {
	*devServer
	// sessions has the session id of each call.
	sessions map[string]string
}

func startSelectionFixture(t *testing.T) selectionFixture {
	s := selectionFixture{startDev(t, on(t.TempDir(), "--in-memory")...), map[string]string{}}
	s.sessions["alpha"] = recordScored(t, s.devServer, "alpha", "2026-03-01T01:00:00+09:00",
		`"session_key": "ticket", "session_metadata": {"user_id": "ada", "team": "red"}, "release": "v1", "tags": ["beta"]`)
	s.must(t, "session", "close", s.sessions["alpha"])
	s.sessions["bravo"] = recordScored(t, s.devServer, "bravo", "2026-03-01T05:00:00+09:00",
		`"session_key": "ticket", "release": "v1", "environment": "staging"`)
	s.sessions["charlie"] = recordScored(t, s.devServer, "charlie", "2026-03-01T12:00:00+09:00",
		`"session_key": "`+storySession+`", "session_metadata": {"user": "bob"}, "agent": "advisor"`)
	return s
}

func (s selectionFixture) run(t *testing.T, line string) result {
	return execute(t, "", append(strings.Fields(line), "--address", s.api)...)
}

// expect checks which calls the output of a command names, by their text or their session.
func (s selectionFixture) expect(t *testing.T, line, want string) result {
	t.Helper()
	r := s.run(t, line)
	var found []string
	for _, id := range slices.Sorted(maps.Keys(s.sessions)) {
		if strings.Contains(r.out, id) || strings.Contains(r.out, s.sessions[id]) {
			found = append(found, id)
		}
	}
	if got := strings.Join(found, " "); got != want || r.code != exitOK {
		t.Errorf("%s: got %q, want %q; exit code %d, %s", line, got, want, r.code, r.err)
	}
	return r
}

func (s selectionFixture) expectError(t *testing.T, line string, code int, want string) {
	t.Helper()
	if r := s.run(t, line); r.code != code || !strings.Contains(r.err, want) {
		t.Errorf("%s: got %+v, want exit code %d and %q", line, r, code, want)
	}
}

func TestSelectionFlagsAgreeAcrossCommands(t *testing.T) {
	s := startSelectionFixture(t)
	lists := []string{"calls", "tool-calls", "usage --by session", "session list", "search walnut", "traces", "traces -o csv"}
	byTime := slices.Concat(lists, []string{"query --type response"})
	byLabel := slices.Concat(lists, []string{"score list"})
	byUser := slices.Concat(byLabel, []string{"query", "query --stream", "query --all --limit 1", "export"})
	bySession := slices.Concat(byUser, []string{"events"})
	for _, tt := range []struct {
		commands    []string
		flags, want string
	}{
		{bySession, "--session ticket", "alpha bravo"},
		{bySession, "--session " + strings.ToUpper(s.sessions["alpha"]), "alpha"},
		{bySession, "--session " + s.sessions["charlie"][:30], "charlie"},
		{bySession, "--session " + storySession, "charlie"}, // a key that looks like an id
		{byUser, "--user ada", "alpha bravo"},
		{byUser, "--user bob", "charlie"},
		{byUser, "--user bob --session ticket", ""},
		{byLabel, "--metadata team=red", "alpha bravo"},
		{byLabel, "--metadata team=", "charlie"},
		{byLabel, "--release v1 --environment=", "alpha"},
		{byLabel, "--release=", "charlie"},
		{byLabel, "--tag beta", "alpha"},
		{byLabel, "--tag=", "bravo charlie"},
		{byTime, "--after 2026-03-01", "charlie"},
		{byTime, "--after 2026-03-01T04:00 --before 2026-03-01T06:00 --time-zone Asia/Tokyo", "bravo"},
		{[]string{"calls", "traces"}, "--before 2026-03-01T05:00:00+09:00", "alpha"},
		{[]string{"query --type response", "search answer"}, "--before 2026-03-01T05:00:00+09:00", "alpha bravo"},
	} {
		for _, command := range tt.commands {
			s.expect(t, command+" "+tt.flags, tt.want)
		}
	}
	wantAll(t, s.must(t, "score", "sources", "helpful", "--session", "ticket"), "2 of 2")
	wantAll(t, s.must(t, "score", "sources", "helpful", "--user", "bob"), "1 of 1")
	for _, command := range append(bySession, "cache", "score sources helpful") {
		for _, unknown := range []string{"tickte", "ffff0", "ffffffff-0000-7000-8000-000000000000"} {
			s.expectError(t, command+" --session "+unknown, exitFailed, "no session")
		}
	}
	s.expectError(t, "calls --user=", exitUsage, "empty")
	s.expectError(t, "calls --time-zone Mars", exitUsage, "IANA")
	s.expectError(t, "score list --session ticket --session-key other", exitUsage, "different keys")
	wantAll(t, s.expect(t, "score list --after 1d --before 7d", "").err, "range is empty")
}

func TestACutListContinuesWithARelativeTime(t *testing.T) {
	s := startSelectionFixture(t)
	for _, command := range []string{
		"calls", "tool-calls", "traces", "traces -o csv", "session list", "score list", "query --type response",
		"search walnut --order-by time",
	} {
		line := command + " --user ada --after 5000w --limit 1"
		first := s.expect(t, line, "bravo")
		next := regexp.MustCompile(`--page-token \S+`).FindString(first.out + first.err)
		s.expect(t, line+" "+next, "alpha")
	}
}

func TestCommandsTakeAnyReference(t *testing.T) {
	s := startSelectionFixture(t)
	for _, command := range []string{
		"session show", "session get", "session totals", "context", "why", "trace", "node get", "edge list",
	} {
		byID := s.run(t, command+" -o json "+s.sessions["bravo"])
		wantAll(t, byID.out, s.sessions["bravo"])
		byKey := s.run(t, command+" -o json ticket")
		wantAll(t, byKey.err, "2 sessions have", "session list --session-key ticket")
		byPrefix := s.run(t, command+" -o json "+s.sessions["bravo"][:30])
		if byKey.out != byID.out || byPrefix != byID {
			t.Errorf("%s: by key %+v, by prefix %+v, want %+v", command, byKey, byPrefix, byID)
		}
		s.expectError(t, command+" tickte", exitFailed, "tickte")
	}
	s.expect(t, "trace charlie", "charlie")
	s.expect(t, "node get charlie", "charlie")
	wantAll(t, s.must(t, "node", "get", "advisor"), "agent")
	wantAll(t, s.must(t, "context", "ticket", "--diff", storySession), "bravo", "charlie")
	_, row, _ := strings.Cut(s.must(t, "traces", "--user", "bob", "-o", "csv"), "\n")
	turn, _, _ := strings.Cut(row, ",")
	for _, command := range []string{"trace ", "context ", "calls --trace "} {
		s.expect(t, command+turn, "charlie")
	}
	s.expectError(t, "session delete ticket", exitFailed, "UUID")
}

func TestEventsFollowAKeyIntoItsNextSession(t *testing.T) {
	s := startSelectionFixture(t)
	out, _, interrupt := following(t, s.api, "--session", "ticket", "--from-beginning")
	out.wait(t, s.sessions["bravo"])
	s.must(t, "session", "close", s.sessions["bravo"])
	s.must(t, "session", "delete", s.sessions["charlie"])
	out.wait(t, recordScored(t, s.devServer, "delta", "2026-03-02T00:00:00Z", `"session_key": "ticket"`))
	if code := interrupt(); code != exitOK || strings.Contains(out.String(), s.sessions["charlie"]) {
		t.Errorf("exit code %d, printed\n%s", code, out)
	}
	s.expect(t, "events --session "+s.sessions["charlie"], "charlie")
}

func TestAUserIsRecalledAndErasedUnderBothKeys(t *testing.T) {
	s := startSelectionFixture(t)
	for text, entry := range map[string]string{"alpha": "user=ada", "bravo": "user_id=ada", "charlie": "user=bob"} {
		s.must(t, "memory", "put", "almond "+text, "-n", "notes", "--metadata", entry)
	}
	for _, command := range []string{"memory list", "memory search almond", "recall almond --min-relevance 0"} {
		s.expect(t, command+" --user ada", "alpha bravo")
	}
	for line, want := range map[string]string{
		"erase": "choose one", "erase --user=": "empty", "erase --user ada --user bob": "one user",
		"erase --user ada --dryrun": "unknown flag", "erase --user ada bob": "unknown command",
		"erase subject": "either", "erase subject team=red --user ada": "either",
	} {
		s.expectError(t, line, exitUsage, want)
	}
	s.expect(t, "export", "alpha bravo charlie")
	receipt := filepath.Join(t.TempDir(), "receipt.json")
	s.must(t, "erase", "--user", "ada", "--receipt", receipt)
	s.expect(t, "export", "charlie")
	s.must(t, "erase", "verify", receipt, "--user", "ada")
	s.expectError(t, "erase verify --user bob "+receipt, exitFailed, "not for the user bob")
	s.must(t, "erase", "subject", "--user", "bob")
	s.expect(t, "export", "")
}

func TestCommandsDropNoFilterOrHintSilently(t *testing.T) {
	s := startDev(t, on(filepath.Join(t.TempDir(), "data"))...)
	recordScored(t, s, "alpha", "2020-01-01T00:00:00Z", `"session_metadata": {"plan": "pro"}`)
	if out := s.must(t, "query", "--before", "1970-01-01"); strings.Contains(out, "alpha") {
		t.Errorf("the nodes before 1970 are %s", out)
	}
	for line, want := range map[string]string{
		"calls --metadata plan=x --metadata plan=pro":   `--metadata "plan=x" is ignored`,
		"usage --call-metadata a=1 --call-metadata a=2": `--call-metadata "a=1" is ignored`,
		"erase --user nobody":                           "--deleted purges",
	} {
		wantAll(t, execute(t, "", append(strings.Fields(line), "--address", s.api)...).err, want)
	}
}
