package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/gossip"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
)

const (
	// MinFeatureLevel is the lowest feature level of the replicated state that this program supports
	// (docs/internals/decisions.md, D1).
	MinFeatureLevel = 1
	// firstFeatureLevel is the level of a new cluster. A node of a release below it cannot join.
	firstFeatureLevel = 9
)

// Gossip is the node discovery that Members uses. gossip.Gossip implements it.
type Gossip interface {
	// Members returns the live nodes, including this one. Departed returns those that have left or died.
	Members() []gossip.Member
	Departed() []gossip.Member
	// Elsewhere returns the peer address of another process that claims this node's id, or "".
	Elsewhere() string
	// Unjoined returns why a node that should be joined could not be reached, or nil. The error has a method
	// Untried before the first attempt, and a method OtherCluster if the node belongs to another cluster.
	Unjoined() error
	// Address returns this node's gossip address. Join makes one attempt to join another node's.
	Address() string
	Join(address string) error
	// Changed returns a channel that is closed when any of the above may have changed.
	Changed() <-chan struct{}
	// Update replaces the metadata that this node publishes.
	Update(gossip.Metadata) error
}

// MembersConfig configures how a node bootstraps or joins a cluster.
type MembersConfig struct {
	Settings membership.Settings
	// Expect is how many nodes bootstrap a new cluster together, or 0 if this node does not take part in that.
	Expect int
	// Joins makes the node join an existing or future cluster. A node with an empty data directory that neither joins
	// nor expects others bootstraps a single-node cluster at once, which others may join.
	Joins bool
	// ReadReplica means that the node never votes. It must match the field of [PeersConfig].
	ReadReplica bool
	// APIAddress is the host:port at which clients reach the node. It may be empty.
	APIAddress string
	// Events holds callbacks for configuration changes.
	Events membership.Events
	// minLevel and maxLevel override the supported feature levels, in tests.
	minLevel, maxLevel uint32
}

// Members runs cluster membership on one node. Create it before the node, and call Register from PeersConfig.Register.
// Call Start once gossip is open. Close it before gossip and the node.
type Members struct {
	config MembersConfig
	// running is nil before Start.
	running atomic.Pointer[memberRunner]
}

// memberRunner is the state of a started Members.
type memberRunner struct {
	config       MembersConfig
	node         *Node
	gossip       Gossip
	bootstrapper *membership.Bootstrapper
	keeper       *membership.Keeper
	// removed lists the nodes that must not be added again.
	removed *removals
	size    *intendedSize

	stop  context.CancelFunc
	loops sync.WaitGroup
	// publishing serializes publish, so that the latest metadata is published last.
	publishing sync.Mutex

	// published is the metadata last published. publishing guards it.
	published gossip.Metadata
	// warnedEmpty is set once checkMembership has warned that the cluster sends no entries. emptySince is when it first
	// saw that; only syncWithGossip's goroutine uses it.
	warnedEmpty atomic.Bool
	emptySince  time.Time

	// mu guards the fields below.
	mu sync.Mutex
	// assignedRole is the role that an operator assigned, or empty.
	assignedRole membership.Role
	// joins is set once the node has found an existing cluster and no longer expects to bootstrap.
	joins bool
	// addresses holds the peer addresses that were passed to Node.NoteAddress, by node id.
	addresses map[string]string
}

// NewMembers validates the configuration and returns a Members that is not started.
func NewMembers(config MembersConfig) (*Members, error) {
	if err := config.Settings.Validate(); err != nil {
		return nil, err
	}
	if config.minLevel == 0 {
		config.minLevel, config.maxLevel = MinFeatureLevel, fsm.FeatureLevel
	}
	return &Members{config: config}, nil
}

// Register adds the membership service to the peer port.
func (m *Members) Register(_ *Node, to grpc.ServiceRegistrar) {
	graphgrpc.RegisterMembershipServiceServer(to, &memberServer{members: m})
}

// errNotStarted answers calls that arrive before Start.
var errNotStarted = errors.New("membership service has not started yet: retry")

// Metadata returns the node's initial gossip metadata, with which gossip is opened.
func (m *Members) Metadata(n *Node) (gossip.Metadata, error) {
	w, err := m.prepare(n, nil)
	if err != nil {
		return gossip.Metadata{}, err
	}
	return w.metadata(), nil
}

func (m *Members) prepare(n *Node, g Gossip) (*memberRunner, error) {
	if n.peers == nil {
		return nil, errNoPeers
	}
	w := &memberRunner{config: m.config, node: n, gossip: g, addresses: map[string]string{}}
	if !n.config.InMemory {
		role, err := identity.Folder(n.config.Folder).Role()
		if err != nil {
			return nil, err
		}
		w.assignedRole = membership.Role(role)
	}
	var err error
	w.removed, err = openRemovals(n)
	return w, err
}

