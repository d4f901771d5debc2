package clitest

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
)

// writeBackupAt writes a full backup of an empty graph at a revision.
func writeBackupAt(t *testing.T, path string, revision uint64) {
	t.Helper()
	s := store.OpenMemory()
	defer s.Close()
	batch := s.Begin()
	*batch.System() = store.System{Applied: revision, Term: 1, ClusterID: "c", Lineage: 0xabcd, FeatureLevel: 1}
	if err := batch.Commit(); err != nil {
		t.Fatal(err)
	}
	snap := s.Snapshot()
	defer snap.Close()
	var out bytes.Buffer
	_, err := backup.Full(&out, snap, backup.About{})
	if err := errors.Join(err, os.WriteFile(path, out.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestRestoreNamesTheNewerBackupsThatItSkips(t *testing.T) {
	const (
		verified   = "backup-20260301T120000Z-0000abcd-0000000000000005.mgb"
		unverified = "backup-20260302T120000Z-0000abcd-0000000000000009.mgb"
	)
	dir := t.TempDir()
	for name, revision := range map[string]uint64{"older.mgb": 3, verified: 5, "manual.mgb": 7, unverified: 9} {
		writeBackupAt(t, filepath.Join(dir, name), revision)
	}
	if err := os.WriteFile(filepath.Join(dir, verified+".verified"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	for _, test := range []struct{ source, want []string }{
		{[]string{"file://" + dir}, []string{"manual.mgb", unverified}},
		{[]string{dir}, []string{unverified}},
		{[]string{dir, "--until", "5"}, nil},
		{[]string{filepath.Join(dir, "older.mgb")}, nil},
		{[]string{"older.mgb"}, nil},
	} {
		r := execute(t, "", append([]string{"backup", "restore", "--data-dir", t.TempDir()}, test.source...)...)
		if r.code != exitOK || strings.Count(r.err, "was not restored") != len(test.want) {
			t.Errorf("%v: exit code %d, want warnings of %v: %s", test.source, r.code, test.want, r.err)
		}
		for _, name := range test.want {
			if !strings.Contains(r.err, name) {
				t.Errorf("%v: %s is not named: %s", test.source, name, r.err)
			}
		}
	}
}
