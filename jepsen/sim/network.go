package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"time"
)

// Network timings.
const (
	// The range of a segment's latency on a healthy link.
	fastest, slowest = 50 * time.Microsecond, 400 * time.Microsecond
	// giveUp is how long a sender waits for an acknowledgement before it breaks the connection.
	giveUp = 15 * time.Second
	// keepAlive is how long an idle end takes to detect a dead peer. The servers enable TCP keepalive.
	keepAlive = 30 * time.Second
	// resend is the maximum delay until lost segments are retransmitted after a link heals.
	resend = 500 * time.Millisecond
	// backlog is the number of connections that a listener queues for Accept.
	backlog = 128
)

// A link is one direction between two hosts.
type link struct{ from, to string }

// network connects hosts like TCP: data is delayed but never lost, until one end times out. It models neither bandwidth
// nor congestion. One mutex guards all of it. Goroutines block on conditions and channels, so that virtual time
// advances.
type network struct {
	mu     sync.Mutex
	random *rand.Rand
	hosts  map[string]*host
	// cut holds the links that pass nothing.
	cut map[link]bool
	// slow is the extra latency of each link.
	slow map[link]time.Duration
	// steady turns off the jitter of slow links.
	steady bool
	// changed is closed and replaced when a link or a host changes.
	changed chan struct{}
	wires   map[*wire]struct{}
}

// host is one machine.
type host struct {
	// life numbers the host's processes. An earlier process can no longer use the network.
	life int
	// down: the machine has no power. paused: its process does not run.
	down, paused bool
	listeners    map[string]*listener
	ports        int
}

func newNetwork(random *rand.Rand) *network {
	return &network{
		random: random, hosts: map[string]*host{}, cut: map[link]bool{}, slow: map[link]time.Duration{},
		changed: make(chan struct{}), wires: map[*wire]struct{}{},
	}
}

// A process is a process on a host, as the network knows it.
type process struct {
	network *network
	host    string
	life    int
}

// boot powers a host on and starts a process, which replaces any earlier one.
func (n *network) boot(name string) process {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.hosts[name]
	if h == nil {
		h = &host{}
		n.hosts[name] = h
	}
	h.life++
	h.down = false
	h.paused = false
	h.listeners = map[string]*listener{}
	for w := range n.wires {
		retransmitsHere := w.to == name && w.orphan && w.unread > 0
		if retransmitsHere && !w.blockedLocked() {
			w.pair.breakLocked(w, syscall.ECONNRESET) // the rebooted machine does not know the connection
		}
	}
	n.broadcastLocked()
	return process{n, name, h.life}
}

// kill ends a host's process. Its kernel resets the connections; after a power loss the peers get no notice.
func (n *network) kill(name string, power bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.hosts[name]
	h.life++
	h.down = power
	h.paused = false
	for _, l := range h.listeners {
		l.closeLocked()
	}
	for w := range n.wires {
		if w.from == name {
			w.pair.dieLocked(w, power)
		}
	}
	n.broadcastLocked()
}

// pause blocks or resumes a process's reads and writes. Its timers keep running, because goroutines cannot be stopped.
func (n *network) pause(name string, paused bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hosts[name].paused = paused
	n.broadcastLocked()
}

// set cuts or heals links.
func (n *network) set(cut bool, links ...link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	for _, w := range links {
		if n.cut[w] == cut {
			continue
		}
		n.cut[w] = cut
		for one := range n.wires {
			if one.link == w {
				one.changedLocked(now, cut)
			}
		}
	}
	n.broadcastLocked()
}

// slowDown sets the extra latency of links; 0 removes it.
func (n *network) slowDown(by time.Duration, links ...link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, w := range links {
		n.slow[w] = by
	}
}

// reset breaks all connections of a host, like a firewall restart.
func (n *network) reset(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for w := range n.wires {
		if w.from == name {
			w.pair.breakLocked(w, syscall.ECONNRESET)
		}
	}
	n.broadcastLocked()
}

// broadcastLocked wakes all waiting goroutines.
func (n *network) broadcastLocked() {
	close(n.changed)
	n.changed = make(chan struct{})
	for w := range n.wires {
		w.cond.Broadcast()
	}
}

// openLocked reports whether a segment would pass.
func (n *network) openLocked(w link) bool {
	return !n.cut[w] && !n.hosts[w.from].down && !n.hosts[w.to].down
}

func (n *network) delayLocked(w link) time.Duration {
	d := fastest + time.Duration(n.random.Int64N(int64(slowest-fastest)))
	if n.steady {
		return d + n.slow[w]
	}
	if by := n.slow[w]; by > 0 {
		d += by/2 + time.Duration(n.random.Int64N(int64(by)))
	}
	return d
}

