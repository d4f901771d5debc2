package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/internal/memnet"
)

// A network connects ports in memory. As with TCP, data on a cut link is delayed and not lost, until one end gives up.
// It does not authenticate. Like the real port, it refuses connections meant for another node or cluster.
type network struct {
	mu    sync.Mutex
	ports map[string]*memoryPort
	// cut holds the directed links that carry no data. changed is closed and replaced when it changes.
	cut     map[[2]string]bool
	changed chan struct{}
	links   map[*link]struct{}
	// crashed holds the addresses whose process has exited, until a port is opened there again.
	crashed map[string]bool
	// firewalled holds the directed links on which no connection can be opened.
	firewalled map[[2]string]bool
	// streams counts the Raft streams dialled, by target address.
	streams map[string]int
}

func newNetwork() *network {
	return &network{
		ports: map[string]*memoryPort{}, cut: map[[2]string]bool{}, changed: make(chan struct{}),
		links: map[*link]struct{}{}, crashed: map[string]bool{}, streams: map[string]int{}, firewalled: map[[2]string]bool{},
	}
}

// streamsTo returns how many Raft streams were dialled to an address.
func (w *network) streamsTo(address string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.streams[address]
}

// pipes are in-memory connections to one listener. They replace grpc/test/bufconn, whose immediately due timers
// sometimes crash the race detector under testing/synctest (https://go.dev/issue/78156).
type pipes struct {
	net.Listener
	host memnet.Host
}

func newPipes() (*pipes, error) {
	host := memnet.New().Host("node")
	l, err := host.Listen(0)
	return &pipes{l, host}, err
}

func (p *pipes) dial(ctx context.Context) (net.Conn, error) {
	return p.host.Dial(ctx, p.Addr().String())
}

// open opens a node's port at an address.
func (w *network) open(nodeID, address string) (Port, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ports[address] != nil {
		return nil, fmt.Errorf("listen on %s: address in use", address)
	}
	streams, err := newPipes()
	if err != nil {
		return nil, err
	}
	calls, err := newPipes()
	if err != nil {
		return nil, err
	}
	p := &memoryPort{network: w, nodeID: nodeID, address: address, streams: streams, calls: calls}
	w.ports[address] = p
	delete(w.crashed, address)
	return p, nil
}

// cutOff cuts every link of an address, in both directions, or heals them.
func (w *network) cutOff(address string, off bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for other := range w.ports {
		w.cut[[2]string{address, other}] = off
		w.cut[[2]string{other, address}] = off
	}
	w.changedLocked()
}

// cutLink cuts or heals the link from one address to another.
func (w *network) cutLink(from, to string, off bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cut[[2]string{from, to}] = off
	w.changedLocked()
}

func (w *network) changedLocked() {
	close(w.changed)
	w.changed = make(chan struct{})
}

// crash closes every link of an address and frees it, as when a process exits. The node there may still be running,
// but it cannot dial any more.
func (w *network) crash(address string) {
	w.mu.Lock()
	w.crashed[address] = true
	delete(w.ports, address)
	w.mu.Unlock()
	w.crashLinks(address)
}

// refuse closes every link of an address, and refuses new ones until the returned function is called.
func (w *network) refuse(address string) (putBack func()) {
	w.mu.Lock()
	p := w.ports[address]
	delete(w.ports, address)
	w.mu.Unlock()
	w.crashLinks(address)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.ports[address] = p
	}
}

// firewall resets the connections that one address opens to another. Those opened by the other still work.
func (w *network) firewall(from, to string) {
	w.mu.Lock()
	w.firewalled[[2]string{from, to}] = true
	links := maps.Clone(w.links)
	w.mu.Unlock()
	for l := range links {
		if l.from == from && l.to == to {
			l.Close()
		}
	}
}

// crashLinks closes every link of an address.
func (w *network) crashLinks(address string) {
	w.mu.Lock()
	var ended []*link
	for l := range w.links {
		if l.from == address || l.to == address {
			ended = append(ended, l)
		}
	}
	w.mu.Unlock()
	for _, l := range ended {
		l.Close()
	}
}

func (w *network) isCut(from, to string) (bool, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cut[[2]string{from, to}], w.changed
}

