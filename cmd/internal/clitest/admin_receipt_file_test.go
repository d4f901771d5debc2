package clitest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
)

func TestReceiptFilesAreCheckedFirstAndNeverOverwritten(t *testing.T) {
	dir := t.TempDir()
	s := startDev(t, on(filepath.Join(dir, "data"))...)
	s.must(t, "session", "create", "--metadata", "user=ada")
	s.must(t, "tenant", "create", "acme")
	s.must(t, "session", "create", "--tenant", "acme")
	for _, command := range [][]string{{"erase", "subject", "user=ada"}, {"tenant", "delete", "acme"}} {
		for _, path := range []string{filepath.Join(dir, "missing", "r.json"), dir} {
			if r := runWith(t, nil, command, []string{"--receipt", path, "--address", s.api}); r.code != exitUsage || !strings.Contains(r.err, "nothing was erased") {
				t.Errorf("%q with %s: %+v", command, path, r)
			}
		}
	}
	receipt := filepath.Join(dir, "receipt.json")
	writeFile(t, receipt, "first")
	writeFile(t, filepath.Join(dir, "receipt.1.json"), "older")
	s.must(t, "tenant", "delete", "acme", "--receipt", receipt)
	s.must(t, "erase", "verify", receipt)
	for name, want := range map[string]string{"receipt.1.json": "older", "receipt.2.json": "first"} {
		if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != want {
			t.Errorf("%s has %q (%v), want %q", name, got, err, want)
		}
	}
	if got := s.must(t, "audit", "list", "--method", "ErasureFinish", "-o", "json"); !strings.Contains(got, "sessions=1") {
		t.Errorf("the audit record of the deletion: %s", got)
	}
	stale := map[string]string{cli.TenantVariable: "acme"}
	if r := runWith(t, stale, []string{"tenant", "list", "--address", s.api}); r.code != exitOK {
		t.Errorf("tenant list with a deleted tenant in the environment: %+v", r)
	}
	if r := runWith(t, stale, []string{"archive", "rekey", "--address", s.api}); !strings.Contains(r.err, "NO_VAULT") {
		t.Errorf("archive rekey used the tenant in the environment: %+v", r)
	}
	if r := runWith(t, nil, []string{"audit", "list", "--method", "Erase", "--address", s.api}); r.code != exitFailed || !strings.Contains(r.err, "ErasureErase") {
		t.Errorf("audit list with an unknown method: %+v", r)
	}
}
