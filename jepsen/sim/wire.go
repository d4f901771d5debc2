package sim

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// windowBytes is the maximum that one end may have sent and the other not read.
const windowBytes = 256 << 10

// A pair is a connection: one wire in each direction.
type pair struct {
	network     *network
	there, back *wire
}

// A wire is one direction of a connection. The network's mutex guards its fields.
type wire struct {
	link
	pair *pair
	cond *sync.Cond
	// segments are in flight or waiting to be read, in order.
	segments []segment
	// newest is when the newest segment arrives.
	newest time.Time
	// cutAt is when the link was cut. Segments that arrived earlier can still be read.
	cutAt time.Time
	// unread counts the bytes sent and not read. unacked counts the bytes read whose acknowledgement is blocked.
	unread, unacked int
	// closed and gone are set when the sender or the receiver closes. sendError and readError say why each end broke,
	// or are nil.
	closed, gone         bool
	sendError, readError error
	// orphan is set if the receiver is gone and the sender has not been notified.
	orphan bool
	// waiting counts the blocked reads.
	waiting       int
	reads, writes limit
	// wake fires when the first segment arrives, sendTimeout when the sender gives up, and resetTimer when it receives
	// the reset from a closed peer.
	wake, sendTimeout, resetTimer *time.Timer
}

type segment struct {
	data []byte
	at   time.Time
	last bool
}

// limit is a deadline.
type limit struct {
	passed bool
	timer  *time.Timer
}

// end is one end of a connection.
type end struct {
	in, out       *wire
	local, remote address
}

func (n *network) joinLocked(there, back link, here, at address) (mine, theirs *end) {
	p := &pair{network: n}
	p.there = &wire{link: there, pair: p, cond: sync.NewCond(&n.mu)}
	p.back = &wire{link: back, pair: p, cond: sync.NewCond(&n.mu)}
	n.wires[p.there], n.wires[p.back] = struct{}{}, struct{}{}
	return &end{in: p.back, out: p.there, local: here, remote: at}, &end{in: p.there, out: p.back, local: at, remote: here}
}

// other returns the opposite direction.
func (p *pair) other(w *wire) *wire {
	if w == p.there {
		return p.back
	}
	return p.there
}

// blockedLocked reports whether nothing passes on the wire.
func (w *wire) blockedLocked() bool { return !w.pair.network.openLocked(w.link) }

// changedLocked is called when the link is cut or healed.
func (w *wire) changedLocked(now time.Time, cut bool) {
	if cut {
		w.cutAt = now
		w.armTimeoutLocked()
		w.pair.other(w).armTimeoutLocked()
		return
	}
	w.resumeLocked(now)
}

// resumeLocked retransmits the segments that did not arrive.
func (w *wire) resumeLocked(now time.Time) {
	late := now.Add(time.Duration(w.pair.network.random.Int64N(int64(resend))))
	for i := range w.segments {
		if s := &w.segments[i]; s.at.After(w.cutAt) && s.at.Before(late) {
			s.at = late
		}
	}
	if len(w.segments) > 0 && w.newest.Before(late) {
		w.newest = late
	}
	w.cutAt = time.Time{}
	other := w.pair.other(w) // its acknowledgements travel on w
	other.unread -= other.unacked
	other.unacked = 0
	if w.sendTimeout != nil && !w.pair.other(w).blockedLocked() {
		w.sendTimeout.Stop()
		w.sendTimeout = nil
	}
	reverseOrphaned := other.gone && other.orphan
	if w.orphan || reverseOrphaned {
		w.pair.breakLocked(w, syscall.ECONNRESET)
	}
	w.cond.Broadcast()
	other.cond.Broadcast()
}

// unacknowledgeableLocked reports whether data sent on the wire cannot be acknowledged now.
func (w *wire) unacknowledgeableLocked() bool {
	return w.orphan || w.blockedLocked() || w.pair.other(w).blockedLocked()
}

// armTimeoutLocked starts the send timeout if sent data cannot be acknowledged.
func (w *wire) armTimeoutLocked() {
	ended := w.sendError != nil || w.closed
	if w.sendTimeout != nil || w.unread == 0 || ended {
		return
	}
	if !w.unacknowledgeableLocked() {
		return
	}
	w.sendTimeout = time.AfterFunc(giveUp, func() {
		n := w.pair.network
		n.mu.Lock()
		defer n.mu.Unlock()
		w.sendTimeout = nil
		if w.unread > 0 && w.unacknowledgeableLocked() {
			w.pair.breakLocked(w, syscall.ETIMEDOUT)
		}
	})
}

