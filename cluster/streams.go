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
	dialTimeout = 2 * time.Second
	// writeStall is how long a part of what is written may take, of maxPart bytes. Raft gives a snapshot 10 s for each 256 KiB in all, so hours: a follower that is
	// stopped would keep the turn of the others.
	writeStall = 30 * time.Second
	maxPart    = 256 << 10
	// leastRate is how many bytes a second a link takes at least. Raft gives entries rpcTimeout however many bytes they have, and one alone may have 4 MiB: over a
	// slow link it would be sent again for ever, and no write be acknowledged.
	leastRate = 64 << 10
)

// ownStreams close every stream in the end: Raft's transport leaves those open that it waits on.
type ownStreams struct {
	raft.StreamLayer
	// broken has a token when a stream that another node has made has ended.
	broken chan struct{}

	// mu guards what follows.
	mu     sync.Mutex
	open   map[*ownConn]struct{}
	closed bool
}

// Accept takes a stream.
func (s *ownStreams) Accept() (net.Conn, error) {
	c, err := s.StreamLayer.Accept()
	if err != nil {
		return nil, err
	}
	return s.own(c, true)
}

// Dial makes a stream.
func (s *ownStreams) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	c, err := s.StreamLayer.Dial(address, min(timeout, dialTimeout))
	if err != nil {
		return nil, err
	}
	return s.own(c, false)
}

func (s *ownStreams) own(c net.Conn, accepted bool) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, errors.Join(net.ErrClosed, c.Close())
	}
	o := &ownConn{Conn: c, streams: s, accepted: accepted}
	s.open[o] = struct{}{}
	return o, nil
}

// Close ends the listening and every stream.
func (s *ownStreams) Close() error {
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

// endAccepted ends the streams that others have made. They make new ones.
func (s *ownStreams) endAccepted() {
	s.mu.Lock()
	var accepted []*ownConn
	for c := range s.open {
		if c.accepted {
			accepted = append(accepted, c)
		}
	}
	s.mu.Unlock()
	for _, c := range accepted {
		c.Close() // whoever reads from it finds out
	}
}

type ownConn struct {
	net.Conn
	streams  *ownStreams
	accepted bool
	// limit is the deadline that Raft has set; it reads and writes from one goroutine.
	limit time.Time
}

// SetDeadline bounds what comes.
func (c *ownConn) SetDeadline(t time.Time) error {
	c.limit = t
	return c.Conn.SetDeadline(t)
}

// Write writes, and gives up when nothing of it is taken for long. The deadline moves on with the bytes that have to be there by then.
func (c *ownConn) Write(p []byte) (n int, err error) {
	if !c.limit.IsZero() {
		err = c.SetDeadline(c.limit.Add(time.Duration(len(p)) * time.Second / leastRate))
	}
	for n < len(p) && err == nil {
		due := time.Now().Add(writeStall)
		if !c.limit.IsZero() && c.limit.Before(due) {
			due = c.limit
		}
		if err = c.Conn.SetWriteDeadline(due); err == nil {
			var part int
			part, err = c.Conn.Write(p[n:min(n+maxPart, len(p))])
			n += part
		}
	}
	return n, err
}

// Close closes the stream.
func (c *ownConn) Close() error {
	c.streams.mu.Lock()
	delete(c.streams.open, c)
	c.streams.mu.Unlock()
	if c.accepted {
		select {
		case c.streams.broken <- struct{}{}:
		default:
		}
	}
	return c.Conn.Close()
}
