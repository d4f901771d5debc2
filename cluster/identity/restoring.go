package identity

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/durable"
)

// restoringName is the marker file of a restore. If it exists without meta.json, the restore has not finished.
const restoringName = "restoring"

// ErrRestoring means that a restore into the directory started but did not finish.
var ErrRestoring = errors.New("a restore into this directory did not finish: run the restore again")

// CheckEmpty returns an error unless the directory is missing, empty or left over from an interrupted restore. It may
// hold an operator key, which a restore keeps.
func CheckEmpty(f Folder) error {
	entries, err := os.ReadDir(string(f))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("data directory: %w", err)
	}
	if _, err := os.Stat(f.Meta()); err == nil {
		return fmt.Errorf("%s is the data directory of a node: choose an empty one", f)
	}
	begun, err := restoring(f)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := e.Name()
		isAllowed := name == LockName || name == OperatorKeyName || name == "lost+found"
		if !isAllowed && !begun {
			return fmt.Errorf("%s is not empty (it contains %s): choose an empty directory", f, name)
		}
	}
	return nil
}

// BeginRestore writes the restore marker to an empty directory, which prevents a node from starting there. It first
// removes the leftovers of an interrupted restore. The caller must hold the directory's lock.
func BeginRestore(f Folder) error {
	if err := CheckEmpty(f); err != nil {
		return err
	}
	if err := removeRestored(f); err != nil {
		return err
	}
	if err := writeSynced(filepath.Join(string(f), restoringName), []byte("a backup is being restored into this folder\n")); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	return durable.SyncDir(string(f))
}

// EndRestore removes the restore marker. Call it once meta.json is saved.
func EndRestore(f Folder) error {
	if err := os.Remove(filepath.Join(string(f), restoringName)); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	return durable.SyncDir(string(f))
}

// AbandonRestore removes the restored files and the marker, and keeps the lock file.
func AbandonRestore(f Folder) error {
	if err := removeRestored(f); err != nil {
		return err
	}
	return EndRestore(f)
}

// removeRestored removes only the files that a restore creates.
func removeRestored(f Folder) error {
	for _, part := range []string{f.Meta(), f.Raft(), f.Store(), f.Fetched(), f.Meta() + ".tmp"} {
		if err := os.RemoveAll(part); err != nil {
			return fmt.Errorf("data directory: %w", err)
		}
	}
	return nil
}

// without returns the error for a directory that has no meta.json.
func without(f Folder) error {
	begun, err := restoring(f)
	switch {
	case err != nil:
		return err
	case begun:
		return fmt.Errorf("%s: %w", f, ErrRestoring)
	default:
		return fmt.Errorf("%s: %w", f, ErrNone)
	}
}

func restoring(f Folder) (bool, error) {
	_, err := os.Stat(filepath.Join(string(f), restoringName))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("data directory: %w", err)
	}
	return true, nil
}
