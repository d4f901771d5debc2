//go:build unix

package clitest

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	server "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// restoredServerErasesFirst restores a backup while the repository with its receipts is away, and starts it with that repository.
func restoredServerErasesFirst(t *testing.T, binary string) {
	repository, saved, restored := t.TempDir(), filepath.Join(t.TempDir(), "a.mgb"), t.TempDir()
	args := []string{"--backup-to", cli.FileURL(repository)}
	verified := func() []string {
		names, err := filepath.Glob(filepath.Join(repository, "*.verified"))
		if err != nil {
			t.Fatal(err)
		}
		return names
	}
	from := startProcess(t, server.Options{Binary: binary, DataDir: t.TempDir(), Args: args})
	eventually(t, "a backup of the empty graph", func() bool { return len(verified()) == 1 })
	createErasable(t, from.Address())
	mustAt(t, from.Address(), "backup", "create", "-o", saved)
	mustAt(t, from.Address(), "erase", "subject", erasedUser)
	stopProcess(t, from)

	old := verified()
	byDefault := t.TempDir()
	if r := execute(t, "", "backup", "restore", saved, "--data-dir", byDefault); r.code != exitOK || len(filesWithErasedText(t, byDefault)) > 0 {
		t.Errorf("a restore that can read the repository: %+v", r)
	}
	rename(t, repository, repository+".away")
	wantRestoreRefused(t, saved, restored, "cannot be read")
	rename(t, repository+".away", repository)
	to := startProcess(t, server.Options{Binary: binary, DataDir: restored, Args: args})
	if out := mustAt(t, to.Address(), "export"); strings.Contains(out, erasedText) {
		t.Errorf("the first read returns %s", out)
	}
	eventually(t, "a backup of the restored graph", func() bool { return len(verified()) == 2 })
	eventually(t, "the erasure is done again", func() bool { return strings.Contains(mustAt(t, to.Address(), "erase", "list"), "done") })
	stopProcess(t, to)

	fresh := slices.DeleteFunc(verified(), func(name string) bool { return name == old[0] })[0]
	file, err := os.Open(strings.TrimSuffix(fresh, ".verified"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }()
	if rowsOfBackupHold(t, file, erasedText) {
		t.Error("the first backup of the restored graph holds the erased text")
	}
	if files := filesWithErasedText(t, restored); len(files) > 0 {
		t.Errorf("the text is in %q", files)
	}
}

func rename(t *testing.T, from, to string) {
	t.Helper()
	if err := os.Rename(from, to); err != nil {
		t.Fatal(err)
	}
}

// rowsOfBackupHold loads a backup as it is, and reports whether a row contains a text. A restore would also complete
// the erasures that are in progress in it.
func rowsOfBackupHold(t *testing.T, file io.Reader, text string) (found bool) {
	t.Helper()
	reader, err := backup.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	rows := store.OpenMemory()
	_, err = backup.Load(reader, rows, func(int64) error { return nil })
	snap := rows.Snapshot()
	err = errors.Join(err, snap.WalkRows(func(_, value []byte) error {
		found = found || strings.Contains(string(value), text)
		return nil
	}))
	snap.Close()
	if err = errors.Join(err, rows.Close()); err != nil {
		t.Fatal(err)
	}
	return found
}
