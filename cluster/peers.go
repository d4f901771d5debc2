package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/internal/transport"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
)

// peers holds a node's peer port, its Raft transport and its connections to other nodes.
type peers struct {
	port      Port
	transport *transport.Transport
	addresses *addressBook
	server    *grpc.Server
	serving   sync.WaitGroup
	voters    voterTable

	// mu guards the fields below. connections is keyed by node id, or by address if the id is unknown.
	mu          sync.Mutex
	connections map[string]connection
	closed      bool
}

type connection struct {
	address string
	conn    *grpc.ClientConn
}

// openPeers opens the peer port, if one is configured.
func (n *Node) openPeers() error {
	if n.config.Peers == nil {
		return nil
	}
	port, err := n.config.Peers.Open(n.Identity().NodeID)
	if err != nil {
		return fmt.Errorf("peer port: %w", err)
	}
	p := &peers{port: port, connections: map[string]connection{}, voters: voterTable{voters: map[raft.ServerID]polledVoter{}}}
	p.addresses = &addressBook{self: raft.ServerID(n.Identity().NodeID), own: raft.ServerAddress(port.Address()),
		members: n.members, known: map[raft.ServerID]string{}}
	n.life.closers.add(p.close)
	if id := n.Identity().ClusterID; id != "" {
		port.SetCluster(id)
	}
	n.peers = p
	return nil
}

// openTransport creates Raft's transport: an in-memory one on a node without peers.
func (n *Node) openTransport(ctx context.Context) raft.Transport {
	if n.peers == nil {
		_, alone := raft.NewInmemTransport(raft.ServerAddress(n.Identity().NodeID))
		n.life.closers.add(alone.Close)
		return alone
	}
	t := transport.New(ctx, transport.Config{
		Streams:          n.peers.port.Streams(),
		Addresses:        n.peers.addresses,
		IsMember:         func(id raft.ServerID) bool { return isMember(n.members(), string(id)) },
		HasState:         n.hasState,
		CompactedThrough: n.raftFSM.compactedThrough,
		ElectionTimeout:  n.config.Timing.Election,
		HeartbeatTimeout: n.config.Timing.Heartbeat,
		OnHeartbeat:      n.reads.observeHeartbeat,
		SnapshotRate:     cmp.Or(n.config.Peers.SnapshotRate, DefaultSnapshotRate),
		CaughtUpLag:      minTrailingLogs,
		Logger:           n.config.Logger.Named("raft-net"),
	})
	n.peers.transport = t
	n.life.closers.add(t.Close)
	return t
}

// maxMessageBytes bounds a message to the peer service. The largest is a batch with one command of the maximum size.
const maxMessageBytes = MaxCommandBytes + 1<<20

// servePeers starts the gRPC server of the peer port.
func (n *Node) servePeers() {
	p := n.peers
	if p == nil {
		return
	}
	// A worker keeps its stack, whose growth takes a fifth of the CPU time of a ReadIndex call.
	const workers = 16
	options := []grpc.ServerOption{
		grpc.MaxRecvMsgSize(maxMessageBytes), grpc.ChainUnaryInterceptor(n.recoverPeerCall), grpc.NumStreamWorkers(workers),
	}
	p.server = grpc.NewServer(append(options, p.port.ServerOptions()...)...)
	graphgrpc.RegisterPeerServiceServer(p.server, &peerServer{node: n})
	if n.config.Peers.Register != nil {
		n.config.Peers.Register(n, p.server)
	}
	listener := p.port.Listener()
	p.serving.Go(func() {
		if err := p.server.Serve(listener); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			n.logger.Warn("peer service failed", "error", err)
		}
	})
}

// recoverPeerCall turns a panic in another member's call into the error of that call.
func (n *Node) recoverPeerCall(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	reply, err := panics.Call(func() (any, error) { return handler(ctx, request) })
	if errors.Is(err, panics.ErrPanic) {
		panics.Log(n.logger, err)
		return nil, grpcstatus.Error(codes.Internal, "internal error; see the log of node "+n.nodeID())
	}
	return reply, err
}

// startPeerLoops starts tracking the leader and, on a node with peers, the loops that involve other nodes.
func (n *Node) startPeerLoops(ctx context.Context) {
	n.life.background.Go(func() { n.trackLeader(ctx) })
	if n.peers == nil {
		return
	}
	n.writes.enableForwarding()
	n.leadership.enableJumpGuard()
	n.reads.enableBatching()
	n.life.background.Go(func() { n.writes.forwarder.watchLeader(ctx) })
	n.life.background.Go(func() { n.reads.triggerHeartbeats(ctx) })
	n.life.background.Go(func() { n.reads.leaderBatcher.run(ctx) })
	n.life.background.Go(func() { n.reads.followerBatcher.run(ctx) })
	n.life.background.Go(func() { n.reads.refreshReadIndex(ctx) })
	n.life.background.Go(func() { n.leadership.runLeaderLoops(ctx) })
	n.life.background.Go(func() { n.leadership.watchVoters(ctx) })
	n.life.background.Go(func() { n.supervise(ctx, "consistency-check", n.consistency.runConsistencyChecks) })
	n.life.background.Go(func() { n.duplicates.watchForDuplicate(ctx) })
	n.life.background.Go(func() { n.failover.watchLeaderProcess(ctx) })
	n.life.background.Go(func() { n.disk.run(ctx) })
}

