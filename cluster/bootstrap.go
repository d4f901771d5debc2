package cluster

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
)

// A node with a peer port and an empty data directory stores a node id and then waits for a cluster. Found is called on
// one such node, and Adopt on the others. The bootstrapping node writes the first log entry before its cluster id. If
// it crashes in between, the next start completes the bootstrap: no other node can know of a cluster that has no id
// yet.

// ErrOtherCluster means that the node already belongs to another cluster.
var ErrOtherCluster = errors.New("node belongs to another cluster")

// Found bootstraps a new cluster: it writes the first configuration, which must list this node as a voter at the
// address of its peer port. Call it on only one member, and only when no member belongs to a cluster. It returns once
// the configuration is on the local disk. The other members must then be sent the cluster id (see [Node.Adopt]), which
// package membership does.
func (n *Node) Found(members []Server) error {
	n.joinMu.Lock()
	defer n.joinMu.Unlock()
	if n.peers == nil {
		return errNoPeers
	}
	if meta := n.Identity(); !meta.Waits() {
		return fmt.Errorf("bootstrap cluster: this node belongs to cluster %s: %w", meta.ClusterID, ErrOtherCluster)
	}
	configuration, err := n.initialConfiguration(members)
	if err != nil {
		return fmt.Errorf("bootstrap cluster: %w", err)
	}
	if err := n.raft.BootstrapCluster(configuration).Error(); err != nil {
		return fmt.Errorf("bootstrap cluster: %w", err)
	}
	return n.finishBootstrap()
}

// initialConfiguration returns the first Raft configuration, sorted by node id.
func (n *Node) initialConfiguration(members []Server) (raft.Configuration, error) {
	var c raft.Configuration
	self := Server{NodeID: n.Identity().NodeID, Address: n.peers.port.Address(), Voter: true}
	if !slices.Contains(members, self) {
		return c, fmt.Errorf("members %v do not include this node, %v", members, self)
	}
	sorted := slices.SortedFunc(slices.Values(members), func(a, b Server) int {
		if a.NodeID < b.NodeID {
			return -1
		}
		return 1
	})
	for _, s := range sorted {
		suffrage := raft.Nonvoter
		if s.Voter {
			suffrage = raft.Voter
		}
		c.Servers = append(c.Servers, raft.Server{Suffrage: suffrage, ID: raft.ServerID(s.NodeID),
			Address: raft.ServerAddress(s.Address)})
	}
	return c, nil
}

// finishBootstrap assigns an id to the cluster whose first entry is in the log.
func (n *Node) finishBootstrap() error {
	meta, err := n.newIdentity()
	if err != nil {
		return err
	}
	return n.join(meta.ClusterID, meta.Lineage)
}

// Adopt joins this node to a cluster, after which it accepts that cluster's traffic. It is idempotent. The error wraps
// [ErrOtherCluster] if the node belongs to another cluster.
func (n *Node) Adopt(clusterID string, lineage uint32) error {
	n.joinMu.Lock()
	defer n.joinMu.Unlock()
	if n.peers == nil {
		return errNoPeers
	}
	meta := n.Identity()
	switch {
	case clusterID == "" || lineage == 0:
		return fmt.Errorf("join cluster %q with epoch %d: both are required", clusterID, lineage)
	case meta.ClusterID == clusterID:
		return nil
	case !meta.Waits():
		return fmt.Errorf("join cluster %s: this node belongs to cluster %s: %w", clusterID, meta.ClusterID, ErrOtherCluster)
	}
	return n.join(clusterID, lineage)
}

// join persists the cluster id and opens the peer port to that cluster.
func (n *Node) join(clusterID string, lineage uint32) error {
	meta := n.Identity()
	meta.ClusterID, meta.Lineage = clusterID, lineage
	if err := n.saveIdentity(meta); err != nil {
		return fmt.Errorf("join cluster %s: %w", clusterID, err)
	}
	n.meta.Store(&meta)
	n.peers.port.SetCluster(clusterID)
	n.logger.Info("joined cluster", "cluster", clusterID, "node", meta.NodeID)
	return nil
}

// resumeBootstrap repairs what a crash during Found leaves: a term without an entry, or an entry without a cluster id.
func (n *Node) resumeBootstrap(logs raft.LogStore, stable raft.StableStore) error {
	if !n.Identity().Waits() {
		return nil
	}
	last, err := logs.LastIndex()
	if err != nil {
		return err
	}
	if last > 0 {
		return n.finishBootstrap()
	}
	term, err := stable.GetUint64([]byte(keyCurrentTerm))
	if err != nil && !errors.Is(err, raftlog.ErrKeyNotFound) || term == 0 {
		return nil
	}
	if err := stable.SetUint64([]byte(keyCurrentTerm), 0); err != nil {
		return fmt.Errorf("reset the term after an interrupted bootstrap: %w", err)
	}
	return nil
}
