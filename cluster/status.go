package cluster

import (
	"fmt"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/reserve"
)

// Status describes the state of a node.
type Status struct {
	NodeID, ClusterID string
	Lineage           uint32
	// State is Follower, Candidate, Leader or Shutdown.
	State string
	// Ready: the node serves reads, see [Node.Ready].
	Ready bool
	Term  uint64
	// Leader is the leader as far as this node knows, or the zero value.
	Leader Leader
	// Members is the latest configuration that this node knows.
	Members Configuration
	// LastContact is the time since the last contact with the leader: 0 on the leader, and -1 if there was none.
	LastContact time.Duration
	// Committed, Applied and Durable are log indexes: committed, applied to the store, and flushed in the store.
	Committed, Applied, Durable uint64
	// FirstLog and LastLog are the first and last index in the log, or 0 if it is empty.
	FirstLog, LastLog uint64
	// LogBytes is how much was appended to the log since the last snapshot or the start.
	LogBytes uint64
	// Disk is the disk usage. It is zero for an in-memory node.
	Disk reserve.State
	// DamagedStores counts the corrupt stores that were moved aside and are still in the data directory.
	DamagedStores int
	// CommandsForwarded counts the commands sent to a leader, and ReadIndexesAnswered the read indexes served to other
	// nodes.
	CommandsForwarded, ReadIndexesAnswered uint64
	// Queued is the length of the proposal queue.
	Queued int
}

// Status returns this node's status. The fields are not read atomically.
func (n *Node) Status() (Status, error) {
	first, err := n.logs.FirstIndex()
	if err != nil {
		return Status{}, fmt.Errorf("status: %w", err)
	}
	last, err := n.logs.LastIndex()
	if err != nil {
		return Status{}, fmt.Errorf("status: %w", err)
	}
	sys := n.machine.Store().System()
	durable, _ := n.machine.Store().DurableApplied()
	queued, _ := n.writes.queue.state()
	leader, _ := n.knownLeader.get()
	members, err := n.Configuration()
	if err != nil {
		return Status{}, fmt.Errorf("status: %w", err)
	}
	var forwarded, answered uint64
	if n.peers != nil {
		forwarded, answered = n.writes.forwarder.forwarded.Load(), n.reads.served.Load()
	}
	return Status{
		CommandsForwarded: forwarded, ReadIndexesAnswered: answered,
		Leader: leader, Members: members, LastContact: n.sinceContact(),
		NodeID: n.Identity().NodeID, ClusterID: n.Identity().ClusterID, Lineage: sys.Lineage,
		State: n.raft.State().String(), Ready: n.Ready() == nil, Term: n.raft.CurrentTerm(),
		Committed: n.raft.CommitIndex(), Applied: n.machine.Applied(), Durable: durable,
		FirstLog: first, LastLog: last,
		LogBytes: n.logs.AppendedBytes() - n.raftFSM.snapshotAt.Load(), Queued: queued, Disk: n.Disk(),
		DamagedStores: n.DamagedStores(),
	}, nil
}

// Snapshot flushes the store and compacts the log down to the trailing entries.
func (n *Node) Snapshot() error {
	if err := n.maintenance.snapshot(); err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	return nil
}

// Disk returns the disk usage of the data directory, at most a second old. It is zero for an in-memory node.
func (n *Node) Disk() reserve.State { return n.health.space.State() }

// DamagedStores counts the corrupt stores that were moved aside and are still in the data directory. A failure to list
// them is logged.
func (n *Node) DamagedStores() int {
	if n.config.InMemory {
		return 0
	}
	paths, err := identity.Folder(n.config.Folder).MovedAside()
	if err != nil {
		n.logger.Warn("listing corrupt stores failed", "error", err)
	}
	return len(paths)
}