// breakLocked breaks the connection at the end that sends on w. The other end gets a reset if the link is open, and
// otherwise finds out when it sends or its keepalive fails.
func (p *pair) breakLocked(w *wire, why error) {
	back := p.other(w)
	if w.sendError == nil {
		w.sendError, back.readError = why, why
	}
	p.resetPeerLocked(w)
	w.cond.Broadcast()
	back.cond.Broadcast()
}

// dieLocked handles the death of the process that sends on w.
func (p *pair) dieLocked(w *wire, silently bool) {
	back := p.other(w)
	if w.sendError == nil {
		w.sendError, back.readError = net.ErrClosed, net.ErrClosed
	}
	if silently {
		p.orphanLocked(back)
	} else {
		p.resetPeerLocked(w)
	}
	w.cond.Broadcast()
	back.cond.Broadcast()
	p.forgetLocked()
}

// resetPeerLocked resets the far end of w, if the link is open.
func (p *pair) resetPeerLocked(w *wire) {
	back := p.other(w)
	if w.blockedLocked() {
		p.orphanLocked(back)
		return
	}
	if back.sendError == nil {
		back.sendError, w.readError = syscall.ECONNRESET, syscall.ECONNRESET
	}
	p.forgetLocked()
}

// orphanLocked marks the receiver of w as gone. The sender finds out only later.
func (p *pair) orphanLocked(w *wire) {
	if w.orphan || w.sendError != nil {
		return
	}
	w.orphan = true
	w.armTimeoutLocked()
	time.AfterFunc(keepAlive, func() {
		p.network.mu.Lock()
		defer p.network.mu.Unlock()
		if w.sendError == nil {
			w.sendError, p.other(w).readError = syscall.ETIMEDOUT, syscall.ETIMEDOUT
			w.cond.Broadcast()
			p.other(w).cond.Broadcast()
			p.forgetLocked()
		}
	})
}

// forgetLocked drops a connection once both ends are finished.
func (p *pair) forgetLocked() {
	over := func(w *wire) bool { return w.sendError != nil || w.closed }
	if !over(p.there) || !over(p.back) {
		return
	}
	for _, w := range []*wire{p.there, p.back} {
		delete(p.network.wires, w)
		for _, t := range []*time.Timer{w.wake, w.sendTimeout, w.resetTimer} {
			if t != nil {
				t.Stop()
			}
		}
	}
}

// firstLocked returns the first segment if it has arrived. Otherwise it schedules a wake-up for the arrival.
func (w *wire) firstLocked() *segment {
	if len(w.segments) == 0 {
		return nil
	}
	first := &w.segments[0]
	if !w.cutAt.IsZero() && first.at.After(w.cutAt) {
		return nil
	}
	wait := time.Until(first.at)
	if wait <= 0 {
		return first
	}
	w.wakeLocked(wait)
	return nil
}

// wakeLocked wakes the readers after a delay.
func (w *wire) wakeLocked(wait time.Duration) {
	if w.wake == nil {
		w.wake = time.AfterFunc(wait, func() {
			w.pair.network.mu.Lock()
			defer w.pair.network.mu.Unlock()
			w.cond.Broadcast()
		})
	} else {
		w.wake.Reset(wait)
	}
}

// Read returns the data that has arrived.
func (e *end) Read(p []byte) (int, error) {
	w := e.in
	n := w.pair.network
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		paused := n.hosts[w.to].paused
		switch {
		case w.gone:
			return 0, net.ErrClosed
		case w.reads.passed:
			return 0, os.ErrDeadlineExceeded
		// Even while paused: a write may have just failed, and would be retried in a busy loop.
		case w.readError != nil:
			return 0, w.readError
		case paused:
		default:
			if first := w.firstLocked(); first != nil {
				return w.takeLocked(first, p)
			}
		}
		w.waiting++
		w.cond.Wait()
		w.waiting--
	}
}

