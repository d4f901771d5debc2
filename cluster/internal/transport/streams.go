package transport

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Limits of the streams under the transport.
const (
	DialTimeout = 2 * time.Second
	// writeStallTimeout bounds the write of one chunk of maxWriteChunk bytes. Raft's own deadline for a snapshot is 10
	// s per 256 KiB of the total, which can be hours: a suspended follower would hold the only snapshot slot that long.
	writeStallTimeout = 30 * time.Second
	maxWriteChunk     = 256 << 10
	// minBytesPerSecond is the slowest link supported. Raft allows RPCTimeout for a request of any size, and a single
	// entry may have 4 MiB: on a slow link Raft would resend it forever and no write would be acknowledged.
	minBytesPerSecond = 64 << 10
)

// trackedStreams tracks open streams so that Close can close them: Raft's transport leaves open those it is blocked on.
type trackedStreams struct {
	raft.StreamLayer
	// inboundClosed is signalled when an accepted stream closes.
	inboundClosed chan struct{}

	// mu guards the fields below.
	mu     sync.Mutex
	open   map[*trackedConn]struct{}
	closed bool
}

// Accept accepts and tracks a stream.
func (s *trackedStreams) Accept() (net.Conn, error) {
	c, err := s.StreamLayer.Accept()
	if err != nil {
		return nil, err
	}
	return s.track(c, true)
}

// Dial opens and tracks a stream.
func (s *trackedStreams) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	c, err := s.StreamLayer.Dial(address, min(timeout, DialTimeout))
	if err != nil {
		return nil, err
	}
	return s.track(c, false)
}

func (s *trackedStreams) track(c net.Conn, accepted bool) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, errors.Join(net.ErrClosed, c.Close())
	}
	o := &trackedConn{Conn: c, streams: s, inbound: accepted}
	s.open[o] = struct{}{}
	return o, nil
}

// Close closes the listener and every open stream.
func (s *trackedStreams) Close() error {
	s.mu.Lock()
	open := s.open
	s.open, s.closed = nil, true
	s.mu.Unlock()
	err := s.StreamLayer.Close()
	for c := range open {
		c.Conn.Close() // the stream is abandoned, so the error does not matter
	}
	return err
}

// closeInbound closes all accepted streams. The peers will redial.
func (s *trackedStreams) closeInbound() {
	s.mu.Lock()
	var accepted []*trackedConn
	for c := range s.open {
		if c.inbound {
			accepted = append(accepted, c)
		}
	}
	s.mu.Unlock()
	for _, c := range accepted {
		c.Close() // the blocked reader gets the error
	}
}

type trackedConn struct {
	net.Conn
	streams *trackedStreams
	inbound bool
	// deadline is the deadline that Raft set. Raft reads and writes a stream from one goroutine.
	deadline time.Time
}

// SetDeadline sets the deadline and records it for Write.
func (c *trackedConn) SetDeadline(t time.Time) error {
	c.deadline = t
	return c.Conn.SetDeadline(t)
}

// Write extends the deadline in proportion to len(p), and fails if one chunk stalls for writeStallTimeout.
func (c *trackedConn) Write(p []byte) (n int, err error) {
	if !c.deadline.IsZero() {
		err = c.SetDeadline(c.deadline.Add(time.Duration(len(p)) * time.Second / minBytesPerSecond))
	}
	for n < len(p) && err == nil {
		due := time.Now().Add(writeStallTimeout)
		if !c.deadline.IsZero() && c.deadline.Before(due) {
			due = c.deadline
		}
		if err = c.Conn.SetWriteDeadline(due); err == nil {
			var part int
			part, err = c.Conn.Write(p[n:min(n+maxWriteChunk, len(p))])
			n += part
		}
	}
	return n, err
}

// Close closes the stream.
func (c *trackedConn) Close() error {
	c.streams.mu.Lock()
	delete(c.streams.open, c)
	c.streams.mu.Unlock()
	if c.inbound {
		select {
		case c.streams.inboundClosed <- struct{}{}:
		default:
		}
	}
	return c.Conn.Close()
}

// InboundClosed is signalled when a stream that another node opened has closed, which is the first sign that the
// process of that node has exited. It supports one receiver.
func (t *Transport) InboundClosed() <-chan struct{} { return t.streams.inboundClosed }
