package admission

import (
	"net"
	"sync"
)

// limitListener bounds its open connections. Over the total, new connections wait in the kernel's accept queue. Over
// the limit of their address, they are closed.
type limitListener struct {
	net.Listener
	slots chan struct{}
	// perAddress is the limit for one address, 0 for none.
	perAddress int
	mu         sync.Mutex
	// open counts the connections by address, if perAddress is set.
	open map[string]int
	// onChange and onRefuse are described at LimitListener.
	onChange func(delta int)
	onRefuse func()
	once     sync.Once
	done     chan struct{}
}

// LimitListener returns a listener that keeps at most total connections open, and at most perAddress (0 for no limit)
// from one address. onChange is called with each change in the number of open connections, and onRefuse for each
// connection closed because of perAddress.
func LimitListener(l net.Listener, total, perAddress int, onChange func(delta int), onRefuse func()) net.Listener {
	return &limitListener{
		Listener: l, slots: make(chan struct{}, total), perAddress: perAddress, open: map[string]int{},
		onChange: onChange, onRefuse: onRefuse, done: make(chan struct{}),
	}
}

// Accept waits for a slot, then for a connection from an address that is below its limit.
func (l *limitListener) Accept() (net.Conn, error) {
	for {
		c, err := l.accept()
		if err != nil {
			return nil, err
		}
		if l.addToAddress(c) {
			return c, nil
		}
		l.onRefuse()
		_ = c.Close() // nothing was read or written yet
	}
}

func (l *limitListener) accept() (*limitedConn, error) {
	select {
	case l.slots <- struct{}{}:
	case <-l.done:
		return nil, net.ErrClosed
	}
	c, err := l.Listener.Accept()
	if err != nil {
		<-l.slots
		return nil, err
	}
	l.onChange(1)
	limited := &limitedConn{Conn: c, address: Host(c.RemoteAddr())}
	limited.release = func() {
		l.removeFromAddress(limited)
		l.onChange(-1)
		<-l.slots
	}
	return limited, nil
}

// Host returns an address without its port.
func Host(a net.Addr) string {
	if name, _, err := net.SplitHostPort(a.String()); err == nil {
		return name
	}
	return a.String()
}

// addToAddress counts a connection for its address, or returns false if the address is at its limit.
func (l *limitListener) addToAddress(c *limitedConn) bool {
	if l.perAddress == 0 {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open[c.address] >= l.perAddress {
		return false
	}
	l.open[c.address]++
	c.counted = true
	return true
}

func (l *limitListener) removeFromAddress(c *limitedConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !c.counted {
		return
	}
	l.open[c.address]--
	if l.open[c.address] == 0 {
		delete(l.open, c.address)
	}
}

// Close closes the listener and unblocks an Accept that waits for a slot.
func (l *limitListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return l.Listener.Close()
}

type limitedConn struct {
	net.Conn
	// address is the peer's host; counted is true if the connection counts towards its limit.
	address string
	counted bool
	once    sync.Once
	release func()
}

// Close frees the slot, once.
func (c *limitedConn) Close() error {
	err := c.Conn.Close()
	c.once.Do(c.release)
	return err
}
