//go:build linux

package faultfs_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/faultfs"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func open(t *testing.T) *faultfs.Disk {
	t.Helper()
	d, err := faultfs.Open(t.TempDir())
	if errors.Is(err, faultfs.ErrNoFUSE) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	return d
}

// TestOnlyWhatWasSyncedIsKept: writes over old bytes, behind the end, a cut, and a new file.
func TestOnlyWhatWasSyncedIsKept(t *testing.T) {
	d := open(t)
	name := filepath.Join(d.Path(), "file")
	f, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	write := func(text string, at int64) {
		t.Helper()
		if _, err := f.WriteAt([]byte(text), at); err != nil {
			t.Fatal(err)
		}
	}
	write("kept for ever", 0)
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	write("lost", 0)
	write(" and lost", 13)
	if err := f.Truncate(6); err != nil {
		t.Fatal(err)
	}
	write("!", 2)
	if err := errors.Join(f.Close(), os.WriteFile(name+"2", []byte("never synced"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(name); err != nil || string(got) != "lo!t f" {
		t.Errorf("before the loss of power: %q, %v", got, err)
	}
	if n, err := d.Forget(); err != nil || n != 5 {
		t.Errorf("forgot %d writes, %v, want 5", n, err)
	}
	if got, err := os.ReadFile(name); err != nil || string(got) != "kept for ever" {
		t.Errorf("after it: %q, %v", got, err)
	}
	if got, err := os.ReadFile(name + "2"); err != nil || len(got) > 0 {
		t.Errorf("what was never synced: %q, %v", got, err)
	}
	if n, err := d.Forget(); err != nil || n != 0 {
		t.Errorf("nothing was written: forgot %d, %v", n, err)
	}
}

// TestARemovedFileGivesItsRoomBack: also when it was never synced.
func TestARemovedFileGivesItsRoomBack(t *testing.T) {
	d := open(t)
	name := filepath.Join(d.Path(), "file")
	if err := os.WriteFile(name, []byte("never synced"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(name); err != nil || d.Unsynced() != 0 {
		t.Errorf("removed: %v, %d writes are kept", err, d.Unsynced())
	}
}

func TestASyncFailsOrTakesItsTime(t *testing.T) {
	d := open(t)
	f, err := os.Create(filepath.Join(d.Path(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	if _, err := f.WriteString("text"); err != nil {
		t.Fatal(err)
	}
	d.FailSyncs(true)
	if err := f.Sync(); !errors.Is(err, syscall.EIO) || d.Unsynced() != 1 {
		t.Errorf("sync: %v, %d writes are not synced, want EIO and 1", err, d.Unsynced())
	}
	d.FailSyncs(false)
	d.SyncSlowly(50 * time.Millisecond)
	began := time.Now()
	if err := f.Sync(); err != nil || time.Since(began) < 50*time.Millisecond || d.Unsynced() != 0 {
		t.Errorf("slow sync: %v after %v, %d writes are not synced", err, time.Since(began), d.Unsynced())
	}
	if d.Hurt() != 2 {
		t.Errorf("%d syncs were hurt, want 2", d.Hurt())
	}
}

// TestNothingIsMounted: while it is there, nobody else sees the disk.
func TestNothingIsMounted(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	open(t)
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(mounts), dir) {
		t.Errorf("a disk is mounted:\n%s", mounts)
	}
}
