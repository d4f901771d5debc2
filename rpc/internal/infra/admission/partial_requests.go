package admission

import (
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A connTracker bounds the bytes of partially received requests, over all connections. gRPC buffers them without a
// limit of its own: every call on every connection may hold all but one byte of the largest request. Over the limit,
// the connections that have held the most for the longest are closed.
type connTracker struct {
	limit int64
	bytes atomic.Int64
	// onPartialClose is called for each connection closed for that reason.
	onPartialClose func(peer net.Addr, bytes int64)
	// onUnreadClose is called for each connection closed because its peer does not read its replies.
	onUnreadClose func(peer net.Addr)

	mu    sync.Mutex
	conns map[*trackedConn]struct{}
}

func newConnTracker(limit int64, onPartialClose func(net.Addr, int64)) *connTracker {
	return &connTracker{limit: limit, onPartialClose: onPartialClose, conns: map[*trackedConn]struct{}{}}
}

// wrap tracks a connection that carries plaintext HTTP/2.
func (p *connTracker) wrap(c net.Conn) net.Conn {
	w := &trackedConn{Conn: c, tracker: p, open: map[uint32]struct{}{}, streams: map[uint32]*partialMessage{}, unsent: map[*unsentReply]struct{}{}}
	w.in.skip = len(http2Preface)
	p.mu.Lock()
	p.conns[w] = struct{}{}
	p.mu.Unlock()
	return w
}

// TrackConnections returns a listener whose connections count towards Config.PartialBudget, and are closed when they
// hold the memory budget with unread replies. The connections must carry plaintext HTTP/2: terminate TLS below it.
func (c *Controller) TrackConnections(l net.Listener) net.Listener {
	return trackingListener{l, c.conns}
}

// trackingListener tracks the connections that it accepts.
type trackingListener struct {
	net.Listener
	tracker *connTracker
}

// Accept waits for a connection.
func (l trackingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.tracker.wrap(c), nil
}

// lowWatermark is the usage at which an eviction stops.
func (p *connTracker) lowWatermark() int64 { return p.limit - p.limit/8 }

// charge returns how many of the next bytes of a message count. A message that alone exceeds the limit would lose its
// connection on every retry, so it counts only up to the low watermark: one fits, and two do not. Refusing it by gRPC's
// size limit would also refuse a small compressed message, because that limit applies again after decompression.
func (p *connTracker) charge(m *partialMessage, bytes int64) int64 {
	whole := partialCost + int64(len(m.prefix)) + int64(binary.BigEndian.Uint32(m.prefix[1:]))
	if whole <= p.limit {
		return bytes
	}
	return min(bytes, max(0, p.lowWatermark()-m.held))
}

// evict closes connections, in order of weight, until an eighth of the limit is free.
func (p *connTracker) evict(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	type holder struct {
		conn   *trackedConn
		weight float64
	}
	var holders []holder
	for c := range p.conns {
		if weight := c.weight(now); weight > 0 {
			holders = append(holders, holder{c, weight})
		}
	}
	slices.SortFunc(holders, func(a, b holder) int {
		switch {
		case a.weight > b.weight:
			return -1
		case a.weight < b.weight:
			return 1
		default:
			return 0
		}
	})
	for _, h := range holders {
		if p.bytes.Load() <= p.lowWatermark() {
			return
		}
		p.onPartialClose(h.conn.RemoteAddr(), h.conn.releaseAll())
		h.conn.abort()
	}
}

// A trackedConn follows the HTTP/2 frames of one connection.
type trackedConn struct {
	net.Conn
	tracker *connTracker
	in, out frameScanner

	mu sync.Mutex
	// open holds the streams that have begun and that neither side has ended. gRPC discards data for other streams.
	open map[uint32]struct{}
	// streams holds the partial message of each stream that has one; held is the sum of their bytes.
	streams map[uint32]*partialMessage
	held    int64
	closed  bool
	// unsent holds the large replies that are not yet written to the peer.
	unsent map[*unsentReply]struct{}
	// numOpen is len(open), readable without the lock.
	numOpen atomic.Int32
}

// A partialMessage is a gRPC message that has not arrived in full.
type partialMessage struct {
	since time.Time
	// prefix is the received part of the five-byte message header: the compression flag and the length.
	prefix [5]byte
	have   int
	// left is the number of bytes still expected, held the number counted so far.
	left, held int64
}

// NetConn returns the wrapped connection.
func (c *trackedConn) NetConn() net.Conn { return c.Conn }

// abort closes the wrapped connection without blocking, because its callers hold the tracker's lock. Close on a TLS
// connection would first send an alert to a peer that may not read. gRPC handles it like any broken connection.
func (c *trackedConn) abort() {
	if secure, ok := c.Conn.(interface{ Abort() error }); ok {
		_ = secure.Abort()
		return
	}
	_ = c.Conn.Close()
}

// Read accounts for incoming frames.
func (c *trackedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.in.scan(b[:n], c.onFrame)
	if c.tracker.bytes.Load() > c.tracker.limit {
		c.tracker.evict(time.Now())
	}
	return n, err
}

// Write scans outgoing frames, because the server also ends streams.
func (c *trackedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.out.scan(b[:n], func(f *frame, data []byte, last bool) {
		if f.endsStream(last) && c.numOpen.Load() > 0 {
			c.mu.Lock()
			c.endLocked(f.stream)
			c.mu.Unlock()
		}
	})
	return n, err
}

// Close closes the connection and releases its bytes.
func (c *trackedConn) Close() error {
	err := c.Conn.Close()
	c.untrack()
	return err
}

func (c *trackedConn) untrack() {
	c.releaseAll()
	c.tracker.mu.Lock()
	delete(c.tracker.conns, c)
	c.tracker.mu.Unlock()
}

func (c *trackedConn) releaseAll() (held int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	held = c.held
	c.holdLocked(-held)
	c.open = map[uint32]struct{}{}
	c.streams = map[uint32]*partialMessage{}
	c.closed = true
	c.numOpen.Store(0)
	return held
}

// weight is the bytes that the connection holds, multiplied by the age of its oldest partial message.
func (c *trackedConn) weight(now time.Time) float64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	oldest := now
	for _, p := range c.streams {
		if p.since.Before(oldest) {
			oldest = p.since
		}
	}
	return float64(c.held) * (now.Sub(oldest) + time.Millisecond).Seconds()
}

