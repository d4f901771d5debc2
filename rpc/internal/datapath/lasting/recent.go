package lasting

// This file finds the erasures that still refuse live writes.

import (
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// RefusalPeriod is how long an erasure refuses the live writes of what it erased.
const RefusalPeriod = 24 * time.Hour

// RecentErasure returns when a key was erased within the RefusalPeriod, or the zero time. A tenant that was suspended or
// out of idempotency keys during the erasure has only the lasting mark.
func RecentErasure(d *txn.Draft, key []byte) time.Time {
	at, err := d.Snap.ErasedAt(key)
	if err == nil && at.IsZero() && len(key) > recorded.MarkBytes { // a receipt has only the mark of a session key
		at, err = d.Snap.ErasedAt(key[:recorded.MarkBytes])
	}
	if !d.OK(err) || !at.IsZero() {
		return at
	}
	if kept := Erased.At(d, key); d.Snap.Now.Sub(kept).Abs() < RefusalPeriod { // its time is from a clock that may be ahead
		return kept
	}
	return time.Time{}
}
