//go:build !wasip1

package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
)

// DefaultPort is used for seeds that do not specify a port.
const DefaultPort = 50053

// Settings that differ from memberlist's LAN defaults.
const (
	label            = "memory-graph"
	suspicion        = 6
	pushPullInterval = 15 * time.Second
	streamTimeout    = 5 * time.Second
	// reclaimAfter is how long a node must have been dead before its id is accepted from another address. Declaring it
	// dead already takes at least six seconds without a reply, and that is the wait that protects the id. With 30 s
	// here, a node that had moved was seen again after 42 to 53 s; with this value, after 8 s.
	reclaimAfter = time.Millisecond
	// settle is the delay before a join round. It coalesces wake-ups and lets reclaimAfter elapse.
	settle = 100 * time.Millisecond
)

const (
	// RejoinInterval is how often seeds and dead nodes are retried. A node without peers retries every AloneInterval.
	RejoinInterval = 15 * time.Second
	AloneInterval  = time.Second
	// MaxSeeds limits the number of seeds, and MaxJoins the number of pending joins.
	MaxSeeds = 256
	MaxJoins = 256

	publishTimeout = time.Second
	leaveTimeout   = 5 * time.Second
	lookUpTimeout  = 5 * time.Second
	// Limits on the state kept for nodes that have departed or moved.
	maxDeparted    = 256
	maxClaims      = 256
	departedMemory = 24 * time.Hour
)

// Config configures a [Gossip].
type Config struct {
	// NodeID identifies this node. It belongs to the data directory, not to the host.
	NodeID string
	// Metadata is what the node advertises initially.
	Metadata Metadata
	// Secrets are the cluster secrets. The first is used to encrypt, and all are accepted for decryption.
	Secrets []secret.Secret
	// Packets and Streams must listen on the same port; see [Listen]. Gossip closes them.
	Packets net.PacketConn
	Streams net.Listener
	// Advertise is the host:port that other nodes use, resolved once. It defaults to the listener's address or, for a
	// wildcard listener, to an address of this machine.
	Advertise string
	// Seeds are the addresses of other nodes, as host:port or host. A name may have several addresses and is resolved
	// on every attempt.
	Seeds []string
	// Dial connects to an IP address and port; the default uses TCP. LookUp resolves host names; the default uses the
	// system resolver.
	Dial   func(ctx context.Context, address string) (net.Conn, error)
	LookUp func(ctx context.Context, host string) ([]netip.Addr, error)
	// Logger may be nil, which disables logging.
	Logger hclog.Logger
}

