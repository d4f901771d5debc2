//go:build !wasip1

package store

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// flushesAfterStall is for how many flushes all work keeps the normal priority after writes had to wait.
const flushesAfterStall = 4

// workPriority moves flushes and compactions into the background, unless a caller or a write waits for them.
type workPriority struct {
	// enter lowers the priority of the calling goroutine until it ends.
	enter func()
	// waiting counts the callers and the stalled writes that wait.
	waiting atomic.Int32
	// flushes counts those that have begun. Up to number urgentUntil, they follow a stall.
	flushes, urgentUntil atomic.Int64
}

// install needs the span policy and FlushBegin. Pebble asks for the policy only on the goroutine of a flush or a compaction, which
// ends with it, and without the lock of the database.
func (w *workPriority) install(p *pebble.Options) {
	policy := p.Experimental.SpanPolicyFunc
	p.Experimental.SpanPolicyFunc = func(start []byte) (pebble.SpanPolicy, []byte, error) {
		if !w.isAwaited() {
			w.enter()
		}
		return policy(start)
	}
	flushBegin := p.EventListener.FlushBegin
	p.EventListener.FlushBegin = func(flush pebble.FlushInfo) {
		w.flushes.Add(1)
		flushBegin(flush)
	}
	p.EventListener.WriteStallBegin = func(pebble.WriteStallBeginInfo) { w.waiting.Add(1) }
	p.EventListener.WriteStallEnd = func() {
		w.urgentUntil.Store(w.flushes.Load() + flushesAfterStall)
		w.waiting.Add(-1)
	}
}

func (w *workPriority) isAwaited() bool {
	until := w.urgentUntil.Load()
	return w.waiting.Load() > 0 || until > 0 && w.flushes.Load() <= until
}

// await gives the flushes and compactions that begin before done the normal priority.
func (w *workPriority) await() (done func()) {
	w.waiting.Add(1)
	return func() { w.waiting.Add(-1) }
}
