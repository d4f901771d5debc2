package clitest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
)

// TestASessionLeavesForItsArchiveAndComesBack, over a restart of the server.
func TestASessionLeavesForItsArchiveAndComesBack(t *testing.T) {
	env := map[string]string{"VAULT_URL": "file://" + t.TempDir(), config.ArchiveKeyVariable: archive.NewKey()}
	flags := []string{"--data-dir", t.TempDir(), "--grpc-port", "0", "--metrics-port", "0"}
	s := startDevWith(t, env, flags...)
	id := converse(t, s.api)
	export := func() string {
		_, records, _ := strings.Cut(s.must(t, "export"), "\n") // the header names the revision
		return records
	}
	before := export()
	if out := s.must(t, "archive", "now", id); !strings.Contains(out, "removed") {
		t.Errorf("now prints %s", out)
	}
	if out := s.must(t, "session", "show", id); !strings.Contains(out, "archive_id") || strings.Contains(out, "why?") {
		t.Errorf("of the session there is left %s", out)
	}
	s.stop(t)
	s = startDevWith(t, env, flags...)
	if out := s.must(t, "archive", "list"); !strings.Contains(out, id) || !strings.Contains(out, "removed") {
		t.Errorf("list prints %s", out)
	}
	if out := s.must(t, "archive", "restore", id); !strings.Contains(out, "restored") {
		t.Errorf("restore prints %s", out)
	}
	if after := export(); after != before {
		t.Errorf("the graph was\n%s\nand is\n%s", before, after)
	}
	if _, page := get(t, s.metrics, "/metrics"); !strings.Contains(page, "memory_graph_vault_retrievals_total 1") || !strings.Contains(page, "memory_graph_vault_errors_total 0") {
		t.Error("metrics do not tell what the vault was asked for")
	}
	s.must(t, "archive", "delete", id)
	if r := execute(t, "", "archive", "show", id, "--address", s.api); r.code != exitFailed || !strings.Contains(r.err, "has no archive") {
		t.Errorf("after it was deleted: %+v", r)
	}
}

func TestArchivedCallsAreExportedScoredAndRestoredByKey(t *testing.T) {
	env := map[string]string{"VAULT_URL": "file://" + t.TempDir(), config.ArchiveKeyVariable: archive.NewKey()}
	s := startDevWith(t, env, on(t.TempDir())...)
	for _, id := range []string{"a", "b"} {
		call := `{"session_key": "ticket", "call_id": "` + id + `", "input": "q", "output": "a"}`
		if r := execute(t, call, "record", "--address", s.api); r.code != 0 {
			t.Fatalf("record: %+v", r)
		}
		s.must(t, "score", "put", "helpful", "1", "--call-id", id)
		s.must(t, "archive", "now", regexp.MustCompile(`"session_id":"(.*?)"`).FindStringSubmatch(s.must(t, "export", "--table", "calls"))[1])
	}
	traceIDs := func(table string) string {
		return strings.Join(regexp.MustCompile(`"trace_id":".*?"`).FindAllString(s.must(t, "export", "--table", table), -1), " ")
	}
	for _, table := range []string{"calls", "scores"} {
		if got, want := traceIDs(table), traceIDs("traces"); got != want || got == "" {
			t.Errorf("the %s have %s, want %s", table, got, want)
		}
	}
	if out := s.must(t, "score", "put", "late", "1", "--call-id", "a"); !strings.Contains(out, "memory-graph archive restore") {
		t.Errorf("score put prints %s", out)
	}
	if out := s.must(t, "archive", "restore", "ticket"); strings.Count(out, "restored") != 2 {
		t.Errorf("restore prints %s", out)
	}
	if r := execute(t, "", "archive", "restore", "ticket", "--address", s.api); !strings.Contains(r.err, `no session with the key "ticket" is archived`) {
		t.Errorf("the second restore: %+v", r)
	}
}

func TestCommandsShowAnArchivedCallAndNameTheNextStep(t *testing.T) {
	env := map[string]string{"VAULT_URL": "file://" + t.TempDir(), config.ArchiveKeyVariable: archive.NewKey()}
	s := startDevWith(t, env, on(t.TempDir())...)
	traceIDs := map[string]string{"in-a-turn": "", "in-a-trace": "4bf92f3577b34da6a3ce929d0e0e4736"}
	for id, traceID := range traceIDs {
		call := `{"session_key": "ticket", "call_id": "` + id + `", "trace_id": "` + traceID + `", "input": "` + id + `", "output": {
			"role": "assistant", "tool_calls": [{"id": "tool-` + id + `", "function": {"name": "find", "arguments": "{}"}}]}}`
		if r := execute(t, call, "record", "--address", s.api); r.code != exitOK {
			t.Fatalf("record: %+v", r)
		}
	}
	headings := map[string]string{}
	for id := range traceIDs {
		headings[id], _, _ = strings.Cut(s.must(t, "trace", id), "\n")
	}
	s.must(t, "score", "put", "helpful", "0", "--call-id", "in-a-turn")
	wantAll(t, execute(t, "", "archive", "now", "ticket", "--address", s.api).err, "full id", "session list --session")
	s.must(t, "archive", "now", regexp.MustCompile(`[0-9a-f-]{36}`).FindString(s.must(t, "session", "get", "ticket")))

	for id, heading := range headings {
		wantAll(t, s.must(t, "trace", id), heading, "is archived")
	}
	wantAll(t, s.must(t, "tool-calls"), "(archived)")
	wantAll(t, s.must(t, "score", "list"), "(archived)")
	wantAll(t, execute(t, "", "context", "in-a-turn", "--address", s.api).err, "repeat the command after")
}

