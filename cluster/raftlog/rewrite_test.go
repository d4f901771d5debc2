package raftlog

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
)

func filesOf(t *testing.T, folder string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(folder)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// holds reports whether any file in the directory contains text.
func holds(t *testing.T, folder, text string) bool {
	t.Helper()
	for _, name := range filesOf(t, folder) {
		content, err := os.ReadFile(filepath.Join(folder, name))
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(content, []byte(text)) {
			return true
		}
	}
	return false
}

func TestRewritingLeavesNothingOfWhatWasDeleted(t *testing.T) {
	folder, entries := writtenFolder(t)
	logs, stable, err := OpenBolt(folder, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	defer stable.Close()
	later := entry(4, 4, "what stays")
	if err := errors.Join(logs.StoreLog(later), logs.DeleteRange(1, 3)); err != nil {
		t.Fatal(err)
	}
	if !holds(t, folder, marker) {
		t.Fatal("bbolt has overwritten what was deleted: this test shows nothing")
	}
	for i := range 2 {
		if err := logs.Rewrite(); err != nil {
			t.Fatal(err)
		}
		if got, want := filesOf(t, folder), []string{[]string{"log-2.db", "log-3.db"}[i], StableFile}; !slices.Equal(got, want) {
			t.Errorf("there are %v, want %v", got, want)
		}
		if holds(t, folder, marker) {
			t.Error("what was deleted is still there")
		}
	}
	last := entry(5, 4, "what comes")
	if err := errors.Join(logs.StoreLog(last), logs.Close(), stable.Close()); err != nil {
		t.Fatal(err)
	}
	got, _, _, err := readAll(folder)
	if err != nil || len(got) != 2 || string(got[0].Data) != string(later.Data) || string(got[1].Data) != string(last.Data) {
		t.Errorf("a start reads %v: %v, want all after %v", got, err, entries[2])
	}
}

// TestACrashWhileRewritingLosesNothing checks that startup ignores a draft, and uses the newer of two complete log
// files.
func TestACrashWhileRewritingLosesNothing(t *testing.T) {
	for name, leave := range map[string]func(folder string) error{
		"a draft": func(folder string) error {
			return os.WriteFile(filepath.Join(folder, "log-2.db"+draftSuffix), []byte(marker), 0o600)
		},
		"both files": func(folder string) error {
			text, err := os.ReadFile(filepath.Join(folder, FirstLog))
			return errors.Join(err, os.WriteFile(filepath.Join(folder, "log-2.db"), text, 0o600), os.Truncate(filepath.Join(folder, FirstLog), 5000))
		},
	} {
		t.Run(name, func(t *testing.T) {
			folder, entries := writtenFolder(t)
			if err := leave(folder); err != nil {
				t.Fatal(err)
			}
			got, _, vote, err := readAll(folder)
			if err != nil || len(got) != len(entries) || vote != "node-1" {
				t.Errorf("got %v and the vote for %q: %v", got, vote, err)
			}
			if left := filesOf(t, folder); len(left) != 2 {
				t.Errorf("left are %v", left)
			}
		})
	}
}

func TestALogIsUsedWhileItIsRewritten(t *testing.T) {
	folder := t.TempDir()
	logs, stable, err := CreateBolt(folder, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	defer stable.Close()
	const entries = 200
	var working sync.WaitGroup
	working.Go(func() {
		for i := uint64(1); i <= entries; i++ {
			if err := logs.StoreLog(entry(i, 1, strings.Repeat("x", int(i)))); err != nil {
				t.Error(err)
				return
			}
			var read raft.Log
			if err := logs.GetLog(i, &read); err != nil || len(read.Data) != int(i) {
				t.Errorf("entry %d: %v", i, err)
			}
		}
	})
	for range 5 {
		if err := logs.Rewrite(); err != nil {
			t.Error(err)
		}
	}
	working.Wait()
	if err := errors.Join(stable.SetUint64([]byte("CurrentTerm"), 1), stable.Set([]byte("LastVote"), []byte("node-1")), logs.Close(), stable.Close()); err != nil {
		t.Fatal(err)
	}
	if got, _, _, err := readAll(folder); err != nil || len(got) != entries {
		t.Errorf("%d entries, want %d: %v", len(got), entries, err)
	}
}

// TestTheDraftIsMadeBeforeAnybodyWaits checks that the draft is created before appends are blocked, because creating a
// file takes more syncs than filling it.
func TestTheDraftIsMadeBeforeAnybodyWaits(t *testing.T) {
	folder, _ := writtenFolder(t)
	logs, stable, err := OpenBolt(folder, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	logs.swap.RLock() // simulate an append in progress
	done := make(chan error, 1)
	go func() { done <- logs.Rewrite() }()
	for len(done) == 0 && logs.swap.TryRLock() { // until a new append would block
		logs.swap.RUnlock()
		runtime.Gosched()
	}
	if files := filesOf(t, folder); !slices.Contains(files, "log-2.db"+draftSuffix) {
		t.Errorf("appends wait, and there are only %v", files)
	}
	logs.swap.RUnlock()
	if err := errors.Join(<-done, logs.Close(), stable.Close()); err != nil {
		t.Error(err)
	}
}

// telling is a store that calls read after each GetLog.
type telling struct {
	raft.LogStore
	read func()
}

func (w telling) GetLog(index uint64, log *raft.Log) error {
	defer w.read()
	return w.LogStore.GetLog(index, log)
}

// TestWhatChangesWhileTheLogIsCopiedIsInTheCopy makes each kind of log change at each point of a rewrite. The change
// must not block, and must appear in the new file.
func TestWhatChangesWhileTheLogIsCopiedIsInTheCopy(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Logs) error
		want   string
	}{
		"appended":      {func(l *Logs) error { return l.StoreLog(entry(5, 2, "E")) }, "abcdE"},
		"overwritten":   {func(l *Logs) error { return l.StoreLog(entry(2, 2, "B")) }, "aBcd"},
		"truncated":     {func(l *Logs) error { return l.DeleteRange(3, 4) }, "ab"},
		"replaced":      {func(l *Logs) error { return errors.Join(l.DeleteRange(2, 4), l.StoreLog(entry(2, 2, "B"))) }, "aB"},
		"compacted":     {func(l *Logs) error { return l.DeleteRange(1, 2) }, "cd"},
		"emptied":       {func(l *Logs) error { return l.DeleteRange(1, 4) }, ""},
		"cut, refilled": {func(l *Logs) error { return errors.Join(l.DeleteRange(1, 2), l.StoreLog(entry(1, 2, "A"))) }, "Acd"},
		"begun again":   {func(l *Logs) error { return errors.Join(l.DeleteRange(1, 4), l.StoreLog(entry(3, 2, "C"))) }, "C"},
		"begun anew":    {func(l *Logs) error { return errors.Join(l.DeleteRange(1, 4), l.StoreLog(entry(9, 2, "I"))) }, "I"},
	} {
		t.Run(name, func(t *testing.T) {
			for after := 2; after <= 8; after++ {
				if got := rewrittenDuring(t, after, c.change); got != c.want {
					t.Errorf("after %d were copied: the log has %q, want %q", after, got, c.want)
				}
			}
		})
	}
}

// rewrittenDuring rewrites the log a, b, c, d, calls change after the given number of reads, and returns the new file's
// contents. The first entry is stored again at once, so the second pass rereads all four, and changes during that pass
// are left to the final one.
func rewrittenDuring(t *testing.T, after int, change func(*Logs) error) (data string) {
	t.Helper()
	logs, stable, err := CreateBolt(t.TempDir(), func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	old := logs.inner
	defer func() {
		if err := errors.Join(logs.Close(), stable.Close(), closeInner(&logs.guard, old)); err != nil {
			t.Error(err)
		}
	}()
	read := 0
	logs.inner = telling{old, func() {
		if read++; read != 1 && read != after {
			return
		}
		if !logs.swap.TryRLock() {
			t.Error("appends wait while the whole log is copied")
			return
		}
		logs.swap.RUnlock()
		do := change
		if read == 1 {
			do = func(l *Logs) error { return l.StoreLog(entry(1, 1, "a")) }
		}
		if err := do(logs); err != nil {
			t.Error(err)
		}
	}}
	if err := errors.Join(logs.StoreLogs([]*raft.Log{entry(1, 1, "a"), entry(2, 1, "b"), entry(3, 1, "c"), entry(4, 1, "d")}), logs.Rewrite()); err != nil {
		t.Fatal(err)
	}
	for index := range uint64(10) {
		var read raft.Log
		if err := logs.GetLog(index, &read); err != nil && !errors.Is(err, raft.ErrLogNotFound) {
			t.Fatal(err)
		}
		data += string(read.Data)
	}
	return data
}

// TestNoEntryIsCopiedTwice checks that only changed entries are copied again. Otherwise deleting a prefix would block
// appends while the rest of the log is recopied.
func TestNoEntryIsCopiedTwice(t *testing.T) {
	logs, stable, err := CreateBolt(t.TempDir(), func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	old, read := logs.inner, 0
	logs.inner = telling{old, func() {
		var err error
		switch read++; read {
		case 1: // in the first round
			err = logs.StoreLog(entry(4, 1, "d"))
		case 4: // in the second
			err = errors.Join(logs.DeleteRange(1, 1), logs.StoreLog(entry(5, 1, "e")))
		}
		if err != nil {
			t.Error(err)
		}
	}}
	if err := errors.Join(logs.StoreLogs([]*raft.Log{entry(1, 1, "a"), entry(2, 1, "b"), entry(3, 1, "c")}), logs.Rewrite()); err != nil {
		t.Error(err)
	}
	first, last, err := edges(logs)
	if err = errors.Join(err, logs.Close(), stable.Close(), closeInner(&logs.guard, old)); err != nil || read != 5 || first != 2 || last != 5 {
		t.Errorf("%d entries were read, want 5; the log has %d to %d, want 2 to 5: %v", read, first, last, err)
	}
}

// crowded is a store on a full disk. It signals each refused write.
type crowded struct {
	raft.LogStore
	refused chan struct{}
}

func (c crowded) StoreLogs([]*raft.Log) error {
	c.refused <- struct{}{}
	return &os.PathError{Op: "write", Err: syscall.ENOSPC}
}

func (c crowded) DeleteRange(_, _ uint64) error { return c.StoreLogs(nil) }

func TestAWriteWaitsForTheRoomThatADraftHasTaken(t *testing.T) {
	for last, write := range map[uint64]func(*Logs) error{
		2: func(l *Logs) error { return l.StoreLog(entry(2, 1, "b")) },
		0: func(l *Logs) error { return l.DeleteRange(1, 1) },
	} {
		logs, stable, err := CreateBolt(t.TempDir(), func(err error) { t.Error(err) })
		if err != nil {
			t.Fatal(err)
		}
		if err := logs.StoreLog(entry(1, 1, "a")); err != nil {
			t.Fatal(err)
		}
		old, refused, written := logs.inner, make(chan struct{}, 2), make(chan error, 1)
		logs.inner = telling{crowded{old, refused}, sync.OnceFunc(func() {
			go func() { written <- write(logs) }()
			<-refused
		})}
		if err := errors.Join(logs.Rewrite(), <-written); err != nil {
			t.Error(err)
		}
		got, err := logs.LastIndex()
		if err = errors.Join(err, logs.Close(), stable.Close(), closeInner(&logs.guard, old)); err != nil || got != last {
			t.Errorf("the log ends at %d, want %d: %v", got, last, err)
		}
	}
}

// unreadable is a store whose reads fail.
type unreadable struct{ raft.LogStore }

func (unreadable) GetLog(uint64, *raft.Log) error { return syscall.EIO }

// TestACopyThatFailsLeavesNoDraft checks that a failed copy removes its draft, and that the next rewrite starts over.
func TestACopyThatFailsLeavesNoDraft(t *testing.T) {
	folder, entries := writtenFolder(t)
	logs, stable, err := OpenBolt(folder, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	old := logs.inner
	logs.inner = unreadable{old}
	if err := logs.Rewrite(); !errors.Is(err, syscall.EIO) || !slices.Equal(filesOf(t, folder), []string{FirstLog, StableFile}) {
		t.Errorf("there are %v: %v", filesOf(t, folder), err)
	}
	logs.inner = old
	if err := errors.Join(logs.Rewrite(), logs.Close(), stable.Close()); err != nil {
		t.Fatal(err)
	}
	if got, _, _, err := readAll(folder); err != nil || len(got) != len(entries) {
		t.Errorf("%d entries, want %d: %v", len(got), len(entries), err)
	}
}

// failing is a store whose writes fail, with an unknown outcome.
type failing struct{ raft.LogStore }

func (failing) StoreLogs([]*raft.Log) error { return syscall.EIO }

func TestALogWhoseWriteHasFailedIsNotCopied(t *testing.T) {
	logs, stable, err := CreateBolt(t.TempDir(), nil)
	if err != nil {
		t.Fatal(err)
	}
	old := logs.inner
	logs.inner = failing{old}
	if stored, copied := logs.StoreLog(entry(1, 1, "a")), logs.Rewrite(); stored == nil || !errors.Is(copied, syscall.EIO) {
		t.Errorf("the append says %v, the rewrite %v", stored, copied)
	}
	if err := errors.Join(logs.Close(), stable.Close(), closeInner(&logs.guard, old)); err != nil {
		t.Error(err)
	}
}

// TestARewriteThatFailsLeavesTheLogAsItWas checks that a failed rename keeps the old log and removes the draft.
func TestARewriteThatFailsLeavesTheLogAsItWas(t *testing.T) {
	folder, _ := writtenFolder(t)
	logs, stable, err := OpenBolt(folder, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(logFile(folder, 2), 0o700); err != nil { // makes the rename fail
		t.Fatal(err)
	}
	if err := logs.Rewrite(); err == nil || logs.File() != logFile(folder, 1) || slices.Contains(filesOf(t, folder), "log-2.db"+draftSuffix) {
		t.Errorf("the log is %s, among %v: %v", logs.File(), filesOf(t, folder), err)
	}
	if err := errors.Join(os.Remove(logFile(folder, 2)), logs.Rewrite(), logs.Close(), stable.Close()); err != nil {
		t.Error(err)
	}
}

// TestAFileThatIsMostlyFreeIsBloated checks that Bloated is true after large entries are deleted, as after an import,
// until the log is rewritten.
//
//test:norace
func TestAFileThatIsMostlyFreeIsBloated(t *testing.T) {
	logs, stable, err := CreateBolt(t.TempDir(), func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	defer stable.Close()
	defer logs.Close()
	const large, last = 12, 100
	for i := uint64(1); i <= last; i++ {
		size := 10
		if i <= large {
			size = 4 << 20
		}
		if err := logs.StoreLog(entry(i, 1, strings.Repeat("x", size))); err != nil {
			t.Fatal(err)
		}
	}
	if logs.Bloated(1<<30, 32<<20) {
		t.Error("a file that is full of entries is bloated")
	}
	if err := logs.DeleteRange(1, large); err != nil {
		t.Fatal(err)
	}
	if !logs.Bloated(1<<20, 32<<20) || logs.Bloated(100, 32<<20) || logs.Bloated(1<<20, 1<<30) {
		t.Errorf("a file whose entries were cut off, with %d bytes in it, is not bloated, or is where less may be copied, or it is not called large", logs.RetainedBytes())
	}
	if err := logs.Rewrite(); err != nil || logs.Bloated(1<<30, 32<<20) {
		t.Errorf("bloated after it was rewritten: %v", err)
	}
}
