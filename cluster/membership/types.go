package membership

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
)

// A NodeID identifies a node by its data directory: a new disk makes a new node.
type NodeID string

// Role is a node's intended role in the cluster.
type Role string

// The roles.
const (
	// RoleVoter marks a node that becomes a voter once it has caught up.
	RoleVoter Role = "voter"
	// RoleReader marks a read replica, which never votes.
	RoleReader Role = "reader"
	// RoleRemoved marks a node that an operator removed. It is not readmitted.
	RoleRemoved Role = "removed"
)

// Known reports whether r is one of the roles.
func (r Role) Known() bool { return r == RoleVoter || r == RoleReader || r == RoleRemoved }

// A Cluster identifies the cluster that a node belongs to.
type Cluster struct {
	// ID is a UUID, empty for none.
	ID string
	// Lineage is the cluster epoch at the time of joining (docs/internals/decisions.md, D5).
	Lineage uint32
}

// A Server is a live node, as advertised in gossip.
type Server struct {
	ID NodeID
	// ClusterID is empty while the node has none.
	ClusterID string
	// Address is where peers reach it, host:port.
	Address string
	// API is where clients reach it, host:port; it may be empty.
	API  string
	Role Role
	// Version is the node's release.
	Version string
	// MinLevel and MaxLevel are the range of feature levels that the node supports.
	MinLevel, MaxLevel uint32
	// Expect is the number of nodes required to bootstrap a cluster, or 0 if the node will not bootstrap one.
	Expect int
	// Founded is true if the node has a Raft configuration or data.
	Founded bool
}

// A Member is a server of the configuration.
type Member struct {
	ID      NodeID
	Address string
	Voter   bool
}

// A Configuration is the cluster's membership, as recorded in the Raft log.
type Configuration struct {
	// Index is the log index of the configuration, or 0 until it is committed.
	Index   uint64
	Members []Member
}

// Find returns a member by its id.
func (c Configuration) Find(id NodeID) (Member, bool) {
	i := slices.IndexFunc(c.Members, func(m Member) bool { return m.ID == id })
	if i < 0 {
		return Member{}, false
	}
	return c.Members[i], true
}

// Voters returns the number of voters.
func (c Configuration) Voters() int {
	n := 0
	for _, m := range c.Members {
		if m.Voter {
			n++
		}
	}
	return n
}

// quorum returns the size of a majority of n voters.
func quorum(n int) int { return n/2 + 1 }

// A Report is the status that a node returns when polled.
type Report struct {
	ID      NodeID
	Cluster Cluster
	Address string
	API     string
	Role    Role
	Version string
	// Configured is true if the node has a Raft configuration or data.
	Configured         bool
	Expect             int
	MinLevel, MaxLevel uint32
	// State is Leader, Follower, Candidate or Shutdown.
	State string
	// Leader is the leader known to the node, or empty.
	Leader NodeID
	Term   uint64
	// LastIndex, Committed and Applied are the node's last log index, commit index and applied index.
	LastIndex, Committed, Applied uint64
	// Revision is the revision of the node's applied state.
	Revision uint64
	// LastContact is the time since the last leader contact: 0 on the leader, and negative if there was none.
	LastContact time.Duration
	// Problem is why the node considers itself unhealthy, or empty.
	Problem string
}

// A Change is one change of the configuration.
type Change struct {
	Kind ChangeKind
	ID   NodeID
	// Address is the server's address for Add, Move and Promote.
	Address string
	// Voter is true if the server of a Move is a voter.
	Voter bool
	// After is the index of the configuration that the change was planned against. The change is rejected if the
	// configuration has changed since. The keeper sets this field.
	After uint64
}

// ChangeKind is what a change does.
type ChangeKind int

// The kinds of changes.
const (
	// Add adds a non-voter.
	Add ChangeKind = iota + 1
	// Move gives a server another address.
	Move
	// Promote turns a non-voter into a voter.
	Promote
	// Demote turns a voter into a non-voter.
	Demote
	// Remove removes a server from the configuration.
	Remove
)

func (k ChangeKind) String() string {
	return [...]string{"none", "add", "move", "promote", "demote", "remove"}[k]
}

// Gossip is this node's view of which nodes are alive.
type Gossip interface {
	// Servers are the live nodes, this one included.
	Servers() []Server
	// Left returns the nodes that left gracefully and have not returned. Old entries may be dropped.
	Left() []NodeID
	// Unjoined returns why a seed or a dead member could not be reached, or nil. An error with a Refused method means
	// that nothing listens at the address. A Silent method lists all such addresses, and an Untried method means that
	// none has been tried yet.
	Unjoined() error
	// Changed returns a channel that is closed when any of the results above may have changed.
	Changed() <-chan struct{}
}

// Peers sends requests to other nodes. Every call returns when its context is done.
type Peers interface {
	// Ask fetches a node's report.
	Ask(ctx context.Context, to Server) (Report, error)
	// Welcome assigns a node to a cluster.
	Welcome(ctx context.Context, to Server, w Welcome) error
	// Tell sets a node's role durably. The node rejects a role that conflicts with its configuration.
	Tell(ctx context.Context, to Server, r Role) error
	// Pledge asks a node to promise not to bootstrap with any other coordinator.
	Pledge(ctx context.Context, to Server, p Pledge) error
}

// A Welcome assigns a node to a cluster.
type Welcome struct {
	// From is the sender.
	From    NodeID
	Cluster Cluster
}

// A Pledge requests a promise to bootstrap only with From.
type Pledge struct {
	From   NodeID
	Expect int
}

// sorted returns servers in the order of their ids.
func sorted(servers []Server) []Server {
	servers = slices.Clone(servers)
	slices.SortFunc(servers, func(a, b Server) int { return cmp.Compare(a.ID, b.ID) })
	return servers
}

// byID finds a live server.
func byID(servers []Server, id NodeID) (Server, bool) {
	i := slices.IndexFunc(servers, func(s Server) bool { return s.ID == id })
	if i < 0 {
		return Server{}, false
	}
	return servers[i], true
}

func idList(ids []NodeID) string {
	texts := make([]string, len(ids))
	for i, id := range ids {
		texts[i] = string(id)
	}
	return strings.Join(texts, ", ")
}
