// Package shelf is a blob store in a directory. Each item has a name, a small replaceable record and an immutable body.
//
// Writes are synced, so they survive a crash or a power loss, and an item's record and body appear together atomically.
// Several processes may share a directory. A name is any string of 1 to 128 bytes, and cannot escape the directory.
// Records and bodies are opaque.
package shelf

import (
	"crypto/rand"
	"encoding/base32"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// MaxName is the maximum length of a name, in bytes.
const MaxName = 128

// staleAfter is the age at which an incomplete write is removed. It exceeds the duration of any transfer, because other
// processes may share the directory.
const staleAfter = 48 * time.Hour

const (
	shardCount    = 256
	removedPrefix = "gone-"
)

// ErrName means that an item's name is empty or too long.
var ErrName = errors.New("name must be 1 to 128 bytes")

// A Shelf is a blob store with this directory layout:
//
//	things/<2 digits>/<name>/record   an item's replaceable record
//	things/<2 digits>/<name>/body     its immutable body
//	incoming/<random>                 writes and removals in progress
type Shelf struct{ root string }

// Open creates the directory if it is missing, accessible only to its owner, and removes stale incomplete writes.
func Open(root string, now time.Time) (*Shelf, error) {
	return open(root, func(e fs.FileInfo) bool { return now.Sub(e.ModTime()) >= staleAfter })
}

// OpenAlone is Open for a process with exclusive use of the directory. It removes incomplete writes of any age.
func OpenAlone(root string) (*Shelf, error) {
	return open(root, func(fs.FileInfo) bool { return true })
}

func open(root string, isAbandoned func(fs.FileInfo) bool) (*Shelf, error) {
	s := &Shelf{root}
	for _, dir := range []string{s.itemsDir(), s.incomingDir()} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, err
		}
	}
	// Create and sync all shards now, so that an item's parent directory is always durable.
	for i := range shardCount {
		if err := os.Mkdir(filepath.Join(s.itemsDir(), fmt.Sprintf("%02x", i)), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
	}
	return s, errors.Join(syncDir(filepath.Dir(root)), syncDir(root), syncDir(s.itemsDir()), s.cleanIncoming(isAbandoned))
}

// cleanIncoming deletes abandoned writes and the remaining files of removed items.
func (s *Shelf) cleanIncoming(isAbandoned func(fs.FileInfo) bool) error {
	entries, err := os.ReadDir(s.incomingDir())
	if err != nil {
		return err
	}
	for _, e := range entries {
		info, err := e.Info()
		if err != nil || !isAbandoned(info) && !strings.HasPrefix(e.Name(), removedPrefix) {
			continue // already deleted, or possibly in use by another process
		}
		if err := os.RemoveAll(filepath.Join(s.incomingDir(), e.Name())); err != nil {
			return err
		}
	}
	return nil
}

// itemsDir returns the parent of the shards. Its name is part of the stored format.
func (s *Shelf) itemsDir() string { return filepath.Join(s.root, "things") }

func (s *Shelf) incomingDir() string { return filepath.Join(s.root, "incoming") }