func (c *Config) setDefaults() error {
	switch {
	case c.NodeID == "" || len(c.NodeID) > 255:
		return fmt.Errorf("node id %q: want 1 to 255 bytes", c.NodeID)
	case c.Packets == nil || c.Streams == nil:
		return errors.New("the listeners are missing")
	case len(c.Seeds) > MaxSeeds:
		return fmt.Errorf("there are %d seeds, at most %d", len(c.Seeds), MaxSeeds)
	}
	if c.Dial == nil {
		c.Dial = dialTCP
	}
	if c.LookUp == nil {
		c.LookUp = lookUp
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	c.Logger = c.Logger.Named("gossip")
	return nil
}

// Gossip is a node's membership in the gossip pool, from Open until Close. It is safe for concurrent use.
type Gossip struct {
	config    Config
	self      netip.AddrPort
	keys      ring
	list      *memberlist.Memberlist
	transport *transport

	mu sync.Mutex
	// saying is this node's current announcement, and said is its encoding.
	saying announcement
	said   []byte
	// members holds the live nodes of any cluster. departed holds the nodes that have left or died.
	members  map[string]Member
	departed map[string]Member
	// claims holds the conflicting address of each node that was still considered alive at another one.
	claims map[string]netip.AddrPort
	// elsewhere is the peer address of another process that uses this node's id, or empty.
	elsewhere string
	// unjoined is the error of the latest join round; see Unjoined.
	unjoined error
	changed  chan struct{}
	// joins are addresses to be tried once.
	joins []netip.AddrPort

	// news wakes publishNews, and wish wakes keepJoining.
	news, wish chan struct{}
	// publishing is a semaphore that serializes the slow memberlist calls: UpdateNode, Leave and Shutdown.
	publishing chan struct{}
	left       bool
	// rotating is held while the keys change.
	rotating sync.Mutex

	life  context.Context
	die   context.CancelFunc
	busy  sync.WaitGroup
	close sync.Once
	err   error
}

// Open starts listening and joins the seeds in the background. On error it closes the listeners.
func Open(ctx context.Context, config Config) (*Gossip, error) {
	g, err := open(ctx, config)
	if err != nil {
		if config.Packets != nil {
			err = errors.Join(err, config.Packets.Close())
		}
		if config.Streams != nil {
			err = errors.Join(err, config.Streams.Close())
		}
		return nil, fmt.Errorf("open gossip: %w", err)
	}
	return g, nil
}

func open(ctx context.Context, config Config) (*Gossip, error) {
	if err := config.setDefaults(); err != nil {
		return nil, err
	}
	keys, err := keysOf(config.Secrets)
	if err != nil {
		return nil, err
	}
	g := &Gossip{
		config: config, saying: announcement{Metadata: config.Metadata},
		members: map[string]Member{}, departed: map[string]Member{}, claims: map[string]netip.AddrPort{}, changed: make(chan struct{}),
		news: make(chan struct{}, 1), wish: make(chan struct{}, 1), publishing: make(chan struct{}, 1),
	}
	if len(config.Seeds) > 0 {
		g.unjoined = errUntried
	}
	if g.said, err = g.saying.encode(); err != nil {
		return nil, err
	}
	if g.keys, err = newRing(keys); err != nil {
		return nil, err
	}
	if g.self, err = advertised(ctx, &g.config); err != nil {
		return nil, err
	}
	g.life, g.die = context.WithCancel(context.Background())
	g.transport = newTransport(&g.config, g.self)
	if g.list, err = memberlist.Create(g.listConfig()); err != nil {
		g.die()
		return nil, errors.Join(err, g.transport.Shutdown())
	}
	g.busy.Go(g.publishNews)
	g.busy.Go(g.keepJoining)
	return g, nil
}

// listConfig returns the memberlist configuration.
func (g *Gossip) listConfig() *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.Name = g.config.NodeID
	c.Label = label
	c.Transport = g.transport
	c.BindAddr, c.BindPort = g.self.Addr().String(), int(g.self.Port())
	c.AdvertiseAddr, c.AdvertisePort = c.BindAddr, c.BindPort
	c.Keyring = g.keys.Keyring
	c.GossipVerifyIncoming, c.GossipVerifyOutgoing = true, true
	c.EnableCompression = false
	c.SuspicionMult = suspicion
	c.DeadNodeReclaimTime = reclaimAfter
	c.PushPullInterval = pushPullInterval
	c.TCPTimeout = streamTimeout
	d := (*delegate)(g)
	c.Delegate = d
	c.Events = d
	c.Alive = d
	c.Merge = d
	c.Conflict = d
	c.Logger = newLogger(g.config.Logger)
	return c
}

// Members returns the live nodes, including this one, sorted by id. Once this node has a cluster id, nodes of other
// clusters are omitted.
func (g *Gossip) Members() []Member {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.listLocked(g.members)
}

// Elsewhere returns the peer address of another process that has advertised this node's id, or "". Either the data
// directory was copied, or this node has moved and the announcement is stale.
func (g *Gossip) Elsewhere() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.elsewhere
}

// Departed returns the nodes that left or died within the last day, sorted by id.
func (g *Gossip) Departed() []Member {
	g.mu.Lock()
	defer g.mu.Unlock()
	(*delegate)(g).forgetLocked() // entries otherwise expire only when a node departs
	return g.listLocked(g.departed)
}

func (g *Gossip) listLocked(from map[string]Member) []Member {
	all := make([]Member, 0, len(from))
	for _, m := range from {
		if g.oursLocked(m.Metadata) {
			all = append(all, m)
		}
	}
	slices.SortFunc(all, func(a, b Member) int { return cmp.Compare(a.NodeID, b.NodeID) })
	return all
}

// oursLocked reports whether a node is in this node's cluster, or could be because one of them has no cluster yet.
func (g *Gossip) oursLocked(m Metadata) bool {
	return m.ClusterID == "" || g.saying.ClusterID == "" || m.ClusterID == g.saying.ClusterID
}