// dial makes a connection to one of the listeners at an address.
func (w *network) dial(ctx context.Context, from, to string, listener func(*memoryPort) (*pipes, error)) (net.Conn, error) {
	for {
		cut, changed := w.isCut(from, to)
		back, _ := w.isCut(to, from)
		if !cut && !back {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	w.mu.Lock()
	p, crashed := w.ports[to], w.crashed[from]
	w.mu.Unlock()
	if p == nil || crashed {
		return nil, fmt.Errorf("dial %s: %w", to, syscall.ECONNREFUSED)
	}
	l, err := listener(p)
	if err != nil {
		return nil, err
	}
	c, err := l.dial(ctx)
	if err != nil {
		return nil, err
	}
	return w.link(c, from, to)
}

// link registers a connection, unless one of its ends crashed during the dial.
func (w *network) link(c net.Conn, from, to string) (net.Conn, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.crashed[from] || w.crashed[to] || w.firewalled[[2]string{from, to}] {
		return nil, errors.Join(fmt.Errorf("dial %s: %w", to, syscall.ECONNRESET), c.Close())
	}
	l := &link{Conn: c, network: w, from: from, to: to, closed: make(chan struct{})}
	w.links[l] = struct{}{}
	return l, nil
}

// A link is the dialling end of a connection. It blocks each direction while that is cut.
type link struct {
	net.Conn
	network  *network
	from, to string
	once     sync.Once
	closed   chan struct{}
}

func (l *link) pass(from, to string) error {
	for {
		cut, changed := l.network.isCut(from, to)
		if !cut {
			return nil
		}
		select {
		case <-changed:
		case <-l.closed:
			return net.ErrClosed
		}
	}
}

func (l *link) Write(p []byte) (int, error) {
	if err := l.pass(l.from, l.to); err != nil {
		return 0, err
	}
	return l.Conn.Write(p)
}

func (l *link) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	if cut := l.pass(l.to, l.from); cut != nil {
		return 0, cut
	}
	return n, err
}

func (l *link) Close() error {
	l.once.Do(func() {
		close(l.closed)
		l.network.mu.Lock()
		delete(l.network.links, l)
		l.network.mu.Unlock()
	})
	return l.Conn.Close()
}

var _ Port = (*memoryPort)(nil)

// A memoryPort is one node's port in a network.
type memoryPort struct {
	network         *network
	nodeID, address string
	streams, calls  *pipes

	mu      sync.Mutex
	cluster string
}

func (p *memoryPort) Address() string { return p.address }

func (p *memoryPort) Streams() raft.StreamLayer { return memoryStreams{pipes: p.streams, port: p} }

func (p *memoryPort) Listener() net.Listener { return p.calls }

func (p *memoryPort) ServerOptions() []grpc.ServerOption { return nil }

func (p *memoryPort) SetCluster(clusterID string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cluster = clusterID
}

func (p *memoryPort) clusterID() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cluster
}

func (p *memoryPort) Close() error {
	p.network.mu.Lock()
	if p.network.ports[p.address] == p {
		delete(p.network.ports, p.address)
	}
	p.network.mu.Unlock()
	return errors.Join(p.streams.Close(), p.calls.Close())
}

func (p *memoryPort) Connect(nodeID, address string) (*grpc.ClientConn, error) {
	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		return p.network.dial(ctx, p.address, address, func(to *memoryPort) (*pipes, error) {
			if nodeID != "" && to.nodeID != nodeID {
				return nil, fmt.Errorf("%s is %s, not %s", address, to.nodeID, nodeID)
			}
			return to.calls, nil
		})
	}
	soon := grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 1.6, MaxDelay: 200 * time.Millisecond}, MinConnectTimeout: time.Second}
	return grpc.NewClient("passthrough:///"+address, grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithConnectParams(soon))
}

type memoryStreams struct {
	*pipes
	port *memoryPort
}

func (s memoryStreams) Addr() net.Addr { return memoryAddr(s.port.address) }

func (s memoryStreams) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	nodeID, to, _ := strings.Cut(string(address), "@")
	s.port.network.mu.Lock()
	s.port.network.streams[to]++
	s.port.network.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.port.network.dial(ctx, s.port.address, to, func(p *memoryPort) (*pipes, error) {
		if p.nodeID != nodeID || p.clusterID() == "" || p.clusterID() != s.port.clusterID() {
			return nil, fmt.Errorf("%s refuses: it is %s of cluster %q", to, p.nodeID, p.clusterID())
		}
		return p.streams, nil
	})
}

type memoryAddr string

func (memoryAddr) Network() string  { return "memory" }
func (a memoryAddr) String() string { return string(a) }