func TestRekeyRefusesUntilTheNodeHasLoadedTheNewKey(t *testing.T) {
	file, oldKey, newKey := filepath.Join(t.TempDir(), "keys"), archive.NewKey(), archive.NewKey()
	setKeys := func(keys ...string) {
		if err := os.WriteFile(file, []byte(strings.Join(keys, "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	flags := on(t.TempDir(), "--vault-url", "file://"+t.TempDir(), "--archive-key-file", file)
	setKeys(oldKey)
	s := startDev(t, flags...)
	id := converse(t, s.api)
	s.must(t, "archive", "now", id)

	setKeys(newKey, oldKey)
	if r := execute(t, "", "archive", "rekey", "--address", s.api); r.code != exitFailed || !strings.Contains(r.err, "restart every node") {
		t.Fatalf("rekey before the restart: %+v", r)
	}
	s.stop(t)
	s = startDev(t, flags...)
	s.must(t, "archive", "rekey")
	s.stop(t)

	setKeys(newKey)
	startDev(t, flags...).must(t, "archive", "restore", id)
}

func TestEraseAndVerifyWarnOfAnArchiveThatWasNotRead(t *testing.T) {
	dir, receipt := t.TempDir(), filepath.Join(t.TempDir(), "receipt.json")
	s := startDevWith(t, map[string]string{"VAULT_URL": "file://" + dir, config.ArchiveKeyVariable: archive.NewKey()}, on(t.TempDir())...)
	id := converse(t, s.api)
	s.must(t, "archive", "now", id)
	records, err := filepath.Glob(filepath.Join(dir, "archives", "*", "*", "*", "record"))
	if err != nil || len(records) != 1 {
		t.Fatalf("the vault has the records %q, %v", records, err)
	}
	if err := os.Truncate(records[0], 0); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"erase", "session", id, "--receipt", receipt}, {"erase", "verify", receipt}} {
		r := execute(t, "", append(args, "--address", s.api)...)
		if r.code != 0 || !strings.Contains(r.err, "warning: the receipt has digests_incomplete") {
			t.Errorf("%q: %+v", args, r)
		}
	}
}

func TestArchiveSettingsAreChecked(t *testing.T) {
	key := archive.NewKey()
	for name, test := range map[string]struct {
		args []string
		env  map[string]string
		want string
	}{
		"no key":        {[]string{"--vault-url", "file:///a"}, nil, "openssl rand -hex 32"},
		"a weak key":    {[]string{"--vault-url", "file:///a"}, map[string]string{config.ArchiveKeyVariable: "secret"}, "archive encryption key"},
		"key alone":     {nil, map[string]string{config.ArchiveKeyVariable: key}, "set --vault-url"},
		"no vault":      {[]string{"--vault-url", "ftp://a"}, map[string]string{config.ArchiveKeyVariable: key}, "--vault-url"},
		"no file":       {[]string{"--vault-url", "file:///a", "--archive-key-file", filepath.Join(t.TempDir(), "key")}, nil, "--archive-key-file"},
		"no time":       {[]string{"--archive-interval", "0s"}, nil, "--archive-interval"},
		"too many days": {[]string{"--archive-retention-days", "100000"}, nil, "--archive-retention-days"},
	} {
		r := serverRun(t, test.env, append(test.args, "--print-config")...)
		if r.code == exitOK || !strings.Contains(r.err, test.want) {
			t.Errorf("%s: %+v", name, r)
		}
		if strings.Contains(r.err+r.out, key) {
			t.Errorf("%s: the key is told", name)
		}
	}
}

func TestAnExportOfAnArchivedSessionFailsOrIncludesIt(t *testing.T) {
	env := map[string]string{"VAULT_URL": "file://" + t.TempDir(), config.ArchiveKeyVariable: archive.NewKey()}
	s := startDevWith(t, env, "--data-dir", t.TempDir(), "--grpc-port", "0", "--metrics-port", "0")
	id := converse(t, s.api)
	_, want, _ := strings.Cut(s.must(t, "export", "--session", id), "\n") // the header names the revision
	s.must(t, "archive", "now", id)
	if r := execute(t, "", "export", "--session", id, "--address", s.api); r.code != exitFailed || !strings.Contains(r.err, "incomplete") {
		t.Errorf("without the contents: %+v", r)
	}
	s.must(t, "export", "--session", id, "--omit-archives")
	if _, got, _ := strings.Cut(s.must(t, "export", "--session", id, "--include-archives"), "\n"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
