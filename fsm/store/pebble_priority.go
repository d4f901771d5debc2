//go:build !wasip1

package store

import (
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// afterStall is how long flushes and compactions keep the normal priority after writes had to wait for one.
const afterStall = time.Minute

// workPriority moves flushes and compactions into the background, unless somebody waits for them.
type workPriority struct {
	// enter lowers the priority of the calling goroutine until it ends.
	enter func()
	// waiting counts the callers and the stalled writes that wait.
	waiting   atomic.Int32
	lastStall atomic.Pointer[time.Time]
}

// install needs the span policy. Pebble asks for that only on the goroutine of a flush or a compaction, which ends with it,
// and without the lock of the database.
func (w *workPriority) install(p *pebble.Options) {
	policy := p.Experimental.SpanPolicyFunc
	p.Experimental.SpanPolicyFunc = func(start []byte) (pebble.SpanPolicy, []byte, error) {
		if !w.isAwaited() {
			w.enter()
		}
		return policy(start)
	}
	p.EventListener.WriteStallBegin = func(pebble.WriteStallBeginInfo) { w.waiting.Add(1) }
	p.EventListener.WriteStallEnd = func() {
		w.lastStall.Store(new(time.Now()))
		w.waiting.Add(-1)
	}
}

func (w *workPriority) isAwaited() bool {
	stalled := w.lastStall.Load()
	return w.waiting.Load() > 0 || stalled != nil && time.Since(*stalled) < afterStall
}

// await gives the flushes and compactions that begin before done the normal priority.
func (w *workPriority) await() (done func()) {
	w.waiting.Add(1)
	return func() { w.waiting.Add(-1) }
}
