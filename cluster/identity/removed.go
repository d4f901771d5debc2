package identity

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/durable"
)

// removedName is the file with the ids of nodes that operators have removed.
const removedName = "removed"

// Removed returns the ids of the nodes that must not be readmitted, in the order recorded.
func (f Folder) Removed() ([]string, error) {
	text, err := os.ReadFile(f.removed())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("removed nodes: %w", err)
	}
	return strings.Fields(string(text)), nil
}

// SetRemoved replaces the list of removed nodes atomically and durably.
func (f Folder) SetRemoved(ids []string) error {
	if err := f.replaceFile(f.removed(), []byte(strings.Join(ids, "\n")+"\n")); err != nil {
		return fmt.Errorf("removed nodes: %w", err)
	}
	return nil
}

// replaceFile replaces a file of the directory atomically and durably.
func (f Folder) replaceFile(path string, content []byte) error {
	if err := writeSynced(path+".tmp", content); err != nil {
		return err
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		return err
	}
	return durable.SyncDir(string(f))
}

func (f Folder) removed() string { return filepath.Join(string(f), removedName) }
