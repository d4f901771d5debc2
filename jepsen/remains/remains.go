// Package remains searches files for given texts, to verify that erased data is gone from disk.
//
// It scans every file's name and contents, every compressed log entry, and every row of every Pebble table, including
// deleted and overwritten rows. It decrypts a data directory if given the key, but never decrypts archives. The server
// may keep running.
package remains

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

// hole is a block of a file's preallocated space, which need not be searched.
var hole = make([]byte, 512)

const (
	// tableTimeout is how long to wait for a table to be complete: the server may still be writing it.
	tableTimeout = time.Minute
	// pollInterval is the time between two reads of it.
	pollInterval = 100 * time.Millisecond
)

// Find searches all files below a directory, and returns the files that contain each text. A text must have at least
// two bytes.
func Find(ctx context.Context, folder string, texts []string) (files map[string][]string, err error) {
	return FindEncrypted(ctx, folder, texts, "")
}

// FindEncrypted is like Find, but also searches store files and log entries that are encrypted at rest. keyFile is the
// content of the server's key file, or empty.
func FindEncrypted(ctx context.Context, folder string, texts []string, keyFile string) (files map[string][]string, err error) {
	var keys *keyring.Keyring
	if keyFile != "" {
		if keys, err = keyring.Parse(keyFile); err != nil {
			return nil, fmt.Errorf("encryption key: %w", err)
		}
	}
	all, err := newIndex(texts)
	if err != nil {
		return nil, err
	}
	files = map[string][]string{}
	err = fs.WalkDir(os.DirFS(folder), ".", func(path string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // the running server may remove files
			return nil
		}
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		seen := search{texts: all, keys: keys, found: map[string]bool{}}
		seen.in([]byte(path))
		if err := seen.file(ctx, filepath.Join(folder, path)); err != nil || seen.err != nil {
			return errors.Join(err, seen.err)
		}
		for text := range seen.found {
			files[text] = append(files[text], path)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("search %s: %w", folder, err)
	}
	return files, nil
}

// search records which texts were found in a file.
type search struct {
	texts *index
	keys  *keyring.Keyring // nil for none
	found map[string]bool
	err   error
}

// index groups texts by their first two bytes.
type index [1 << 16][]string

func newIndex(texts []string) (*index, error) {
	all := &index{}
	for _, text := range texts {
		if len(text) < 2 {
			return nil, fmt.Errorf("%q is too short to be looked for", text)
		}
		at := beginning(text[0], text[1])
		all[at] = append(all[at], text)
	}
	return all, nil
}

// file searches one file. A file that has been removed has no matches.
func (s *search) file(ctx context.Context, path string) error {
	for began := time.Now(); ; {
		content, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		if content, err = decrypt(content, s.keys); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		s.in(bytes.ReplaceAll(content, hole, nil))
		if !strings.HasSuffix(path, tableSuffix) {
			return frames(content, s.inRecords)
		}
		if err = rows(content, s.inRecords); err == nil {
			return nil
		}
		if time.Since(began) > tableTimeout {
			return fmt.Errorf("table %s: %w", path, err)
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return fmt.Errorf("table %s: %w: %w", path, ctx.Err(), err)
		}
	}
}

// inRecords also searches the frames within a row or a log entry: the remnants of an archived session are compressed twice.
func (s *search) inRecords(content []byte) {
	s.in(content)
	if bytes.Contains(content, []byte(frameMagic)) {
		s.err = errors.Join(s.err, frames(content, s.in))
	}
}

// in searches for all texts in one pass, using the index at each offset. A pass for a single text would take as long.
func (s *search) in(content []byte) {
	for i := range max(0, len(content)-1) {
		for _, text := range s.texts[beginning(content[i], content[i+1])] {
			if !s.found[text] && bytes.HasPrefix(content[i:], []byte(text)) {
				s.found[text] = true
			}
		}
	}
}

func beginning(a, b byte) int { return int(a)<<8 | int(b) }