// aliveLocked returns the process's host, or an error if the process has ended.
func (p process) aliveLocked() (*host, error) {
	h := p.network.hosts[p.host]
	if h.life != p.life {
		return nil, fmt.Errorf("process on %s: %w", p.host, syscall.ENETDOWN)
	}
	return h, nil
}

// listen listens on a port of the host.
func (p process) listen(port string) (net.Listener, error) {
	p.network.mu.Lock()
	defer p.network.mu.Unlock()
	h, err := p.aliveLocked()
	if err != nil {
		return nil, err
	}
	at := net.JoinHostPort(p.host, port)
	if h.listeners[at] != nil {
		return nil, fmt.Errorf("listen at %s: %w", at, syscall.EADDRINUSE)
	}
	l := &listener{process: p, at: address(at), ready: make(chan net.Conn, backlog), done: make(chan struct{})}
	h.listeners[at] = l
	return l, nil
}

// dial connects to host:port, which takes one round trip. If a link is cut or the machine has no power, it blocks until
// that changes or ctx ends.
func (p process) dial(ctx context.Context, to string) (net.Conn, error) {
	name, _, err := net.SplitHostPort(to)
	if err != nil {
		return nil, err
	}
	there, back := link{p.host, name}, link{name, p.host}
	retried := false
	for {
		took, changed, err := p.tryDial(there, back, retried)
		if err != nil {
			return nil, fmt.Errorf("dial %s: %w", to, err)
		}
		if took == 0 {
			select {
			case <-changed:
				retried = true
				continue
			case <-ctx.Done():
				return nil, fmt.Errorf("dial %s: %w", to, ctx.Err())
			}
		}
		timer := time.NewTimer(took)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return nil, fmt.Errorf("dial %s: %w", to, ctx.Err())
		}
		if conn, err := p.connect(to, there, back); conn != nil || err != nil {
			return conn, err
		}
	}
}

// tryDial returns the round-trip time, or 0 if there can be no reply until the network changes.
func (p process) tryDial(there, back link, retried bool) (time.Duration, <-chan struct{}, error) {
	n := p.network
	n.mu.Lock()
	defer n.mu.Unlock()
	h, err := p.aliveLocked()
	if err != nil {
		return 0, nil, err
	}
	if n.hosts[there.to] == nil {
		return 0, nil, syscall.EHOSTUNREACH
	}
	if h.paused || !n.openLocked(there) || !n.openLocked(back) {
		return 0, n.changed, nil
	}
	took := n.delayLocked(there) + n.delayLocked(back)
	if retried {
		took += time.Duration(n.random.Int64N(int64(resend)))
	}
	return took, n.changed, nil
}

// connect creates the connection. It returns nil and no error if a link is no longer open.
func (p process) connect(to string, there, back link) (net.Conn, error) {
	n := p.network
	n.mu.Lock()
	defer n.mu.Unlock()
	h, err := p.aliveLocked()
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", to, err)
	}
	if !n.openLocked(there) || !n.openLocked(back) {
		return nil, nil
	}
	l := n.hosts[there.to].listeners[to]
	if l == nil || len(l.ready) == cap(l.ready) {
		return nil, fmt.Errorf("dial %s: %w", to, syscall.ECONNREFUSED)
	}
	h.ports++
	here := address(net.JoinHostPort(p.host, fmt.Sprint(40000+h.ports)))
	mine, theirs := n.joinLocked(there, back, here, l.at)
	l.ready <- theirs
	return mine, nil
}

type listener struct {
	process process
	at      address
	ready   chan net.Conn
	done    chan struct{}
	closed  bool
}

// Accept waits for a connection.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case <-l.done:
		return nil, net.ErrClosed
	case c := <-l.ready:
		return c, nil
	}
}

func (l *listener) Addr() net.Addr { return l.at }

func (l *listener) Close() error {
	n := l.process.network
	n.mu.Lock()
	defer n.mu.Unlock()
	l.closeLocked()
	if h := n.hosts[l.process.host]; h.listeners[string(l.at)] == l {
		delete(h.listeners, string(l.at))
	}
	n.broadcastLocked()
	return nil
}

func (l *listener) closeLocked() {
	if l.closed {
		return
	}
	l.closed = true
	close(l.done)
	for {
		select {
		case c := <-l.ready:
			end := c.(*end)
			end.out.pair.breakLocked(end.out, syscall.ECONNRESET)
		default:
			return
		}
	}
}

// address is host:port.
type address string

func (address) Network() string  { return "sim" }
func (a address) String() string { return string(a) }