// Start starts the membership loops. A node with an empty data directory that neither joins nor expects others is a
// single-node cluster when Start returns.
func (m *Members) Start(n *Node, g Gossip) error {
	w, err := m.prepare(n, g)
	if err != nil {
		return fmt.Errorf("members: %w", err)
	}
	self := membership.NodeID(n.Identity().NodeID)
	logger := n.config.Logger.Named("members")
	w.size = openIntendedSize(n)
	w.bootstrapper = membership.NewBootstrapper(membership.BootstrapperConfig{
		Self: self, Settings: m.config.Settings, Expect: m.config.Expect, Node: memberNode{w}, Gossip: memberGossip{w},
		Peers:  memberPeers{w},
		Logger: logger, Clock: time.Now, Joins: w.stopExpecting,
	})
	w.keeper = membership.NewKeeper(membership.KeeperConfig{
		Self: self, Settings: m.config.Settings, Raft: memberRaft{w}, Gossip: memberGossip{w}, Peers: memberPeers{w},
		Removals: w.removed, Size: w.size, Logger: logger, Clock: time.Now, Events: m.config.Events,
		ServingLevel: fsm.ServingLevel,
	})
	if n.Identity().Waits() && m.config.Expect == 0 && !m.config.Joins {
		alone := Server{NodeID: string(self), Address: n.peers.port.Address(), Voter: true}
		if err := n.Found([]Server{alone}); err != nil {
			return fmt.Errorf("members: %w", err)
		}
	}
	w.beginJoinCheck()
	ctx, stop := context.WithCancel(context.Background())
	w.stop = stop
	m.running.Store(w)
	w.loops.Go(func() { n.supervise(ctx, "gossip", w.syncWithGossip) })
	w.loops.Go(func() { n.supervise(ctx, "gossip", w.runGossipRejoin) })
	w.loops.Go(func() {
		n.supervise(ctx, "membership", func(ctx context.Context) {
			if w.bootstrapper.Run(ctx) == nil {
				w.publish()
				_ = w.keeper.Run(ctx) // it returns only the error of ctx
			}
		})
	})
	return nil
}

// Close stops the membership loops, if they were started.
func (m *Members) Close() {
	if w := m.running.Load(); w != nil {
		w.stop()
		w.loops.Wait()
	}
}

// Keeper returns the membership reconciler, which also carries out operator commands. It is nil before Start.
func (m *Members) Keeper() *membership.Keeper {
	if w := m.running.Load(); w != nil {
		return w.keeper
	}
	return nil
}

// Outside returns why this node is not a cluster member. It is empty for a member, and before Start.
func (m *Members) Outside() string {
	w := m.running.Load()
	switch {
	case w == nil:
		return ""
	case w.node.Identity().Waits():
		why := "this node belongs to no cluster yet: " + w.bootstrapper.Waits()
		if err := w.gossip.Unjoined(); err != nil {
			why += "; gossip: " + err.Error()
		}
		return why
	case w.isRemoved():
		return removedMessage
	}
	return ""
}

var errNotVoterYet = errors.New("this node is not a voter yet: it is promoted once it has been healthy for a while")

// AwaitsVote returns an error if this node is meant to be a voter and has not been promoted yet. Such a node serves, so
// [Node.Ready] is nil, but it does not count towards the quorum: a rolling restart must wait for it.
func (m *Members) AwaitsVote() error {
	w := m.running.Load()
	if w == nil || w.role() != membership.RoleVoter {
		return nil
	}
	members, err := w.node.Configuration()
	if self, _ := members.Find(w.node.Identity().NodeID); err == nil && !self.Voter {
		return errNotVoterYet
	}
	return err
}

// Servers returns the live nodes according to gossip, or nil before Start.
func (m *Members) Servers() []membership.Server {
	if w := m.running.Load(); w != nil {
		return memberGossip{w}.Servers()
	}
	return nil
}

// syncWithGossip passes peer addresses from gossip to the node, and publishes the node's metadata.
func (w *memberRunner) syncWithGossip(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		changed := w.gossip.Changed()
		w.updateAddresses()
		w.publish()
		w.checkMembership()
		w.updateJoinCheck()
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-tick.C:
		}
	}
}