// close ends all calls from and to other nodes.
func (p *peers) close() error {
	if p.server != nil {
		p.server.Stop()
	}
	p.mu.Lock()
	var errs []error
	for _, c := range p.connections {
		errs = append(errs, c.conn.Close())
	}
	p.connections, p.closed = nil, true
	p.mu.Unlock()
	errs = append(errs, p.port.Close())
	p.serving.Wait()
	return errors.Join(errs...)
}

// connect returns the shared connection to a node's peer service, and replaces it if the node's address has changed.
func (p *peers) connect(nodeID, address string) (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, errClosed
	}
	key := nodeID
	if key == "" {
		key = "@" + address
	}
	c, ok := p.connections[key]
	if ok && c.address == address {
		return c.conn, nil
	}
	conn, err := p.port.Connect(nodeID, address)
	if err != nil {
		return nil, fmt.Errorf("connect to %s at %s: %w", nodeID, address, err)
	}
	p.connections[key] = connection{address: address, conn: conn}
	if ok {
		err = c.conn.Close()
	}
	return conn, err
}

// isFull reports whether a voter's disk was full when it last answered a poll.
func (p *peers) isFull(id raft.ServerID) bool {
	reply := p.voters.get(id).reply
	return reply != nil && !reply.HasRoom
}

// isQuarantined reports whether a voter was quarantined, or its store suspended, when it last answered a poll.
func (p *peers) isQuarantined(id raft.ServerID) bool {
	return p.voters.get(id).reply.GetQuarantine() != ""
}

// maxConnections is the number of connections above which those to non-members are closed.
const maxConnections = 32

// connectToLeader returns the connection to the leader, at its last known address.
func (n *raftNode) connectToLeader(l Leader) (*grpc.ClientConn, error) {
	address, ok := n.peers.addresses.find(raft.ServerID(l.NodeID))
	if !ok {
		address = l.Address
	}
	return n.peers.connect(l.NodeID, address)
}

// closeNonMembers closes the connections to non-members if there are more than maxConnections in all.
func (p *peers) closeNonMembers(members raft.Configuration) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.connections) <= maxConnections {
		return nil
	}
	var errs []error
	for id, c := range p.connections {
		if !isMember(members, id) {
			errs = append(errs, c.conn.Close())
			delete(p.connections, id)
		}
	}
	return errors.Join(errs...)
}

func isMember(members raft.Configuration, nodeID string) bool {
	for _, s := range members.Servers {
		if string(s.ID) == nodeID {
			return true
		}
	}
	return false
}

// An addressBook resolves a node id to the address from Node.NoteAddress, or else to that in Raft's configuration.
type addressBook struct {
	self    raft.ServerID
	own     raft.ServerAddress
	members func() raft.Configuration

	// mu guards known.
	mu    sync.Mutex
	known map[raft.ServerID]string
}

// ServerAddr returns the address that Raft's streams dial. This node's own is returned as plain host:port, because Raft
// sends it to other nodes.
func (b *addressBook) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	if id == b.self {
		return b.own, nil
	}
	address, ok := b.find(id)
	if !ok {
		return "", fmt.Errorf("no known address for %s", id)
	}
	return PeerAddress(string(id), address), nil
}

// seen returns the address that Node.NoteAddress recorded.
func (b *addressBook) seen(id raft.ServerID) (address string, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	address, ok = b.known[id]
	return address, ok
}

func (b *addressBook) find(id raft.ServerID) (address string, ok bool) {
	address, ok = b.seen(id)
	if ok {
		return address, true
	}
	for _, s := range b.members().Servers {
		if s.ID == id {
			return string(s.Address), true
		}
	}
	return "", false
}

func (b *addressBook) note(id raft.ServerID, address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if address == "" {
		delete(b.known, id)
		return
	}
	b.known[id] = address
}

// NoteAddress records the address at which a node was discovered. It overrides the address in the configuration, so
// that nodes find each other even if all restart on new addresses. An empty address deletes the record.
func (n *Node) NoteAddress(nodeID, address string) {
	if n.peers != nil {
		n.peers.addresses.note(raft.ServerID(nodeID), address)
	}
}

// Connect returns a connection to another node's peer service. This node owns and closes it. An address recorded by
// NoteAddress overrides the argument; otherwise two callers with different addresses would close each other's
// connection.
func (n *Node) Connect(nodeID, address string) (*grpc.ClientConn, error) {
	return n.connect(nodeID, address)
}

// connect implements [Node.Connect].
func (n *raftNode) connect(nodeID, address string) (*grpc.ClientConn, error) {
	if n.peers == nil {
		return nil, errNoPeers
	}
	if seen, ok := n.peers.addresses.seen(raft.ServerID(nodeID)); ok {
		address = seen
	}
	return n.peers.connect(nodeID, address)
}
