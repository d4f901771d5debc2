//go:build !wasip1

package store

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// markerCrashes collects, before every write, the disks of a power loss that persists one unsynced creation or removal
// of a marker and nothing else that was unsynced.
type markerCrashes struct {
	fs *vfs.MemFS

	mu    sync.Mutex
	disks map[string]*vfs.MemFS // by the change that was persisted
}

func (c *markerCrashes) String() string { return "marker crashes" }

func (c *markerCrashes) MaybeError(op errorfs.Op) error {
	if op.Kind.ReadOrWrite() != errorfs.OpIsWrite {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	dir := c.fs.PathJoin(crashDir, generationName(1))
	synced := c.fs.CrashClone(vfs.CrashCloneCfg{})
	before, errBefore := synced.List(dir)
	now, errNow := c.fs.List(dir)
	if err := errors.Join(errBefore, errNow); err != nil {
		return err
	}
	for _, name := range slices.Concat(before, now) {
		created, removed := !slices.Contains(before, name), !slices.Contains(now, name)
		if !strings.HasPrefix(name, markerPrefix) || !created && !removed {
			continue
		}
		disk, path := synced.CrashClone(vfs.CrashCloneCfg{}), c.fs.PathJoin(dir, name)
		var err error
		if created {
			err = writeFile(disk, path, strings.NewReader(""))
		} else {
			err = disk.Remove(path)
		}
		if err != nil {
			return err
		}
		if change := fmt.Sprintf("%s (created: %t)", name, created); c.disks[change] == nil {
			c.disks[change] = disk
		}
	}
	return nil
}

// Pebble rotates the MANIFEST at the first flush after every start, and in a purge.
func TestCrashWhileRotatingTheManifest(t *testing.T) {
	c := &markerCrashes{fs: vfs.NewCrashableMem(), disks: map[string]*vfs.MemFS{}}
	s := openCrash(t, c.fs)
	work(t, s, 1)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = openCrash(t, errorfs.Wrap(c.fs, c))
	work(t, s, 2)
	if err := errors.Join(s.Purge(t.Context(), noWriter, polls()), s.Close()); err != nil {
		t.Fatal(err)
	}
	if len(c.disks) < 6 {
		t.Errorf("%d crashes, want a creation and a removal for each of three rotations", len(c.disks))
	}
	want := newAfter(t)
	for change, disk := range c.disks {
		s, err := openPebble(disk, crashDir, crashOptions())
		if err != nil {
			t.Errorf("only %s was persisted: %v", change, err)
			continue
		}
		if applied := s.System().Applied; applied == 0 {
			t.Errorf("only %s was persisted: the store is empty", change)
		} else {
			wantRows(t, change, rowsOf(t, s), want.batches(t, applied))
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
