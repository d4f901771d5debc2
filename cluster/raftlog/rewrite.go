//go:build !wasip1

package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/durable"
)

// draftSuffix marks an incomplete log file. It is never used as the log, and the next rewrite starts it over.
const draftSuffix = ".draft"

// rewriteBytes is the approximate amount that one transaction copies.
const rewriteBytes = 4 << 20

// logFile returns the path of the log file with the given number. Numbers start at 1.
func logFile(folder string, number int) string {
	return filepath.Join(folder, fmt.Sprintf("log-%d.db", number))
}

// newestLog returns the number of the current log file, and the paths of older ones, which a crash just after a rewrite
// leaves behind. It returns 1 if there is no log file.
func newestLog(folder string) (number int, replaced []string, err error) {
	entries, err := os.ReadDir(folder)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, nil, fmt.Errorf("raft files: %w", err)
	}
	number = 1
	var all []int
	for _, e := range entries {
		text, ok := strings.CutPrefix(e.Name(), "log-")
		if text, whole := strings.CutSuffix(text, ".db"); ok && whole {
			if n, err := strconv.Atoi(text); err == nil && n > 0 {
				all, number = append(all, n), max(number, n)
			}
		}
	}
	for _, n := range all {
		if n != number {
			replaced = append(replaced, logFile(folder, n))
		}
	}
	return number, replaced, nil
}

// LogPath returns the path of the current log file in a directory.
func LogPath(folder string) string {
	number, _, _ := newestLog(folder) // a directory error surfaces when the file is opened
	return logFile(folder, number)
}

// boltLog locates a log on disk.
type boltLog struct {
	logs   *Logs
	folder string
	number int
}

// renew copies the log to a new file and removes the old one. Appends must continue for nearly all of that time: all
// nodes rewrite at once, so blocking appends would block every client.
func (b *boltLog) renew() error {
	oldPath, path := logFile(b.folder, b.number), logFile(b.folder, b.number+1)
	draft := path + draftSuffix
	if err := removeDraft(draft); err != nil {
		return err
	}
	next, err := openFile(draft)
	if err != nil {
		return errors.Join(err, removeDraft(draft))
	}
	for _, from := range []uint64{0, unchanged} { // copy everything, then the changes made meanwhile
		if err := b.catchUp(next, from); err != nil {
			return errors.Join(err, next.Close(), removeDraft(draft))
		}
	}
	old, err := b.moveTo(next, draft, path)
	if err != nil {
		return err
	}
	if c, ok := old.(*boltFile); ok {
		err = c.Close()
	}
	return errors.Join(err, os.Remove(oldPath), durable.SyncDir(b.folder))
}

// catchUp updates draft to match the log, starting at from or at the lowest changed index, whichever is lower.
// Concurrent changes are left to the next call.
func (b *boltLog) catchUp(draft raft.LogStore, from uint64) error {
	return b.logs.guard.run("rewrite", func() error {
		changed, first, last, err := b.takeChanges()
		if err != nil {
			return err
		}
		from = min(from, changed)
		if err := keepOnly(draft, first, min(from, last+1)); err != nil || first == 0 {
			return err
		}
		return copyLog(reencrypting{b.logs.inner, b.logs}, draft, max(first, from), last)
	})
}

// takeChanges returns and resets the lowest changed index, and returns the log's bounds, all atomically with respect to
// writes. Later appends are thus left to the next pass, which need not delete them from the draft first.
func (b *boltLog) takeChanges() (changed, first, last uint64, err error) {
	l := b.logs
	l.guard.writing.Lock()
	defer l.guard.writing.Unlock()
	if l.guard.failed != nil { // a write may have failed while we waited for the lock
		return 0, 0, 0, l.guard.failed
	}
	changed, l.changed = l.changed, unchanged
	first, last, err = edges(l.inner)
	return changed, first, last, err
}

func edges(log raft.LogStore) (first, last uint64, err error) {
	if first, err = log.FirstIndex(); err != nil {
		return 0, 0, err
	}
	last, err = log.LastIndex()
	return first, last, err
}

// keepOnly deletes the entries before begin, and those from end on. Where there are none it writes nothing.
func keepOnly(log raft.LogStore, begin, end uint64) error {
	first, last, err := edges(log)
	if err != nil || first == 0 {
		return err
	}
	if first < begin {
		err = log.DeleteRange(first, begin-1)
	}
	if last >= end && err == nil {
		err = log.DeleteRange(end, last)
	}
	return err
}

// moveTo completes the draft and makes it the current log, under the exclusive lock. It returns the replaced store.
func (b *boltLog) moveTo(next *boltFile, draft, path string) (old raft.LogStore, err error) {
	b.logs.swap.Lock()
	defer b.logs.swap.Unlock()
	if err = b.catchUp(next, unchanged); err == nil {
		err = os.Rename(draft, path)
	}
	if err != nil {
		return nil, errors.Join(err, next.Close(), removeDraft(draft))
	}
	// A restart would now open the new file, so nothing more may be written to the old one.
	old = b.logs.inner
	b.number++
	b.logs.inner = next
	b.logs.options.File = path
	b.logs.guard.file = path
	if err := durable.SyncDir(b.folder); err != nil {
		return nil, b.logs.report(err)
	}
	return old, nil
}

func removeDraft(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// copyLog durably copies the entries from first to last in their stored form.
func copyLog(from, to raft.LogStore, first, last uint64) error {
	var batch []*raft.Log
	bytes := 0
	for i := first; i <= last; i++ {
		entry := &raft.Log{}
		switch err := from.GetLog(i, entry); {
		case errors.Is(err, raft.ErrLogNotFound): // the log may have gaps below an installed snapshot
		case err != nil:
			return err
		default:
			batch, bytes = append(batch, entry), bytes+len(entry.Data)+len(entry.Extensions)
		}
		if len(batch) > 0 && (bytes >= rewriteBytes || i == last) {
			if err := to.StoreLogs(batch); err != nil {
				return err
			}
			batch, bytes = nil, 0
		}
	}
	return nil
}