// updateAddresses passes the addresses of live nodes to the node. A dead node's address is kept while it is a member,
// because it may return.
func (w *memberRunner) updateAddresses() {
	if at := w.gossip.Elsewhere(); at != "" {
		w.node.NoteAddress(w.node.Identity().NodeID, at) // the duplicateDetector probes it
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	live := map[string]bool{}
	for _, m := range w.gossip.Members() {
		live[m.NodeID] = true
		if m.PeerAddr == "" || m.NodeID == w.node.Identity().NodeID || w.addresses[m.NodeID] == m.PeerAddr {
			continue
		}
		w.addresses[m.NodeID] = m.PeerAddr
		w.node.NoteAddress(m.NodeID, m.PeerAddr)
	}
	members := w.node.members()
	for id := range w.addresses {
		if !live[id] && !isMember(members, id) {
			delete(w.addresses, id)
			w.node.NoteAddress(id, "")
		}
	}
}

// firstEntryTimeout is how long a node that has joined waits for its first entry before it logs a warning.
const firstEntryTimeout = time.Minute

// updateRemoved stops or resumes serving according to whether this node was removed.
func (w *memberRunner) updateRemoved(clusterID string) {
	if w.isRemoved() {
		if w.node.health.setRemoved(errors.New(removedMessage)) {
			w.node.logger.Warn(removedMessage, "cluster", clusterID)
		}
	} else if w.node.health.setRemoved(nil) {
		w.node.logger.Warn("this node is still a member and has resumed serving", "cluster", clusterID)
	}
}

const removedMessage = "this node was removed from its cluster: stop it; with an empty data directory it can join as a new node"

// removalGrace is how long a node with the removed role waits for the entry that removes it. That entry may never
// arrive: the leader stops replicating as soon as it is committed.
const removalGrace = 5 * time.Second

func (w *memberRunner) isRemoved() bool {
	if w.role() != membership.RoleRemoved {
		return false
	}
	silent := w.node.sinceContact()
	return !isMember(w.node.members(), w.node.Identity().NodeID) || silent < 0 || silent > removalGrace
}

// checkMembership logs, once, the conditions that need an operator: this node was removed, or its cluster never
// started.
func (w *memberRunner) checkMembership() {
	meta := w.node.Identity()
	switch {
	case meta.Waits():
	case len(w.node.members().Servers) > 0 || w.node.machine.Applied() > 0:
		w.updateRemoved(meta.ClusterID)
	case w.warnedEmpty.Load():
	case w.emptySince.IsZero():
		w.emptySince = time.Now()
	case time.Since(w.emptySince) > firstEntryTimeout:
		w.warnedEmpty.Store(true)
		w.node.logger.Warn("this node joined a cluster but has received no log entry: if the node that bootstrapped it is permanently gone, remove the data directory, which holds no data",
			"cluster", meta.ClusterID)
	}
}

// publish updates this node's gossip metadata if it has changed.
func (w *memberRunner) publish() {
	w.publishing.Lock()
	defer w.publishing.Unlock()
	now := w.metadata()
	if now == w.published {
		return
	}
	if err := w.gossip.Update(now); err != nil {
		w.node.logger.Warn("publishing gossip metadata failed", "error", err)
		return
	}
	w.published = now
}

func (w *memberRunner) metadata() gossip.Metadata {
	r := w.report()
	roles := map[membership.Role]gossip.Role{membership.RoleVoter: gossip.Voter, membership.RoleReader: gossip.Reader,
		membership.RoleRemoved: gossip.Removed}
	return gossip.Metadata{
		ClusterID: r.Cluster.ID, PeerAddr: r.Address, APIAddr: r.API, Role: roles[r.Role], Version: r.Version,
		MinFeature: r.MinLevel, MaxFeature: r.MaxLevel, Expect: r.Expect, Founded: r.Configured,
	}
}

// report returns this node's membership status.
func (w *memberRunner) report() membership.Report {
	n := w.node
	s := n.peerStatus()
	r := membership.Report{
		ID: membership.NodeID(s.NodeId), Cluster: membership.Cluster{ID: s.ClusterId, Lineage: s.Lineage},
		Address: n.peers.port.Address(), API: w.config.APIAddress, Role: w.role(), Version: s.Version,
		Configured: s.Servers > 0 || s.Applied > 0, MinLevel: w.config.minLevel, MaxLevel: w.config.maxLevel,
		State: s.State, Leader: membership.NodeID(s.LeaderId), Term: s.Term, LastIndex: s.LastLogIndex,
		Committed: s.Committed, Applied: s.Applied,
		Revision: s.Revision, LastContact: time.Duration(s.LastContact),
	}
	w.mu.Lock()
	if !w.joins && r.Cluster.ID == "" {
		r.Expect = w.config.Expect
	}
	w.mu.Unlock()
	switch err := cmp.Or(n.life.failed(), n.health.quarantined()); {
	case err != nil:
		r.Problem = err.Error()
	case !s.HasRoom:
		r.Problem = "its disk is too full for writes"
	}
	return r
}

// role returns the node's role. An operator's assignment overrides the startup configuration, except that a read
// replica never becomes a voter.
func (w *memberRunner) role() membership.Role {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.assignedRole == membership.RoleRemoved:
		return w.assignedRole
	case w.config.ReadReplica:
		return membership.RoleReader
	case w.assignedRole != "":
		return w.assignedRole
	}
	return membership.RoleVoter
}

// setRole assigns and persists a role.
func (w *memberRunner) setRole(r membership.Role) error {
	if !r.Known() {
		return fmt.Errorf("role %q is not known to this release", string(r))
	}
	if r == membership.RoleVoter && w.config.ReadReplica {
		return errors.New("it was started as a read replica: restart it without --read-replica")
	}
	w.mu.Lock()
	if !w.node.config.InMemory {
		if err := identity.Folder(w.node.config.Folder).SetRole(string(r)); err != nil {
			w.mu.Unlock()
			return err
		}
	}
	w.assignedRole = r
	w.mu.Unlock()
	w.publish()
	return nil
}

// stopExpecting is called when the node has found an existing cluster.
func (w *memberRunner) stopExpecting() {
	w.mu.Lock()
	w.joins = true
	w.mu.Unlock()
	w.publish()
}
