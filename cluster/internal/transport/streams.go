package cluster

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Bounds of the streams under the transport.
const (
	DialTimeout = 2 * time.Second
	// writeStallTimeout is how long a part of what is written may take, of maxPart bytes. Raft gives a snapshot 10 s for each 256 KiB in all, so hours: a follower that is
	// stopped would keep the turn of the others.
	writeStallTimeout = 30 * time.Second
	maxWriteChunk     = 256 << 10
	// minBytesPerSecond is how many bytes a second a link takes at least. Raft gives entries rpcTimeout however many bytes they have, and one alone may have 4 MiB: over a
	// slow link it would be sent again for ever, and no write be acknowledged.
	minBytesPerSecond = 64 << 10
)

// trackedStreams close every stream in the end: Raft's transport leaves those open that it waits on.
type trackedStreams struct {
	raft.StreamLayer
	// inboundClosed has a token when a stream that another node has made has ended.
	inboundClosed chan struct{}

	// mu guards what follows.
	mu     sync.Mutex
	open   map[*trackedConn]struct{}
	closed bool
}

// Accept takes a stream.
func (s *trackedStreams) Accept() (net.Conn, error) {
	c, err := s.StreamLayer.Accept()
	if err != nil {
		return nil, err
	}
	return s.track(c, true)
}

// Dial makes a stream.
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

// Close ends the listening and every stream.
func (s *trackedStreams) Close() error {
	s.mu.Lock()
	open := s.open
	s.open, s.closed = nil, true
	s.mu.Unlock()
	err := s.StreamLayer.Close()
	for c := range open {
		c.Conn.Close() // nobody reads from it any more: whether that works does not matter
	}
	return err
}

// closeInbound ends the streams that others have made. They make new ones.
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
		c.Close() // whoever reads from it finds out
	}
}

type trackedConn struct {
	net.Conn
	streams *trackedStreams
	inbound bool
	// deadline is the deadline that Raft has set; it reads and writes from one goroutine.
	deadline time.Time
}

// SetDeadline bounds what comes.
func (c *trackedConn) SetDeadline(t time.Time) error {
	c.deadline = t
	return c.Conn.SetDeadline(t)
}

// Write writes, and gives up when nothing of it is taken for long. The deadline moves on with the bytes that have to be there by then.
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
