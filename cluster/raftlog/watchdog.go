package raftlog

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Timeouts after which a write that has not returned is reported, and then given up (docs/internals/decisions.md, D11).
const (
	SlowAfter = 5 * time.Second
	HungAfter = 15 * time.Second
)

// watchTick is how often a running write is checked. SlowAfter and HungAfter are multiples of it.
const watchTick = time.Second

// Watchdog reports stalled disk writes. Heartbeats need no disk, so Raft by itself never replaces a leader whose disk
// hangs.
//
// Only the time during which the process runs counts. While the process or its machine is suspended, a write cannot
// return, through no fault of the disk.
type Watchdog struct {
	// Slow is called once per write that takes longer than [SlowAfter]. It may be nil and must not block.
	Slow func(operation string, running time.Duration)
	// SlowReturned is called when such a write returns, possibly just before Slow. It may be nil and must not block.
	SlowReturned func()
	// Hung is called once per write that takes longer than [HungAfter]. The write may still be running and may still
	// succeed, so the only safe answer is to end the process. It may be nil.
	Hung func(error)
	// Stored is called after every append, whether or not it succeeded. It may be nil and must not block.
	Stored func()

	// after defaults to time.AfterFunc. Tests replace it to simulate a suspended process.
	after func(time.Duration, func()) *time.Timer
}

// watch starts timing one write. Call done when the write returns.
func (w Watchdog) watch(operation string) (done func()) {
	if w.after == nil {
		w.after = time.AfterFunc
	}
	r := &watched{dog: w, operation: operation}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.timer = w.after(watchTick, r.tick)
	return r.done
}

// watched times one write. Each tick schedules the next, so a suspension of any length counts as one tick, and the next
// is a full interval away.
type watched struct {
	dog       Watchdog
	operation string

	// mu guards what follows.
	mu    sync.Mutex
	timer *time.Timer
	ticks int
	back  bool
}

func (r *watched) done() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.back = true
	r.timer.Stop()
	wasSlow := time.Duration(r.ticks)*watchTick >= SlowAfter
	if wasSlow && r.dog.SlowReturned != nil {
		r.dog.SlowReturned()
	}
}

// tick is called by the timer.
func (r *watched) tick() {
	switch time.Duration(r.count()) * watchTick {
	case SlowAfter:
		if r.dog.Slow != nil {
			r.dog.Slow(r.operation, SlowAfter)
		}
	case HungAfter:
		if r.dog.Hung != nil {
			r.dog.Hung(fmt.Errorf("%s did not return for %v: the disk hangs", r.operation, HungAfter))
		}
	}
}

// count records a tick, schedules the next one until HungAfter, and returns the total. It returns 0 if the write is
// done.
func (r *watched) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.back {
		return 0
	}
	r.ticks++
	if time.Duration(r.ticks)*watchTick < HungAfter {
		r.timer = r.dog.after(watchTick, r.tick)
	}
	return r.ticks
}

// WatchLogs is a raft.LogStore whose writes are watched.
type WatchLogs struct {
	raft.LogStore
	dog Watchdog
}

// NewWatchLogs watches the writes to inner.
func NewWatchLogs(inner raft.LogStore, dog Watchdog) *WatchLogs {
	return &WatchLogs{LogStore: inner, dog: dog}
}

// StoreLog stores one entry.
func (w *WatchLogs) StoreLog(log *raft.Log) error { return w.StoreLogs([]*raft.Log{log}) }

// StoreLogs stores the entries under the watchdog.
func (w *WatchLogs) StoreLogs(logs []*raft.Log) error {
	defer w.dog.watch("append to the raft log")()
	if w.dog.Stored != nil {
		defer w.dog.Stored()
	}
	return w.LogStore.StoreLogs(logs)
}

// WatchStable is a raft.StableStore whose writes are watched.
type WatchStable struct {
	raft.StableStore
	dog Watchdog
}

// NewWatchStable watches the writes to inner.
func NewWatchStable(inner raft.StableStore, dog Watchdog) *WatchStable {
	return &WatchStable{StableStore: inner, dog: dog}
}

// Set stores the value of the key under the watchdog.
func (w *WatchStable) Set(key, value []byte) error {
	defer w.dog.watch("write of the vote")()
	return w.StableStore.Set(key, value)
}

// SetUint64 stores a number under the watchdog.
func (w *WatchStable) SetUint64(key []byte, value uint64) error {
	defer w.dog.watch("write of the term")()
	return w.StableStore.SetUint64(key, value)
}