// takeLocked copies as much arrived data as fits. As in TCP, a read does not preserve write boundaries.
func (w *wire) takeLocked(first *segment, p []byte) (int, error) {
	if first.last {
		return 0, io.EOF
	}
	c := 0
	for arrived := first.at; ; first = &w.segments[0] {
		n := copy(p[c:], first.data)
		c += n
		first.data = first.data[n:]
		if len(first.data) > 0 {
			break
		}
		w.segments = w.segments[1:]
		if len(w.segments) == 0 || w.segments[0].last || w.segments[0].at.After(arrived) {
			break
		}
	}
	if w.pair.other(w).blockedLocked() {
		w.unacked += c
	} else {
		w.unread -= c
	}
	w.cond.Broadcast()
	return c, nil
}

// Write sends data. It blocks while the window is full.
func (e *end) Write(p []byte) (int, error) {
	w := e.out
	n := w.pair.network
	n.mu.Lock()
	defer n.mu.Unlock()
	for written := 0; ; {
		switch {
		case w.closed:
			return written, net.ErrClosed
		case w.writes.passed:
			return written, os.ErrDeadlineExceeded
		case n.hosts[w.from].paused:
		case w.sendError != nil:
			return written, w.sendError
		case written == len(p):
			return written, nil
		case w.gone && !w.blockedLocked():
			w.refuseLocked()
			return len(p), nil
		case w.unread < windowBytes:
			take := min(len(p)-written, windowBytes-w.unread)
			w.sendLocked(segment{data: append([]byte(nil), p[written:written+take]...)})
			w.unread += take
			written += take
			w.armTimeoutLocked()
			if w.orphan && !w.blockedLocked() { // a rebooted machine does not know the connection
				w.pair.breakLocked(w, syscall.ECONNRESET)
			}
			continue
		}
		w.cond.Wait()
	}
}

// refuseLocked handles data sent to a closed end: the sender gets a reset after one round trip. Its reads and writes
// then fail together, because a write that failed before the reads would be retried in an endless busy loop.
func (w *wire) refuseLocked() {
	if w.resetTimer != nil {
		return
	}
	n := w.pair.network
	w.resetTimer = time.AfterFunc(n.delayLocked(w.link)+n.delayLocked(w.pair.other(w).link), func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		w.pair.breakLocked(w, syscall.ECONNRESET)
	})
}

// sendLocked queues a segment behind the earlier ones.
func (w *wire) sendLocked(s segment) {
	n := w.pair.network
	at := time.Now().Add(n.delayLocked(w.link))
	if at.Before(w.newest) {
		at = w.newest
	}
	if !w.cutAt.IsZero() && !at.After(w.cutAt) {
		at = w.cutAt.Add(1)
	}
	s.at, w.newest = at, at
	w.segments = append(w.segments, s)
	if w.waiting > 0 && len(w.segments) == 1 { // otherwise a wake-up is already scheduled
		w.wakeLocked(time.Until(at))
	}
}

// Close closes the connection gracefully: data already sent still arrives.
func (e *end) Close() error {
	n := e.out.pair.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if e.out.closed {
		return nil
	}
	for _, l := range []*limit{&e.in.reads, &e.out.writes} {
		if l.timer != nil {
			l.timer.Stop()
		}
	}
	e.in.gone = true
	if e.out.sendError == nil {
		e.out.sendLocked(segment{last: true})
	}
	e.out.closed = true
	e.in.cond.Broadcast()
	e.out.cond.Broadcast()
	e.out.pair.forgetLocked()
	return nil
}

func (e *end) LocalAddr() net.Addr  { return e.local }
func (e *end) RemoteAddr() net.Addr { return e.remote }

func (e *end) SetDeadline(t time.Time) error {
	_ = e.SetReadDeadline(t) // it never fails
	return e.SetWriteDeadline(t)
}

func (e *end) SetReadDeadline(t time.Time) error  { e.in.setDeadline(&e.in.reads, t); return nil }
func (e *end) SetWriteDeadline(t time.Time) error { e.out.setDeadline(&e.out.writes, t); return nil }

func (w *wire) setDeadline(l *limit, at time.Time) {
	n := w.pair.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if l.timer != nil {
		l.timer.Stop()
		l.timer = nil
	}
	l.passed = false
	if at.IsZero() {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(time.Until(at), func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		l.passed = l.passed || l.timer == timer
		w.cond.Broadcast()
	})
	l.timer = timer
}
