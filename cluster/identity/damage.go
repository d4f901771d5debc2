package identity

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/durable"
)

// Names and limits for the corruption marker and for corrupt stores that were moved aside.
const (
	damageName   = "store.damage"
	asidePrefix  = rowsName + ".damaged-"
	asideLayout  = "20060102T150405.000Z"
	maxNoteBytes = 4 << 10
)

// NoteDamage writes the corruption marker. An existing marker is kept, because it is closer to the root cause.
func (f Folder) NoteDamage(text string) error {
	if known, err := f.Damage(); err == nil && known != "" {
		return nil
	}
	text = strings.ToValidUTF8(text[:min(len(text), maxNoteBytes)], "")
	if err := writeSynced(f.note(), []byte(text+"\n")); err != nil {
		return fmt.Errorf("write corruption marker: %w", err)
	}
	return durable.SyncDir(string(f))
}

// Damage returns the text of the corruption marker, or "" if there is none.
func (f Folder) Damage() (string, error) {
	text, err := os.ReadFile(f.note())
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("corruption marker: %w", err)
	}
	noted := strings.TrimSpace(string(text))
	if noted == "" {
		noted = "cause unknown" // a crash truncated the marker
	}
	return noted, nil
}

// ClearDamage removes the corruption marker.
func (f Folder) ClearDamage() error {
	if err := os.Remove(f.note()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("corruption marker: %w", err)
	}
	return durable.SyncDir(string(f))
}

func (f Folder) note() string { return filepath.Join(string(f), damageName) }

// MoveStoreAside renames the store directory to `store.damaged-<time>`, creates an empty one and removes the corruption
// marker. It returns the new path. A crash leaves the old store unchanged under one of the two names.
func (f Folder) MoveStoreAside(now time.Time) (string, error) {
	aside := filepath.Join(string(f), asidePrefix+now.UTC().Format(asideLayout))
	if _, err := os.Lstat(aside); err == nil {
		return "", fmt.Errorf("move the store aside: %s already exists", aside)
	}
	if err := os.Rename(f.Store(), aside); err != nil {
		return "", fmt.Errorf("move the store aside: %w", err)
	}
	if err := f.Make(); err != nil {
		return "", err
	}
	return aside, f.ClearDamage()
}

// copies lists the name prefixes of entries that may hold old data outside the live store and log: corrupt stores, the
// log from before a recovery, a backup being verified and, in the store directory, a checkpoint being sent to another
// node.
var copies = []string{asidePrefix, rescuedPrefix, "verify-", "checkpoint-"}

// Copies returns the paths, other than the live store and log, that may still hold deleted data.
func (f Folder) Copies() ([]string, error) {
	var paths []string
	for _, dir := range []string{string(f), f.Store()} {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, fmt.Errorf("copies of old rows: %w", err)
		}
		for _, e := range entries {
			if slices.ContainsFunc(copies, func(prefix string) bool { return strings.HasPrefix(e.Name(), prefix) }) {
				paths = append(paths, filepath.Join(dir, e.Name()))
			}
		}
	}
	return paths, nil
}

// MovedAside returns the paths of the corrupt stores that were moved aside and not yet deleted.
func (f Folder) MovedAside() ([]string, error) {
	entries, err := os.ReadDir(string(f))
	if err != nil {
		return nil, fmt.Errorf("corrupt stores: %w", err)
	}
	var paths []string
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), asidePrefix) {
			paths = append(paths, filepath.Join(string(f), e.Name()))
		}
	}
	return paths, nil
}