// plainName matches the names that are used as file names without encoding.
var plainName = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]*$`)

// encoding has no letters that differ by case alone, and no character that means something to a file system.
var encoding = base32.HexEncoding.WithPadding(base32.NoPadding)

// itemDir returns the directory of an item. Items are sharded, because a directory with millions of entries lists slowly.
func (s *Shelf) itemDir(name string) (string, error) {
	if name == "" || len(name) > MaxName {
		return "", fmt.Errorf("%.200q: %w", name, ErrName)
	}
	return filepath.Join(s.itemsDir(), shardOf(name), FileName(name)), nil
}

// FileName encodes a name so that file systems and object stores accept it.
func FileName(name string) string {
	if plainName.MatchString(name) && !strings.HasSuffix(name, ".") {
		return name
	}
	return "=" + strings.ToLower(encoding.EncodeToString([]byte(name)))
}

// shardOf hashes a name to one of the shard directories.
func shardOf(name string) string {
	sum := uint32(2166136261) // FNV-1a
	for _, c := range []byte(name) {
		sum = (sum ^ uint32(c)) * 16777619
	}
	return fmt.Sprintf("%02x", (sum^sum>>8^sum>>16^sum>>24)%shardCount)
}

// NameOf decodes a result of FileName, and reports whether the file name is valid.
func NameOf(file string) (string, bool) {
	code, coded := strings.CutPrefix(file, "=")
	if !coded {
		return file, plainName.MatchString(file)
	}
	name, err := encoding.DecodeString(strings.ToUpper(code))
	return string(name), err == nil
}

// A Draft is an item that is being written. Put commits it; otherwise Close discards it.
type Draft struct {
	shelf *Shelf
	dir   string
	body  *os.File
}

// Draft starts a new item.
func (s *Shelf) Draft() (*Draft, error) {
	dir, err := os.MkdirTemp(s.incomingDir(), "new-*")
	if err != nil {
		return nil, err
	}
	body, err := os.OpenFile(filepath.Join(dir, "body"), os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return &Draft{s, dir, body}, nil
}

func (d *Draft) Write(p []byte) (int, error) { return d.body.Write(p) }

// ReadAt reads what has been written.
func (d *Draft) ReadAt(p []byte, at int64) (int, error) { return d.body.ReadAt(p, at) }

// Put durably commits the draft under a name, or returns fs.ErrExist if the name is taken. Afterwards only Close may be
// called.
func (d *Draft) Put(name string, record []byte) error {
	itemDir, err := d.shelf.itemDir(name)
	if err != nil {
		return err
	}
	err = errors.Join(d.body.Sync(), d.body.Close(), writeSynced(filepath.Join(d.dir, "record"), record), syncDir(d.dir))
	d.body = nil
	if err != nil {
		return err
	}
	if err = os.Rename(d.dir, itemDir); err == nil {
		d.dir = ""
	}
	// Sync even if the name is taken: the process that stored that item may have crashed before its own sync.
	return errors.Join(err, syncDir(filepath.Dir(itemDir)))
}

// Close releases the draft, and deletes it unless it was committed.
func (d *Draft) Close() (err error) {
	if d.body != nil {
		err = d.body.Close()
	}
	if d.dir != "" {
		err = errors.Join(err, os.RemoveAll(d.dir))
	}
	return err
}

// Record returns the record of an item, or fs.ErrNotExist if there is no such item.
func (s *Shelf) Record(name string) ([]byte, error) {
	itemDir, err := s.itemDir(name)
	if err != nil {
		return nil, err
	}
	return os.ReadFile(filepath.Join(itemDir, "record"))
}

// SetRecord replaces the record of an item.
func (s *Shelf) SetRecord(name string, record []byte) error {
	itemDir, err := s.itemDir(name)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(s.incomingDir(), "record-*")
	if err != nil {
		return err
	}
	if err := errors.Join(f.Close(), writeSynced(f.Name(), record)); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	if err := os.Rename(f.Name(), filepath.Join(itemDir, "record")); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return syncDir(itemDir)
}

// Body opens the body of an item.
func (s *Shelf) Body(name string) (*os.File, error) {
	itemDir, err := s.itemDir(name)
	if err != nil {
		return nil, err
	}
	return os.Open(filepath.Join(itemDir, "body"))
}

// Remove durably deletes an item. Its name can be reused at once, and a body that is already open stays readable.
func (s *Shelf) Remove(name string) error {
	itemDir, err := s.itemDir(name)
	if err != nil {
		return err
	}
	// A cleanup may have deleted the empty directory, and the rename would then fail as if the item did not exist.
	if err := os.Mkdir(s.incomingDir(), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	// The target is not created first. Another process that opens the shelf would delete it, with the same effect.
	dir := filepath.Join(s.incomingDir(), removedPrefix+rand.Text())
	if err := os.Rename(itemDir, dir); err != nil {
		// The error leaves out the random target, because a caller that retries stores and reports each new text.
		return &fs.PathError{Op: "remove", Path: itemDir, Err: errors.Unwrap(err)}
	}
	return errors.Join(syncDir(filepath.Dir(itemDir)), os.RemoveAll(dir))
}

// Names iterates in a stable order over the names that follow after, or over all names if after is empty. Items that are
// added or removed concurrently may be omitted.
func (s *Shelf) Names(after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		var from, last string
		if after != "" {
			itemDir, err := s.itemDir(after)
			if err != nil {
				yield("", err)
				return
			}
			from, last = shardOf(after), filepath.Base(itemDir)
		}
		shards, err := os.ReadDir(s.itemsDir())
		if err != nil {
			yield("", err)
			return
		}
		for _, d := range shards {
			if d.Name() < from {
				continue
			}
			files, err := os.ReadDir(filepath.Join(s.itemsDir(), d.Name()))
			if err != nil {
				yield("", err)
				return
			}
			for _, f := range files {
				name, valid := NameOf(f.Name())
				if !valid || d.Name() == from && f.Name() <= last {
					continue
				}
				if !yield(name, nil) {
					return
				}
			}
		}
	}
}

func writeSynced(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Sync(), f.Close())
}

// syncDir makes the entries of a directory durable.
func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// SetOrPut replaces the record of an item, or creates the item with an empty body if it is missing.
func (s *Shelf) SetOrPut(name string, record []byte) error {
	err := s.SetRecord(name, record)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	d, err := s.Draft()
	if err != nil {
		return err
	}
	if err = errors.Join(d.Put(name, record), d.Close()); errors.Is(err, fs.ErrExist) {
		return s.SetRecord(name, record) // a concurrent writer created the item first
	}
	return err
}
