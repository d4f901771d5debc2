package admission

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	protobuf "google.golang.org/protobuf/proto"
)

const (
	// minReadRate is the rate, in bytes a second, that the reader of a snapshot must sustain. It may fall behind that
	// rate by Config.StallTimeout in total.
	minReadRate = 32 << 10
	// checksPerTimeout is how often a stream is checked within one stall timeout.
	checksPerTimeout = 16
)

// ErrTooManySnapshots refuses a stream that would hold a store snapshot.
var ErrTooManySnapshots = errors.New("too many streams hold a store snapshot on this node")

// A SnapshotLease allows a stream to hold a store snapshot while it sends, as long as its reader keeps up.
type SnapshotLease struct {
	ticket *Ticket
	stalls *stallDetector
}

// LeaseSnapshot counts the call as holding a snapshot until [SnapshotLease.Release], or returns [ErrTooManySnapshots].
// onStall is called at most once, when the reader is too slow; it must end the stream and must not block.
func (t *Ticket) LeaseSnapshot(onStall func()) (*SnapshotLease, error) {
	c := t.controller
	if c.snapshots.Add(1) > int64(c.cfg.MaxSnapshots) {
		c.snapshots.Add(-1)
		return nil, ErrTooManySnapshots
	}
	return &SnapshotLease{ticket: t, stalls: newStallDetector(c.cfg.StallTimeout, onStall)}, nil
}

// Send sends a message and measures how long the reader keeps the server waiting. A large message counts towards the
// memory budget until it is written, and is never refused.
func (l *SnapshotLease) Send(stream grpc.ServerStream, m any) error {
	size := sizeOf(m)
	if b := l.ticket.budget; size > smallMessageBytes {
		b.forceReserve(int64(size))
		if l.ticket.viaCodec {
			m = newLargeReply(stream.Context(), b, m, int64(size))
		} else {
			defer b.release(int64(size))
		}
	}
	l.stalls.beginSend()
	err := stream.SendMsg(m)
	l.stalls.endSend(size)
	return err
}

// Release ends the lease. Call it once.
func (l *SnapshotLease) Release() {
	l.stalls.stop()
	l.ticket.controller.snapshots.Add(-1)
}

// A stallDetector detects a reader that keeps the server waiting too long, for one message or for all messages
// together. It samples on a timer, so that sending a message does not have to read the clock.
type stallDetector struct {
	timeout time.Duration
	onStall func()
	// waiting is true while a message is being sent. sent and bytes count the messages that were sent.
	waiting     atomic.Bool
	sent, bytes atomic.Int64

	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
	// last is the value of sent at the last check. current and total are the time spent waiting for the current message
	// and for all messages.
	last           int64
	current, total time.Duration
}

func newStallDetector(timeout time.Duration, onStall func()) *stallDetector {
	d := &stallDetector{timeout: timeout, onStall: onStall}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.timer = time.AfterFunc(d.interval(), d.check)
	return d
}

func (d *stallDetector) interval() time.Duration {
	return max(d.timeout/checksPerTimeout, time.Millisecond)
}

func (d *stallDetector) beginSend() { d.waiting.Store(true) }

func (d *stallDetector) endSend(bytes int) {
	d.waiting.Store(false)
	d.bytes.Add(int64(bytes))
	d.sent.Add(1)
}

// check counts the interval since the last check as waiting time if a send is in progress.
func (d *stallDetector) check() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopped {
		return
	}
	sent := d.sent.Load()
	if sent != d.last {
		d.last = sent
		d.current = 0
	}
	if d.waiting.Load() {
		d.current += d.interval()
		d.total += d.interval()
	}
	allowed := d.timeout + time.Duration(float64(d.bytes.Load())/minReadRate*float64(time.Second))
	if d.current >= d.timeout || d.total >= allowed {
		d.stopped = true
		d.onStall()
		return
	}
	d.timer.Reset(d.interval())
}

func (d *stallDetector) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopped = true
	d.timer.Stop()
}

// sizeOf returns the wire size of a message.
func sizeOf(m any) int {
	switch m := m.(type) {
	case Encoded:
		return len(m)
	case protobuf.Message:
		return protobuf.Size(m)
	default:
		return 0
	}
}
