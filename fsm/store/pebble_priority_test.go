//go:build !wasip1

package store

import (
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// watchPriority returns the stacks of the goroutines that have lowered their priority since the last call.
func (f *flushFixture) watchPriority() func() []string {
	var mu sync.Mutex
	var stacks []string
	f.e.priority.enter = func() {
		f.e.db.Metrics() // deadlocks if Pebble holds the lock of the database
		mu.Lock()
		defer mu.Unlock()
		stacks = append(stacks, string(debug.Stack()))
	}
	return func() []string {
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		defer func() { stacks = nil }()
		return stacks
	}
}

// flushUnawaited starts a flush, as a full memtable does.
func (f *flushFixture) flushUnawaited() {
	for range 10 {
		f.write([]byte("value"), kindNodeID)
	}
	_, err := f.e.db.AsyncFlush()
	noError(f, err)
	synctest.Wait()
}

// A lowered priority lasts until the goroutine ends. This test fails if Pebble begins to ask for the span policy elsewhere.
func TestOnlyPebblesOwnFlushesAndCompactionsEnterTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlushFixture(t, Options{})
		lowered := f.watchPriority()
		for range 4 * mergedSublevels {
			f.flushUnawaited()
		}
		seen := map[string]bool{}
		for _, stack := range lowered() {
			frames, _, _ := strings.Cut(stack, "\ncreated by ")
			lines := strings.Split(frames, "\n")
			outermost := lines[len(lines)-2]
			seen[outermost[strings.LastIndex(outermost, "/")+1:strings.LastIndex(outermost, "(")]] = true
		}
		if len(seen) != 2 || !seen["v2.(*DB).flush"] || !seen["v2.(*DB).runPickedCompaction.func1"] {
			t.Errorf("the goroutines that entered the background run %v", seen)
		}
	})
}

func TestAwaitedWorkKeepsTheNormalPriority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlushFixture(t, Options{})
		lowered := f.watchPriority()
		f.write([]byte("value"), kindNodeID)
		noError(t, f.s.Flush())
		f.write([]byte("value"), kindNodeID)
		noError(t, f.s.Purge(t.Context(), func(do func() error) error { return do() }, time.Tick(time.Millisecond)))
		if stacks := lowered(); len(stacks) > 0 {
			t.Errorf("a flush or a purge entered the background: %s", stacks[0])
		}

		options := &pebble.Options{EventListener: &pebble.EventListener{}}
		f.e.priority.install(options)
		for _, step := range []struct {
			name      string
			do        func()
			isLowered bool
		}{
			{"during a stall", func() { options.EventListener.WriteStallBegin(pebble.WriteStallBeginInfo{}) }, false},
			{"just after it", options.EventListener.WriteStallEnd, false},
			{"long after it", func() { f.e.priority.flushes.Add(flushesAfterStall - 1) }, true},
		} {
			step.do()
			f.flushUnawaited()
			if got := len(lowered()) > 0; got != step.isLowered {
				t.Errorf("%s, a flush entered the background: %t", step.name, got)
			}
		}
	})
}
