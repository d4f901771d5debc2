//go:build !wasip1

package store

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/internal/storefs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

func unlimited(int) error { return nil }

// flipBit changes a file in place, so that hard links and open handles see it. A second call restores it.
func flipBit(t *testing.T, disk vfs.FS, path string, at int) {
	t.Helper()
	flipped := contentOf(t, disk, path)[at] ^ 1
	f, err := disk.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	noError(t, err)
	_, err = f.WriteAt([]byte{flipped}, int64(at))
	noError(t, errors.Join(err, f.Close()))
}

// withOneTable runs a test on a plaintext and an encrypted store. The table has two versions of a key, so Pebble keeps
// the older value in a value block.
func withOneTable(t *testing.T, test func(t *testing.T, s *Store, disk vfs.FS, table string)) {
	for name, keys := range map[string]*keyring.Keyring{"plaintext": nil, "encrypted": testKeys(t, 1)} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMem()
			s := openEncrypted(t, disk, keys)
			defer s.Close()
			e := s.current.engine.(*pebbleEngine)
			key := []byte{spaceDerived, 9}
			noError(t, e.db.Set(key, []byte("the older value"), pebble.NoSync))
			older := e.db.NewSnapshot()
			defer older.Close()
			noError(t, e.db.Set(key, []byte("the newer value"), pebble.NoSync))
			noError(t, s.Flush())
			levels, err := e.db.SSTables(pebble.WithProperties())
			noError(t, err)
			for _, level := range levels {
				if len(level) == 1 && level[0].Properties.NumValueBlocks > 0 {
					test(t, s, disk, disk.PathJoin(e.dir, level[0].BackingSSTNum.String()+".sst"))
					return
				}
			}
			t.Fatal("there is no table with a value block")
		})
	}
}

func wantCorrupt(t *testing.T, err error, file string) {
	t.Helper()
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), file) {
		t.Fatalf("got %v, want corruption of %s", err, file)
	}
}

//test:norace
func TestScrubFindsEveryFlippedByteOfATable(t *testing.T) {
	withOneTable(t, func(t *testing.T, s *Store, disk vfs.FS, table string) {
		for at := range len(contentOf(t, disk, table)) {
			if at >= int(storefs.HeaderBytes)-storefs.NonceBytes && at < int(storefs.HeaderBytes) && !s.o.Keys.Encrypts() {
				continue // a plaintext file does not use its nonce
			}
			flipBit(t, disk, table, at)
			if err := s.Scrub(unlimited); !errors.Is(err, ErrDamaged) {
				t.Errorf("byte %d: got %v, want corruption", at, err)
			}
			flipBit(t, disk, table, at)
		}
		noError(t, s.Scrub(unlimited))
		if err := s.Scrub(func(int) error { return io.ErrClosedPipe }); !errors.Is(err, io.ErrClosedPipe) || errors.Is(err, ErrDamaged) {
			t.Errorf("interrupted scrub: got %v", err)
		}
		noError(t, disk.Remove(table))
		wantCorrupt(t, s.Scrub(unlimited), disk.PathBase(table))
	})
}

func TestCorruptFilesAreNotSent(t *testing.T) {
	withOneTable(t, func(t *testing.T, s *Store, disk vfs.FS, table string) {
		db, err := pebble.Peek(disk.PathDir(table), disk)
		noError(t, err)
		for _, path := range []string{table, db.ManifestFilename} {
			flipBit(t, disk, path, int(storefs.HeaderBytes)+10)
			_, err := s.WriteCheckpoint(io.Discard)
			wantCorrupt(t, err, disk.PathBase(path))
			wantCorrupt(t, s.Scrub(unlimited), disk.PathBase(path))
			flipBit(t, disk, path, int(storefs.HeaderBytes)+10)
		}
	})
}

// The bit flips after the sender has verified the table, so the stream's own checksums are right.
func TestCorruptTableIsNotStaged(t *testing.T) {
	withOneTable(t, func(t *testing.T, s *Store, disk vfs.FS, table string) {
		c, err := s.OpenCheckpoint()
		noError(t, err)
		defer c.Close()
		var stream bytes.Buffer
		for c.now == nil || c.pieces[0].name != disk.PathBase(table) {
			_, err := io.CopyN(&stream, c, 1)
			noError(t, err)
		}
		flipBit(t, disk, table, int(storefs.HeaderBytes)+10)
		_, err = c.WriteTo(&stream)
		noError(t, err)
		receiver := openEncrypted(t, vfs.NewMem(), s.o.Keys)
		defer receiver.Close()
		_, err = receiver.Stage(&stream)
		wantCorrupt(t, err, disk.PathBase(table))
	})
}

// Pebble retries a failing background compaction ahead of any manual one, so the purge cannot finish or fail by itself.
func TestReplacingACorruptStoreEndsItsPurge(t *testing.T) {
	disk := vfs.NewMem()
	options := crashOptions()
	options.OnError = func(error) {}
	s, err := openPebble(disk, crashDir, options)
	noError(t, err)
	defer s.Close()
	work(t, s, 1)
	staged, err := s.Stage(bytes.NewReader(streamOf(t, s)))
	noError(t, err)
	e := s.current.engine.(*pebbleEngine)
	for i := range 4 * mergedSublevels {
		noError(t, e.db.Set([]byte{spaceDerived, 9}, []byte("value"), pebble.NoSync))
		noError(t, s.Flush())
		if i > 0 {
			continue
		}
		names, err := disk.List(e.dir)
		noError(t, err)
		names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".sst") })
		flipBit(t, disk, disk.PathJoin(e.dir, slices.Max(names)), int(storefs.HeaderBytes)+1)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	err = withPebble(s, func(e *pebbleEngine) error {
		ended := make(chan error, 1)
		go func() { ended <- compactDeleted(ctx, s, e, noWriter) }()
		noError(t, s.Install(staged, 1, 1))
		return <-ended
	})
	if err == nil || ctx.Err() != nil {
		t.Fatalf("the purge of the replaced store ended with %v, want an error before the deadline", err)
	}
	wantNoLeftovers(t, disk)
	noError(t, s.Purge(ctx, noWriter, polls()))
}
