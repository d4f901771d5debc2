package store

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/internal/storefs"
)

// fullDisk injects a given number of write errors for matching paths.
type fullDisk struct {
	mu   sync.Mutex
	left int
	part string
	err  error
}

func (*fullDisk) String() string { return "full" }

func (d *fullDisk) MaybeError(op errorfs.Op) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.left == 0 || op.Kind.ReadOrWrite() != errorfs.OpIsWrite || !strings.Contains(op.Path, d.part) {
		return nil
	}
	d.left--
	return fmt.Errorf("%s: %w", op.Path, d.err)
}

func (d *fullDisk) set(left int, part string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.left, d.part, d.err = left, part, err
}

// TestWriteThatFindsNoRoomIsTriedAgainWithSome checks that a flush on a full disk succeeds, with no error reported,
// once OnFull frees space.
func TestWriteThatFindsNoRoomIsTriedAgainWithSome(t *testing.T) {
	d := &fullDisk{}
	asked := atomic.Int64{}
	o := crashOptions()
	o.OnError = func(err error) { t.Errorf("told of %v", err) }
	o.OnFull = func(path string) bool {
		if !strings.Contains(path, ".sst") {
			t.Errorf("asked about %q", path)
		}
		asked.Add(1)
		return true
	}
	s, err := openPebble(errorfs.Wrap(vfs.NewMem(), d), crashDir, o)
	if err != nil {
		t.Fatal(err)
	}
	for n := uint64(1); n <= 20; n++ {
		work(t, s, n)
	}
	want := rowsOf(t, s)
	d.set(5, ".sst", syscall.ENOSPC)
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	if asked.Load() == 0 {
		t.Error("nobody was asked for room")
	}
	if index, _ := s.DurableApplied(); index != 20 {
		t.Errorf("durable up to %d, want 20", index)
	}
	wantRows(t, "after the flush", rowsOf(t, s), want)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestWriteThatFailsIsToldAndNotTriedInALoop checks that each reported error names the file, and that Pause throttles
// Pebble's immediate flush retries.
func TestWriteThatFailsIsToldAndNotTriedInALoop(t *testing.T) {
	for _, kind := range []error{syscall.ENOSPC, syscall.EIO} {
		t.Run(kind.Error(), func(t *testing.T) {
			d := &fullDisk{}
			heard := make(chan error, 1000)
			o := crashOptions()
			o.OnError = func(err error) {
				select {
				case heard <- err:
				default:
				}
			}
			o.OnFull = func(string) bool { return false }
			again, resume := make(chan bool), make(chan bool)
			o.Pause = func() {
				again <- true
				<-resume
			}
			s, err := openPebble(errorfs.Wrap(vfs.NewMem(), d), crashDir, o)
			if err != nil {
				t.Fatal(err)
			}
			work(t, s, 1)
			d.set(1_000_000, ".sst", kind)
			flushed := make(chan error, 1)
			go func() { flushed <- s.Flush() }()
			told := func() (writes int) {
				for len(heard) > 0 {
					if err := <-heard; errors.Is(err, kind) && strings.Contains(err.Error(), "write of file") && strings.Contains(err.Error(), ".sst") {
						writes++
					}
				}
				return writes
			}
			for range 3 {
				<-again
				if n := told(); n != 1 {
					t.Errorf("%d writes failed before a pause, want one", n)
				}
				resume <- true
			}
			<-again
			d.set(0, "", nil)
			close(resume)
			go func() {
				for range again {
				}
			}()
			defer close(again)
			if err := errors.Join(<-flushed, s.Close()); err != nil {
				t.Fatal(err)
			}
		})
	}
}

func TestOnlyALastingReadErrorIsCorruption(t *testing.T) {
	for _, tt := range []struct {
		file     string
		errno    error
		failures int64
		want     error
	}{
		{".sst", syscall.EIO, storefs.ReadAttempts - 1, nil},
		{".sst", syscall.EIO, 1000, ErrDamaged},
		{".sst", syscall.EBADMSG, 1000, ErrDamaged},
		{".sst", syscall.ENOMEM, 1000, syscall.ENOMEM},
		{"MANIFEST-", syscall.EIO, 1000, ErrDamaged},
	} {
		var left, reports atomic.Int64
		inject := errorfs.InjectorFunc(func(op errorfs.Op) error {
			isRead := op.Kind == errorfs.OpFileRead || op.Kind == errorfs.OpFileReadAt
			if isRead && strings.Contains(op.Path, tt.file) && left.Add(-1) >= 0 {
				return tt.errno
			}
			return nil
		})
		disk := vfs.NewMem()
		s, err := openPebble(disk, crashDir, crashOptions())
		noError(t, err)
		work(t, s, 1)
		noError(t, s.Close())

		// A read-only engine has no background work that would meet the errors.
		h := newPebbleHome(errorfs.Wrap(disk, inject), crashDir, Options{CacheBytes: 1, OnError: func(error) { reports.Add(1) }})
		h.o.readOnly = true
		s, err = h.open(h.openCurrent)
		noError(t, err)
		left.Store(tt.failures)
		err = s.Scrub(unlimited)
		corrupt := errors.Is(err, ErrDamaged)
		if !errors.Is(err, tt.want) || corrupt != (tt.want == ErrDamaged) || reports.Load() > 0 {
			t.Errorf("%+v: the scrub returned %v and reported %d errors", tt, err, reports.Load())
		}
		if corrupt && tt.file == ".sst" {
			_, _, err := s.current.engine.durable(systemKey)
			if !errors.Is(err, ErrDamaged) || reports.Load() == 0 {
				t.Errorf("%+v: a read returned %v and reported %d errors", tt, err, reports.Load())
			}
		}
		noError(t, s.releaseErr(s.current))
	}
}