// Changed returns a channel that is closed when Members, Departed or Unjoined may have changed.
func (g *Gossip) Changed() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.changed
}

func (g *Gossip) tellLocked() {
	close(g.changed)
	g.changed = make(chan struct{})
}

// Address returns this node's advertised gossip address.
func (g *Gossip) Address() string { return g.self.String() }

// Update replaces this node's metadata and broadcasts it asynchronously. Changing a cluster id that is already set is
// an error.
func (g *Gossip) Update(m Metadata) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if was := g.saying.ClusterID; was != "" && was != m.ClusterID {
		return fmt.Errorf("gossip: this node belongs to cluster %s and cannot join %q", was, m.ClusterID)
	}
	next := announcement{Metadata: m, leaving: g.saying.leaving}
	said, err := next.encode()
	if err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	g.saying, g.said = next, said
	g.tellLocked()
	wake(g.news)
	return nil
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Join schedules one immediate attempt to join the node at an IP address and port. Retrying is up to the caller, so
// that stale addresses do not accumulate.
func (g *Gossip) Join(address string) error {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return fmt.Errorf("gossip: join %q: %w", address, err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.joins) == MaxJoins {
		return fmt.Errorf("gossip: join %s: %d joins are already pending", at, MaxJoins)
	}
	g.joins = append(g.joins, at)
	wake(g.wish)
	return nil
}

// SetSecrets replaces the secrets. The first is used to encrypt, and all are accepted for decryption. To rotate,
// complete each step on every node before the next: append the new secret, move it to the front, remove the old one.
func (g *Gossip) SetSecrets(secrets []secret.Secret) error {
	keys, err := keysOf(secrets)
	if err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	g.rotating.Lock()
	defer g.rotating.Unlock()
	return g.keys.set(keys)
}

// publishNews passes metadata updates to memberlist, which may block while it broadcasts them.
func (g *Gossip) publishNews() {
	for {
		select {
		case <-g.news:
		case <-g.life.Done():
			return
		}
		g.publishing <- struct{}{}
		if !g.left {
			if err := g.list.UpdateNode(publishTimeout); err != nil {
				g.config.Logger.Debug("could not broadcast this node's metadata; other nodes will receive it later", "error", err)
			}
		}
		<-g.publishing
	}
}

// Leave announces that this node is leaving, permanently or temporarily, so that the others need not detect a failure.
// It takes at most five seconds. Call Close afterwards.
func (g *Gossip) Leave() error {
	g.mu.Lock()
	next := g.saying
	next.leaving = true
	if said, err := next.encode(); err == nil {
		g.saying, g.said = next, said
	}
	g.mu.Unlock()
	g.publishing <- struct{}{}
	defer func() { <-g.publishing }()
	if g.left || g.life.Err() != nil {
		return nil
	}
	g.left = true
	if err := g.list.UpdateNode(publishTimeout); err != nil {
		g.config.Logger.Debug("could not notify every node that this one is leaving", "error", err)
	}
	heard := make(chan error, 1)
	go func() { heard <- g.list.Leave(leaveTimeout - publishTimeout) }()
	for {
		matters, changed := g.lastWord()
		if !matters {
			return nil
		}
		select {
		case err := <-heard:
			if err != nil {
				return fmt.Errorf("leave gossip: %w", err)
			}
			return nil
		case <-changed:
		}
	}
}

// lastWord reports whether Leave should keep waiting for memberlist's leave broadcast. The result holds until changed
// is closed. Leave waits until memberlist has marked this node as gone, and then only while some other node is staying:
// if all nodes leave at once, none would receive or need the broadcast.
func (g *Gossip) lastWord() (matters bool, changed <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, m := range g.members {
		matters = matters || m.NodeID == g.config.NodeID || !m.Leaving
	}
	return matters, g.changed
}

// Close stops gossip without notifying other nodes. memberlist's in-flight probes may take a few more seconds to end.
func (g *Gossip) Close() error {
	g.close.Do(func() {
		g.die()
		g.publishing <- struct{}{}
		g.err = g.list.Shutdown()
		<-g.publishing
		g.busy.Wait()
	})
	return g.err
}