func (c *trackedConn) holdLocked(bytes int64) {
	if bytes != 0 && !c.closed {
		c.held += bytes
		c.tracker.bytes.Add(bytes)
	}
}

// partialCost is the overhead of a partial message, in bytes.
const partialCost = 256

func (c *trackedConn) endLocked(stream uint32) {
	c.completeLocked(stream)
	delete(c.open, stream)
	c.numOpen.Store(int32(len(c.open)))
}

// completeLocked releases the partial message of a stream, if it has one.
func (c *trackedConn) completeLocked(stream uint32) {
	if p := c.streams[stream]; p != nil {
		c.holdLocked(-p.held)
		delete(c.streams, stream)
	}
}

// onFrame accounts for a piece of an incoming frame.
func (c *trackedConn) onFrame(f *frame, data []byte, last bool) {
	if len(data) == 0 && !last {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if f.kind == frameHeaders && last && !c.closed {
		c.open[f.stream] = struct{}{}
		c.numOpen.Store(int32(len(c.open)))
	}
	if _, open := c.open[f.stream]; !open {
		data = nil
	}
	for len(data) > 0 && !c.closed {
		p := c.streams[f.stream]
		if p == nil {
			p = &partialMessage{since: time.Now(), held: partialCost}
			c.streams[f.stream] = p
			c.holdLocked(partialCost)
		}
		consumed, complete := p.consume(data)
		data = data[consumed:]
		charge := c.tracker.charge(p, int64(consumed))
		p.held += charge
		c.holdLocked(charge)
		if complete {
			c.completeLocked(f.stream)
		}
	}
	if f.endsStream(last) {
		c.endLocked(f.stream)
	}
}

// consume consumes the bytes at the start of data that belong to the message.
func (p *partialMessage) consume(data []byte) (consumed int, complete bool) {
	if p.have < len(p.prefix) {
		consumed = copy(p.prefix[p.have:], data)
		p.have += consumed
		if p.have < len(p.prefix) {
			return consumed, false
		}
		p.left = int64(binary.BigEndian.Uint32(p.prefix[1:]))
	}
	n := min(int64(len(data)-consumed), p.left)
	p.left -= n
	return consumed + int(n), p.left == 0
}
