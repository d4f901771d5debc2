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
)

// Names of what tells of a damaged store.
const (
	damageName   = "store.damage"
	asidePrefix  = rowsName + ".damaged-"
	asideLayout  = "20060102T150405.000Z"
	maxNoteBytes = 4 << 10
)

// NoteDamage writes down that the store was found damaged. An earlier note stays: it is nearer to the cause.
func (f Folder) NoteDamage(text string) error {
	if known, err := f.Damage(); err == nil && known != "" {
		return nil
	}
	text = strings.ToValidUTF8(text[:min(len(text), maxNoteBytes)], "")
	if err := writeSynced(f.note(), []byte(text+"\n")); err != nil {
		return fmt.Errorf("write corruption marker: %w", err)
	}
	return syncFolder(string(f))
}

// Damage is what was noted, empty for nothing.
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
		noted = "cause unknown" // a crash cut the note short
	}
	return noted, nil
}

// ClearDamage removes the note.
func (f Folder) ClearDamage() error {
	if err := os.Remove(f.note()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("corruption marker: %w", err)
	}
	return syncFolder(string(f))
}

func (f Folder) note() string { return filepath.Join(string(f), damageName) }

// MoveStoreAside renames the folder for the rows to `store.damaged-<moment>`, makes an empty one, and removes the note. It
// returns the new name. After a crash at any moment the rows are in either, whole as they were.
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

// copies are the beginnings of the names of what may hold rows of before beside the store and the log: damaged stores, the log of before a recovery, a backup that is being
// verified, and in the folder of the store a state that is being sent to another node.
var copies = []string{asidePrefix, rescuedPrefix, "verify-", "checkpoint-"}

// Copies are the paths of what the folder has beside the store and the log that may hold what was deleted since.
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

// MovedAside are the damaged stores that nobody has removed yet.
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
