package clitest

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
)

func TestAuditLogSurvivesARestoreAndShowsIt(t *testing.T) {
	dir := t.TempDir()
	file, data := filepath.Join(dir, "full.mgbackup"), filepath.Join(dir, "restored")
	s := startDev(t, on(filepath.Join(dir, "source"))...)
	head := func() string {
		var verdict struct{ Head string }
		if err := json.Unmarshal([]byte(s.must(t, "audit", "verify", "-o", "json")), &verdict); err != nil {
			t.Fatal(err)
		}
		return verdict.Head
	}
	wantOutput := func(want string, args ...string) {
		t.Helper()
		if got := strings.Join(strings.Fields(s.must(t, args...)), " "); !strings.Contains(got, want) {
			t.Errorf("%q: got %s\nwant %s", args, got, want)
		}
	}
	s.must(t, "tenant", "create", "acme")
	wantOutput("operator acme TenantCreate OK name=acme", "audit", "list", "--tenant", "acme")
	wantOutput("more: --page-token", "audit", "list", "--limit", "1")
	wantOutput("tenant default read auditing on", "audit", "reads", "on")
	wantOutput(`"read_auditing": true`, "tenant", "list", "-o", "json")
	early := head()
	s.must(t, "backup", "create", "-o", file)
	s.must(t, "tenant", "create", "later")
	late := head()
	s.stop(t)

	for _, args := range [][]string{{"backup", "restore", file, "--data-dir", data}, {"check", "--data-dir", data}} {
		if r := execute(t, "", args...); r.code != exitOK {
			t.Fatalf("%q: %+v", args, r)
		}
	}
	s = startDev(t, on(data)...)
	wantOutput("system BackupRestore OK source_cluster_id=", "audit", "list")
	s.must(t, "session", "list")
	wantOutput("default ListSessions OK", "audit", "list", "--chain", "data")
	wantOutput("intact, and contains the saved head", "audit", "verify", "--head", early+"\r\n")
	if r := execute(t, "", "audit", "verify", "--address", s.api, "--head", late); r.code != exitFailed || !strings.Contains(r.err, "restored from an earlier backup") {
		t.Errorf("a head from after the backup: %+v", r)
	}
	for _, args := range [][]string{{"verify", "--head", ""}, {"reads", "maybe"}, {"list", "--limit", "0"}} {
		if r := execute(t, "", append([]string{"audit", args[0], "--address", s.api}, args[1:]...)...); r.code != exitUsage {
			t.Errorf("%q: %+v", args, r)
		}
	}
	s.stop(t)
}
