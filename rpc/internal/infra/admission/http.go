package admission

import (
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// DecodeWith makes [Reservation.Received] call decode first. A transport uses it to read a unary request only once the
// caller is authenticated. Call it before the call enters the chain.
func (r *Reservation) DecodeWith(decode func() error) { r.decode = decode }

// Hold raises the reservation to the given size, even beyond the budget. It is for a reply that must be sent.
func (r *Reservation) Hold(bytes int) {
	if bytes > smallMessageBytes {
		r.replace(r.detach(int64(bytes)))
	}
}

// GrowToDecode extends the reservation to cover a message in the protobuf wire format once it is decoded.
func (r *Reservation) GrowToDecode(encoded []byte, d protoreflect.MessageDescriptor) error {
	size := decodedSize(encoded, d, maxSizeDepth)
	if size > decodedLimit(d) {
		return errDecodedTooLarge
	}
	return r.Grow(len(encoded) + size)
}

// WriteTimeout returns how long a reader may take for a reply of the given size.
func (c *Controller) WriteTimeout(bytes int) time.Duration {
	return c.cfg.StallTimeout + time.Duration(bytes/minReadRate)*time.Second
}

// A PartialBody counts a partially received HTTP request towards Config.PartialBudget. It competes with gRPC
// connections on the same terms: over the budget, those that have held the most for the longest are ended.
type PartialBody struct {
	tracker *connTracker
	peer    evictable
	// conn is nil while the body is too small to count.
	conn *trackedConn
}

// evictable is the part of a connection that the tracker uses to end a request.
type evictable struct {
	net.Conn
	addr    net.Addr
	abort   func()
	evicted atomic.Bool
}

func (e *evictable) RemoteAddr() net.Addr { return e.addr }

func (e *evictable) Close() error {
	e.evicted.Store(true)
	e.abort()
	return nil
}

// NewPartialBody returns an empty body. abort must unblock its reader, and must not block. The caller must call Release.
func (c *Controller) NewPartialBody(peer net.Addr, abort func()) *PartialBody {
	return &PartialBody{tracker: c.conns, peer: evictable{addr: peer, abort: abort}}
}

// Set reports how many bytes are buffered now. It returns [ErrOverBudget] if the request has been evicted, and a
// final error if it alone exceeds the budget.
func (b *PartialBody) Set(bytes int) error {
	if b.conn == nil && bytes > smallMessageBytes {
		b.conn = b.tracker.wrap(&b.peer).(*trackedConn)
	}
	if c := b.conn; c != nil {
		c.mu.Lock()
		if c.streams[0] == nil {
			c.streams[0] = &partialMessage{since: time.Now()}
		}
		c.holdLocked(int64(bytes) - c.held)
		c.mu.Unlock()
		if b.tracker.bytes.Load() > b.tracker.limit {
			b.tracker.evict(time.Now())
		}
	}
	if int64(bytes) > b.tracker.limit {
		return errExceedsBudget
	}
	if b.peer.evicted.Load() {
		return ErrOverBudget
	}
	return nil
}

// Release stops counting the buffered bytes; abort is not called afterwards. The body may be used again.
func (b *PartialBody) Release() {
	if b.conn != nil {
		b.conn.untrack()
		b.conn = nil
	}
}
