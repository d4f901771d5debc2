package store

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/internal/storefs"
)

// rotBatches is small to keep blocks small: on a checksum mismatch Pebble searches for a flipped bit, which takes time
// quadratic in the block size.
const rotBatches = 12

// rotOptions disables the block cache, which could mask corruption on disk.
func rotOptions(hear func(error)) Options {
	return Options{CacheBytes: 1, MemTableBytes: 128 << 10, OnError: hear}
}

// rotten returns a copy of a disk with one byte of a file changed.
func rotten(t *testing.T, disk *vfs.MemFS, path string, content []byte, at int) *vfs.MemFS {
	t.Helper()
	copied := vfs.NewMem()
	if _, err := vfs.Clone(disk, copied, crashDir, crashDir); err != nil {
		t.Fatal(err)
	}
	changed := bytes.Clone(content)
	changed[at] ^= 0x41
	overwrite(t, copied, path, changed)
	return copied
}

func overwrite(t *testing.T, fs vfs.FS, path string, content []byte) {
	t.Helper()
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = f.Write(content)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func contentOf(t *testing.T, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	content, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// allRows reads every row.
func allRows(s *Store) (rows []string, err error) {
	sn := s.Snapshot()
	defer sn.Close()
	err = sn.WalkRows(func(key, value []byte) error {
		rows = append(rows, string(key)+"\x00"+string(value))
		return nil
	})
	return rows, err
}

// TestRotIsNeverServed corrupts bytes in every file of a store: each byte of a small file, and both ends and a sample
// of a table. Either opening or reading must fail with an error that names the file, or the content must be unchanged.
// Bytes that are never read, in OPTIONS or between blocks, do not matter.
//
// Pebble treats a corrupt record at the end of the MANIFEST as a torn write, and opens the state of an earlier flush.
// That is safe: the log is replayed from there, and a node whose log starts later refuses the store (package cluster).
func TestRotIsNeverServed(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	disk := vfs.NewMem()
	s, err := openPebble(disk, crashDir, rotOptions(nil))
	if err != nil {
		t.Fatal(err)
	}
	for n := uint64(1); n <= rotBatches; n++ {
		work(t, s, n)
		if n%5 == 0 {
			if err := s.Flush(); err != nil {
				t.Fatal(err)
			}
		}
	}
	prefixes := newAfter(t)
	want, err := allRows(s)
	if err := errors.Join(err, s.Close()); err != nil {
		t.Fatal(err)
	}
	kinds := map[string]int{}
	for _, path := range filesOf(t, disk, crashDir) {
		content := contentOf(t, disk, path)
		name := path[strings.LastIndex(path, "/")+1:]
		noticed := 0
		for _, at := range sample(len(content)) {
			if rotIsNoticed(t, rotten(t, disk, path, content, at), name, at, want, prefixes) {
				noticed++
			}
		}
		t.Logf("%s: %d bytes, %d of %d changes noticed", name, len(content), noticed, len(sample(len(content))))
		kinds[kindOfFile(name)] += noticed
	}
	for _, kind := range []string{currentName, "MANIFEST", "sst"} {
		if kinds[kind] == 0 {
			t.Errorf("no change of a file of kind %s was noticed: %v", kind, kinds)
		}
	}
}

// TestOptionsThatAreNotWhatWasWritten corrupts the OPTIONS file. It has no checksum, but some changes keep Pebble from
// opening.
func TestOptionsThatAreNotWhatWasWritten(t *testing.T) {
	disk := vfs.NewMem()
	s, err := openPebble(disk, crashDir, rotOptions(nil))
	if err == nil {
		err = s.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range filesOf(t, disk, crashDir) {
		if kindOfFile(path[strings.LastIndex(path, "/")+1:]) != "OPTIONS" {
			continue
		}
		content := contentOf(t, disk, path)
		refused := 0
		for _, word := range []string{"leveldb.BytewiseComparator", "merger=pebble", "[Version]", "[Options]"} {
			at := bytes.Index(content, []byte(word))
			if at < 0 {
				t.Fatalf("no %s in %s", word, path)
			}
			s, err := openPebble(rotten(t, disk, path, content, at+len(word)-1), crashDir, rotOptions(nil))
			if err == nil {
				t.Logf("%s: a byte that nobody reads", word)
				err = s.Close()
			} else if errors.Is(err, ErrDamaged) && strings.Contains(err.Error(), path) {
				refused++
				err = nil
			}
			if err != nil {
				t.Errorf("%s: %v", word, err)
			}
		}
		if refused == 0 {
			t.Error("whatever rots there goes unnoticed")
		}
		return
	}
	t.Error("there are no OPTIONS")
}

// filesOf lists the files under a directory, recursively.
func filesOf(t *testing.T, fs vfs.FS, dir string) (paths []string) {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(names)
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		info, err := fs.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if info.IsDir() {
			paths = append(paths, filesOf(t, fs, path)...)
		} else {
			paths = append(paths, path)
		}
	}
	return paths
}

func kindOfFile(name string) string {
	if strings.HasSuffix(name, ".sst") {
		return "sst"
	}
	kind, _, _ := strings.Cut(name, "-")
	kind, _, _ = strings.Cut(kind, ".")
	return kind
}

// sample returns the offsets to corrupt.
func sample(size int) (at []int) {
	const ends, step = 40, 397
	for i := range size {
		if size <= 4*ends || i < ends || i >= size-ends || i%step == 0 {
			at = append(at, i)
		}
	}
	return at
}

// namesFile reports whether an error text names a file. For MANIFEST and OPTIONS, the kind of file is enough.
func namesFile(text, name string) bool {
	kind := kindOfFile(name)
	return strings.Contains(text, name) || (kind == "MANIFEST" || kind == "OPTIONS") && strings.Contains(text, kind)
}

func rotIsNoticed(t *testing.T, disk *vfs.MemFS, name string, at int, want []string, prefixes *after) bool {
	t.Helper()
	var mu sync.Mutex
	var heard []string // guarded by mu: background compactions also report errors
	s, err := openPebble(disk, crashDir, rotOptions(func(err error) {
		mu.Lock()
		defer mu.Unlock()
		heard = append(heard, err.Error())
	}))
	if err != nil {
		if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrVersion) || !namesFile(err.Error(), name) {
			t.Errorf("%s byte %d: refused with %v, which does not name the file", name, at, err)
		}
		return true
	}
	defer s.Close()
	got, err := allRows(s)
	if err != nil {
		mu.Lock()
		defer mu.Unlock()
		if !namesFile(err.Error()+strings.Join(heard, "\n"), name) {
			t.Errorf("%s byte %d: neither %v nor %q names the file", name, at, err, heard)
		}
		return true
	}
	if applied := s.System().Applied; strings.HasPrefix(name, "MANIFEST") && applied < rotBatches {
		wantRows(t, name, rowsOf(t, s), prefixes.batches(t, applied))
		return true
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s byte %d: served %d rows, %d are stored, or others", name, at, len(got), len(want))
	}
	return false
}

// TestDamageThatOnlyACompactionMeetsIsTold checks that corruption found by a compaction, without any read, is reported
// as ErrDamaged with the file name.
func TestDamageThatOnlyACompactionMeetsIsTold(t *testing.T) {
	disk := vfs.NewMem()
	s, err := openPebble(disk, crashDir, rotOptions(nil))
	if err != nil {
		t.Fatal(err)
	}
	for n := uint64(1); n <= 4; n++ {
		work(t, s, n)
		err := s.Flush()
		if n == 3 { // Pebble may compact two flushed tables at any time, but not a single one above compacted data
			err = errors.Join(err, s.current.engine.(*pebbleEngine).db.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	tables, err := s.current.engine.(*pebbleEngine).db.SSTables()
	if err := errors.Join(err, s.Close()); err != nil {
		t.Fatal(err)
	}
	name := ""
	for _, level := range tables {
		for _, table := range level {
			if bytes.Compare(table.Smallest.UserKey, tenantKey(1, kindNodeID, 0)) >= 0 { // no system row (read on open), but counters to merge
				name = table.BackingSSTNum.String() + ".sst"
			}
		}
	}
	if name == "" {
		t.Fatal("there is no table of ids and counters alone")
	}
	path := disk.PathJoin(crashDir, generationName(1), name)
	disk = rotten(t, disk, path, contentOf(t, disk, path), int(storefs.HeaderBytes)+10)
	heard := make(chan error, 1)
	s, err = openPebble(disk, crashDir, rotOptions(func(err error) {
		select {
		case heard <- err:
		default: // Pebble retries forever
		}
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.current.engine.(*pebbleEngine).db.Compact(t.Context(), []byte{0}, []byte{0xff}, false); err == nil {
		t.Fatal("the compaction succeeded")
	}
	if err := <-heard; !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), name) {
		t.Errorf("told of %v, want that %s is damaged", err, name)
	}
}
