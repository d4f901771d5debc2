// Package portmux shares one listening port between gRPC and HTTP, with or without TLS.
//
// For each connection a [Mux] completes the TLS handshake, if TLS is configured, and reads the first bytes of plaintext.
// A connection that starts with the HTTP/2 preface goes to the gRPC listener, and one that starts with another HTTP
// method to the HTTP listener. A TLS client that offers both HTTP/2 and HTTP/1.1 is routed by the content type of its first
// request. Both listeners yield plaintext from its first byte. A port with TLS hands over no connection without it. The
// package knows nothing of certificates or metrics.
package portmux

import (
	"container/list"
	"crypto/tls"
	"net"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
)

// evictAfter is how long a pending connection is safe from eviction. It lets a burst of real clients finish their
// handshakes instead of evicting each other.
const evictAfter = 500 * time.Millisecond

// Config configures a Mux.
type Config struct {
	// Logger receives a panic in the routing of a connection, which is then closed.
	Logger panics.Logger
	// TLS is nil for a plaintext port.
	TLS *tls.Config
	// Timeout is how long a connection may be pending: from accept to the end of the handshake and its first bytes.
	Timeout time.Duration
	// MaxPending bounds the pending connections. At the limit a new connection evicts the oldest one, so that silent
	// connections cannot lock clients out.
	MaxPending int
	// OnRefuse is called when a handshake fails or a client sends plaintext; it is required with TLS. It is not called for
	// a connection that sends nothing, such as a TCP probe. It must not block.
	OnRefuse func(peer net.Addr, err error)
}

// A Mux distributes the connections of a listener.
type Mux struct {
	cfg        Config
	inner      net.Listener
	grpc, http *listener
	// slots has one element for each pending connection.
	slots   chan struct{}
	done    chan struct{}
	running sync.WaitGroup
	// Close stops the Mux, closes the port and the pending connections, and waits for its goroutines. Connections that
	// were handed over stay open.
	Close func() error

	mu sync.Mutex
	// pending holds a pendingConn for each slot, the oldest first.
	pending list.List
}

type pendingConn struct {
	conn  net.Conn
	since time.Time
}

// New starts accepting connections from l. The caller must call Close, or close the gRPC listener.
func New(l net.Listener, cfg Config) *Mux {
	m := &Mux{cfg: cfg, inner: l, slots: make(chan struct{}, cfg.MaxPending), done: make(chan struct{})}
	m.Close = sync.OnceValue(m.close)
	m.grpc = &listener{addr: l.Addr(), accepted: make(chan accepted), done: m.done, close: m.Close}
	httpDone := make(chan struct{})
	m.http = &listener{addr: l.Addr(), accepted: make(chan accepted), done: httpDone}
	m.http.close = sync.OnceValue(func() error { close(httpDone); return nil })
	m.running.Go(m.acceptLoop)
	return m
}

// GRPC returns the listener of gRPC connections. It also returns the errors of the port. Closing it closes the Mux.
func (m *Mux) GRPC() net.Listener { return m.grpc }

// HTTP returns the listener of the other connections. Once it is closed, such connections are refused.
func (m *Mux) HTTP() net.Listener { return m.http }

func (m *Mux) close() error {
	close(m.done)
	err := m.inner.Close()
	_ = m.http.Close() // always nil
	m.mu.Lock()
	for e := m.pending.Front(); e != nil; e = e.Next() {
		_ = e.Value.(pendingConn).conn.Close() // its goroutine sees the error
	}
	m.mu.Unlock()
	m.running.Wait()
	return err
}

func (m *Mux) acceptLoop() {
	for {
		c, err := m.inner.Accept()
		if err != nil {
			// The gRPC server retries a temporary error after a pause, and closes the listener after any other.
			if !m.grpc.deliver(accepted{err: err}) {
				return
			}
			continue
		}
		entry := m.addPending(c)
		if entry == nil {
			_ = c.Close() // nothing was read or written yet
			return
		}
		m.running.Go(func() {
			var to *listener
			var routed net.Conn
			panics.Log(m.cfg.Logger, panics.Catch(func() error {
				to, routed = m.route(c)
				return nil
			}))
			m.removePending(entry)
			if to == nil || !to.deliver(accepted{conn: routed}) {
				_ = c.Close() // the connection is being discarded
			}
		})
	}
}

// addPending waits for a slot and registers c. It returns nil if the Mux is closed.
func (m *Mux) addPending(c net.Conn) *list.Element {
	for acquired := false; !acquired; {
		select {
		case m.slots <- struct{}{}:
			acquired = true
			continue
		default:
		}
		select {
		case m.slots <- struct{}{}:
			acquired = true
		case <-time.After(m.evictOldest()):
		case <-m.done:
			return nil
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case <-m.done: // close may already have visited the list
		return nil
	default:
		return m.pending.PushBack(pendingConn{c, time.Now()})
	}
}

// evictOldest closes the oldest pending connection if it is old enough, and returns when to try again.
func (m *Mux) evictOldest() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if front := m.pending.Front(); front != nil {
		oldest := front.Value.(pendingConn)
		if left := evictAfter - time.Since(oldest.since); left > 0 {
			return left
		}
		_ = oldest.conn.Close() // its goroutine sees the error and frees the slot
	}
	return evictAfter
}

func (m *Mux) removePending(entry *list.Element) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pending.Remove(entry)
	<-m.slots
}

// accepted is the result of one Accept.
type accepted struct {
	conn net.Conn
	err  error
}

// A listener yields the connections of one protocol.
type listener struct {
	addr     net.Addr
	accepted chan accepted
	done     <-chan struct{}
	close    func() error
}

// deliver waits for an Accept. It returns false if the listener is closed.
func (l *listener) deliver(a accepted) bool {
	select {
	case l.accepted <- a:
		return true
	case <-l.done:
		return false
	}
}

// Accept waits for a connection.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case a := <-l.accepted:
		return a.conn, a.err
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close unblocks Accept.
func (l *listener) Close() error { return l.close() }

// Addr returns the address of the port.
func (l *listener) Addr() net.Addr { return l.addr }
