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

// quarantineName is the marker file of a directory whose state is known to be wrong.
const quarantineName = "quarantine"

// NoteQuarantine records why the directory's state must no longer be used. An existing marker is kept.
func (f Folder) NoteQuarantine(text string) error {
	if known, err := f.Quarantine(); err == nil && known != "" {
		return nil
	}
	text = strings.ToValidUTF8(text[:min(len(text), maxNoteBytes)], "")
	if err := writeSynced(f.quarantine(), []byte(text+"\n")); err != nil {
		return fmt.Errorf("quarantine marker: %w", err)
	}
	return durable.SyncDir(string(f))
}

// Quarantine returns the text of the quarantine marker, or "" if there is none.
func (f Folder) Quarantine() (string, error) {
	text, err := os.ReadFile(f.quarantine())
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("quarantine marker: %w", err)
	}
	noted := strings.TrimSpace(string(text))
	if noted == "" {
		noted = "reason unknown" // a crash truncated the marker
	}
	return noted, nil
}

func (f Folder) quarantine() string { return filepath.Join(string(f), quarantineName) }
