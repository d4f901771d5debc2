package cluster

import (
	"errors"
	"net"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
)

// DefaultSnapshotRate is the default limit on outgoing snapshots, in bytes per second.
const DefaultSnapshotRate = 64 << 20

// A Port is the single port over which the nodes of a cluster communicate (package peer). It authenticates every
// connection. Its methods may be called from any goroutine.
type Port interface {
	// Address returns the host:port at which other nodes reach this port. It goes into Raft's configuration.
	Address() string
	// Streams returns the stream layer for Raft. Its Dial takes a [PeerAddress]. It neither accepts nor dials before
	// SetCluster. Closing it stops accepting streams and leaves the port open.
	Streams() raft.StreamLayer
	// Listener accepts connections for the peer service.
	Listener() net.Listener
	// ServerOptions returns the options of the gRPC server on Listener: credentials, and interceptors that restrict
	// nodes without a cluster to the open calls and refuse calls meant for another cluster or node.
	ServerOptions() []grpc.ServerOption
	// Connect returns a lazily dialled connection to a node's peer service. An empty node id accepts any node at the
	// address, and allows only the open calls. The caller closes the connection.
	Connect(nodeID, address string) (*grpc.ClientConn, error)
	// SetCluster sets this node's cluster id, once.
	SetCluster(clusterID string)
	// Close closes the port and all of its connections.
	Close() error
}

// PeersConfig configures a node that has a peer port.
type PeersConfig struct {
	// Open opens the port of the node with this id. The node closes it.
	Open func(nodeID string) (Port, error)
	// Register, if not nil, adds services to the peer port's server before it starts. The node is not running yet.
	Register func(*Node, grpc.ServiceRegistrar)
	// ReadReplica means that this node never votes. The node only advertises it; the leader acts on it.
	ReadReplica bool
	// SnapshotRate limits outgoing snapshots, in bytes per second. 0 means [DefaultSnapshotRate].
	SnapshotRate int64
}

// PeerAddress combines a node id and an address into the form that Raft's streams dial: `<node id>@host:port`.
func PeerAddress(nodeID, address string) raft.ServerAddress {
	return raft.ServerAddress(nodeID + "@" + address)
}

// errNoPeers is returned by calls that need a peer port.
var errNoPeers = errors.New("this node is a single-node cluster and has no peer port: start it with one")
