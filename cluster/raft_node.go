package cluster

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// raftNode is what the parts of a Node share, by embedding it: the Raft instance, the storage and peers under it, and
// the current view of the leader. Its plain fields are set during Open and do not change afterwards.
type raftNode struct {
	config Config
	logger hclog.Logger
	// meta changes under Node.joinMu: when a node without a cluster joins one, and when a re-encryption ends.
	meta atomic.Pointer[identity.Meta]

	machine *fsm.Machine
	raftFSM *raftFSM
	// logs is the Raft log. Raft uses it through cache, which holds the latest entries.
	logs      *raftlog.Logs
	cache     *raftlog.Cache
	snapshots *snapshotStore
	// peers is nil on a node without a peer port.
	peers *peers

	// raftStarted is closed once raft is set. Code that Raft may call during raft.NewRaft must check it.
	raft        *raft.Raft
	raftStarted chan struct{}
	// raftStopped is closed once Raft's goroutines have ended.
	raftStopped chan struct{}

	knownLeader *leaderTracker
	leaderReady *leaderReady
	// ledSince is when this node last became a ready leader; nil if it never has.
	ledSince atomic.Pointer[time.Time]
}

func newRaftNode(config Config) *raftNode {
	return &raftNode{
		config: config, logger: config.Logger.Named("cluster"),
		raftStarted: make(chan struct{}), raftStopped: make(chan struct{}),
		knownLeader: newLeaderTracker(), leaderReady: newLeaderReady(),
	}
}

// clusterIdentity implements [Node.Identity].
func (n *raftNode) clusterIdentity() identity.Meta { return *n.meta.Load() }

func (n *raftNode) nodeID() string { return n.clusterIdentity().NodeID }

// isLeaderIn reports whether this node believes that it is the leader of a term.
func (n *raftNode) isLeaderIn(term uint64) bool { return n.hasState(raft.Leader, term) }

func (n *raftNode) hasState(state raft.RaftState, term uint64) bool {
	return n.raftState() == state && n.raft.CurrentTerm() == term
}

// raftState returns Raft's state, or raft.Shutdown before Raft exists.
func (n *raftNode) raftState() raft.RaftState {
	select {
	case <-n.raftStarted:
		return n.raft.State()
	default:
		return raft.Shutdown
	}
}

// members returns Raft's latest configuration, which is empty before Raft exists.
func (n *raftNode) members() raft.Configuration {
	select {
	case <-n.raftStarted:
	default:
		return raft.Configuration{}
	}
	future := n.raft.GetConfiguration()
	if future.Error() != nil {
		return raft.Configuration{}
	}
	return future.Configuration()
}

// isSoleMember reports whether this node is the only member, so that no other can have committed anything. It asks Raft
// and not the store: after a crash, the store regains its unflushed configuration only with the first entry of a term.
func (n *raftNode) isSoleMember() bool {
	members := n.raft.GetConfiguration()
	if members.Error() != nil {
		return false
	}
	servers := members.Configuration().Servers
	return len(servers) == 1 && servers[0].ID == raft.ServerID(n.nodeID())
}

// otherVoters counts the voters other than this node.
func (n *raftNode) otherVoters() int {
	voters := 0
	for _, s := range n.members().Servers {
		if s.Suffrage == raft.Voter && string(s.ID) != n.nodeID() {
			voters++
		}
	}
	return voters
}

// lastLog returns the last entry in the log, or the store's last applied entry if the log has nothing beyond that.
func (n *raftNode) lastLog() (index, term uint64) {
	sys := n.machine.Store().System()
	index, err := n.logs.LastIndex()
	if err != nil || index <= sys.Applied {
		return sys.Applied, sys.Term
	}
	var last raft.Log
	if err := n.logs.GetLog(index, &last); err != nil {
		return sys.Applied, sys.Term
	}
	return index, last.Term
}

// sinceContact returns the time since the last contact with the leader: 0 on the leader, and -1 if there was none.
func (n *raftNode) sinceContact() time.Duration {
	if n.raft.State() == raft.Leader {
		return 0
	}
	last := n.lastContact()
	if last.IsZero() {
		return -1
	}
	return time.Since(last)
}

// commitDirect appends one entry, bypassing the queue, and waits until it is applied.
func (n *raftNode) commitDirect(commands []*logpb.Stamped) ([]fsm.Result, error) {
	data, err := fsm.EncodeEntry(commands)
	if err != nil {
		return nil, err
	}
	future := n.raft.Apply(data, enqueueTimeout)
	if err := n.wait(future); err != nil {
		return nil, err
	}
	results, err := resultsOf(future.Response())
	if err == nil && len(results) != len(commands) {
		err = fmt.Errorf("%d results for %d commands", len(results), len(commands))
	}
	return results, err
}

// commitCheckpoint appends a consistency checkpoint and returns its index once it is applied.
func (n *raftNode) commitCheckpoint() (index uint64, err error) {
	data, err := fsm.EncodeEntry(nil)
	if err != nil {
		return 0, err
	}
	future := n.raft.Apply(data, enqueueTimeout)
	if err := n.wait(future); err != nil {
		return 0, err
	}
	_, err = resultsOf(future.Response())
	return future.Index(), err
}
