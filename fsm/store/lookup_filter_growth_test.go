//go:build !wasip1

package store

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
)

// With this cache, the smallest filter is full at 2,048 keys and the largest at 8,192.
const (
	tinyCacheBytes    = 64 << 10
	largestFilterSize = tinyCacheBytes / largestFilterShare / filterWordBytes
)

func openWithTinyCache(t *testing.T, dir string) *Store {
	s, err := OpenPebble(dir, Options{CacheBytes: tinyCacheBytes})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func closeOrFail(t *testing.T, s *Store) {
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// filledFilter waits for a fill in the background, and returns the current filter.
func filledFilter(s *Store) *lookupFilter {
	e := s.current.engine.(*pebbleEngine)
	e.background.Wait()
	return e.lookups.Load()
}

// passedOf1000 returns how many of 1,000 absent keys a new snapshot would seek.
func passedOf1000(s *Store) int {
	sn := s.Snapshot()
	defer sn.Close()
	passed := 0
	for i := range 1000 {
		if !sn.reader().lacks(testLookupPrefix(-1 - i)) {
			passed++
		}
	}
	return passed
}

const keysPerStep = 250

// commitStep stores the keys of one step, and deletes those that are kept steps older.
func commitStep(t *testing.T, s *Store, step, kept int) {
	commit(t, s, func(b *Batch) {
		for i := step * keysPerStep; i < (step+1)*keysPerStep; i++ {
			b.rows.set(be64(testLookupPrefix(i), 1), nil)
			if step >= kept {
				b.rows.remove(be64(testLookupPrefix(i-kept*keysPerStep), 1))
			}
		}
	})
}

func TestTheLookupFilterGrowsWithTheStoreUpToItsLimit(t *testing.T) {
	s := openWithTinyCache(t, t.TempDir())
	defer closeOrFail(t, s)
	const steps = 160
	filters := map[*lookupFilter]bool{}
	for step := range steps {
		commitStep(t, s, step, steps)
		filters[filledFilter(s)] = true
		if passed := passedOf1000(s); step < 32 && passed > 100 {
			t.Errorf("with %d stored keys, %d of 1000 absent keys pass", (step+1)*keysPerStep, passed)
		}
	}
	if size := filledFilter(s).size; size != largestFilterSize {
		t.Errorf("the filter has %d words, want %d", size, largestFilterSize)
	}
	if len(filters) > 6 {
		t.Errorf("the index was scanned %d times, want at most 6", len(filters))
	}
}

func TestTheFirstLookupFilterIsSizedFromTheStore(t *testing.T) {
	dir := t.TempDir()
	s := openWithTinyCache(t, dir)
	random := rand.NewChaCha8([32]byte{})
	commit(t, s, func(b *Batch) {
		for i := range 6000 {
			value := make([]byte, tableBytesPerKey)
			_, _ = random.Read(value)
			b.rows.set(be64(testLookupPrefix(i), 1), value)
		}
	})
	closeOrFail(t, s)
	s = openWithTinyCache(t, dir)
	defer closeOrFail(t, s)
	first := filledFilter(s)
	for range 2 {
		commit(t, s, func(*Batch) {})
		if filledFilter(s) != first {
			t.Fatal("the first filter was replaced")
		}
	}
	if passed := passedOf1000(s); passed > 100 {
		t.Errorf("%d of 1000 absent keys pass", passed)
	}
}

func TestReplacedLookupFiltersExcludeNoKeyOfAnOpenSnapshot(t *testing.T) {
	s := openWithTinyCache(t, t.TempDir())
	defer closeOrFail(t, s)
	const steps, kept = 100, 6
	first := filledFilter(s)
	var snapshots []*Snapshot
	for step := range steps {
		commitStep(t, s, step, kept)
		filledFilter(s)
		sn := s.Snapshot()
		defer sn.Close()
		snapshots = append(snapshots, sn)
	}
	for step, sn := range snapshots {
		for i := max(step+1-kept, 0) * keysPerStep; i < (step+1)*keysPerStep; i++ {
			if sn.reader().lacks(testLookupPrefix(i)) {
				t.Fatalf("the snapshot of step %d lacks its key %d", step, i)
			}
			// A reader can take a filter just before its replacement, and its snapshot much later.
			if first.excludes(testLookupPrefix(i)) {
				t.Fatalf("a replaced filter excludes the key %d", i)
			}
		}
	}
	if passed := passedOf1000(s); passed > 100 {
		t.Errorf("%d of 1000 absent keys pass: the filter has kept the deleted keys", passed)
	}
}

func TestReadersFindEveryCommittedKeyWhileTheLookupFilterIsReplaced(t *testing.T) {
	s := openWithTinyCache(t, t.TempDir())
	defer closeOrFail(t, s)
	const steps = 60
	var committed atomic.Int64
	var readers sync.WaitGroup
	defer readers.Wait()
	for step := range steps {
		readers.Go(func() {
			keys := int(committed.Load())
			sn := s.Snapshot()
			defer sn.Close()
			for i := keys - 1; i >= 0; i -= 7 {
				if sn.reader().lacks(testLookupPrefix(i)) {
					t.Errorf("the committed key %d of %d is excluded", i, keys)
					return
				}
			}
		})
		commitStep(t, s, step, steps)
		committed.Add(keysPerStep)
	}
}
