//go:build !wasip1

package store

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/internal/storefs"
)

// markerCrashes collects, for every creation or removal of a marker, the disk of a power loss that persists that change
// and nothing else that was unsynced. It acts before the change, because a concurrent sync could hide it afterwards.
type markerCrashes struct {
	fs *vfs.MemFS

	mu    sync.Mutex
	disks map[string]*vfs.MemFS // by the change that was persisted
}

func (c *markerCrashes) String() string { return "marker crashes" }

func (c *markerCrashes) MaybeError(op errorfs.Op) error {
	name, created := c.fs.PathBase(op.Path), op.Kind == errorfs.OpCreate
	if !strings.HasPrefix(name, storefs.MarkerPrefix) || !created && op.Kind != errorfs.OpRemove {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	disk := c.fs.CrashClone(vfs.CrashCloneCfg{})
	c.disks[fmt.Sprintf("%s (created: %t)", name, created)] = disk
	if created {
		return writeFile(disk, op.Path, strings.NewReader(""))
	}
	return disk.Remove(op.Path)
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
