package cluster

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
)

// storage is a node's persistent state, on disk or in memory.
type storage struct {
	logs   *raftlog.Logs
	stable *raftlog.Stable
	store  *store.Store
}

// keyCurrentTerm is hashicorp/raft's key for the term in the stable store.
const keyCurrentTerm = "CurrentTerm"

// openStorage opens or creates the node's storage.
func (n *Node) openStorage() (storage, error) {
	if !n.config.InMemory {
		return n.openDisk()
	}
	if n.config.Disk != nil {
		return n.openSimulated(n.config.Disk)
	}
	meta, err := n.firstIdentity()
	if err != nil {
		return storage{}, err
	}
	if n.config.measureSpace != nil {
		if err := n.openSpaceGuard(); err != nil {
			return storage{}, err
		}
	}
	logs, stable := raftlog.NewMemory(n.fatal)
	f := storage{logs: logs, stable: stable, store: store.OpenMemory()}
	n.attachStorage(meta, f)
	return f, nil
}

// attachStorage connects the storage to the node, which owns and closes it from then on.
func (n *Node) attachStorage(meta identity.Meta, f storage) {
	n.meta.Store(&meta)
	n.logs = f.logs
	n.machine = fsm.New(f.store)
	if n.config.Peers != nil {
		n.machine.SetName(meta.NodeID)
	}
	n.snapshots = newSnapshotStore(f.store)
	n.snapshots.checkSendable = n.repair.checkSendable
	n.snapshots.onVerifyError = n.repair.onVerifyError
	n.consistency.checkpoints = &checkpoints{applied: n.machine.Applied()}
	n.raftFSM = &raftFSM{
		machine:     n.machine,
		events:      n.config.Events,
		fatal:       n.fatal,
		appended:    f.logs.AppendedBytes,
		inflight:    n.writes.inflight,
		onSkipped:   n.writes.retrySkipped,
		onApplied:   n.leadership.observeTimestamp,
		checkpoints: n.consistency.checkpoints,
		onReplaced:  n.maintenance.purgeState.invalidate,
		suspended:   n.health.serving.suspended,
		onRepaired:  n.repair.resumeStore,
	}
	n.life.closers.add(f.stable.Close)
	n.life.closers.add(f.logs.Close)
	n.life.closers.add(n.machine.Close)
	n.life.closers.add(n.snapshots.drop)
}

func (n *Node) newIdentity() (identity.Meta, error) {
	name := n.config.Name
	if name == "" {
		name = "node"
	}
	return identity.New{Name: name, Random: n.config.Random, Created: n.config.Clock(), CreatedBy: n.config.Version}.Make()
}

// firstIdentity returns the identity for an empty data directory: with a new cluster id, or with none if the node has a
// peer port.
func (n *Node) firstIdentity() (identity.Meta, error) {
	meta, err := n.newIdentity()
	if n.config.Peers != nil {
		meta.ClusterID, meta.Lineage = "", 0
	}
	return meta, err
}

// checkStorage verifies that the log and the store are intact and belong together. It never repairs corruption by
// starting over, which would lose writes acknowledged to clients and other nodes (docs/internals/decisions.md, D21).
func (n *Node) checkStorage(f storage) error {
	sys := f.store.System()
	if sys.ClusterID != "" && sys.ClusterID != n.Identity().ClusterID {
		return fmt.Errorf("store belongs to cluster %s, but %s belongs to %s: the data directories of two nodes were mixed",
			sys.ClusterID, n.config.Folder, n.Identity().ClusterID)
	}
	if sys.FeatureLevel > fsm.FeatureLevel {
		return fmt.Errorf("store has feature level %d, this release knows %d: start a later release", sys.FeatureLevel,
			fsm.FeatureLevel)
	}
	first, err := f.logs.FirstIndex()
	if err != nil {
		return err
	}
	durable, err := storedIndex(f.stable, raftlog.KeyDurable)
	if err != nil {
		return err
	}
	if first > sys.Applied+1 {
		return fmt.Errorf("log begins at entry %d, store ends at entry %d (it was durable up to entry %d): the entries between are lost; "+corruptionRemedy,
			first, sys.Applied, durable)
	}
	if _, err := f.logs.Verify(sys.Applied); err != nil {
		return fmt.Errorf("log is corrupt; "+corruptionRemedy+": %w", err)
	}
	if err := n.checkLastIndexes(f, sys.Applied, durable); err != nil {
		return err
	}
	term, err := f.stable.GetUint64([]byte(keyCurrentTerm))
	if err != nil && !errors.Is(err, raftlog.ErrKeyNotFound) {
		return err
	}
	if term == 0 && (first > 0 || sys.Applied > 0) {
		return fmt.Errorf("vote file has no term, but the log begins at entry %d and the store ends at entry %d: "+corruptionRemedy,
			first, sys.Applied)
	}
	return nil
}

// corruptionRemedy is the advice for a data directory that cannot be repaired from its own contents.
const corruptionRemedy = "start with an empty data directory and --join if other nodes have the data, otherwise restore a backup " +
	"or copy what is readable of a single node with `memory-graph check --data-dir OLD --salvage NEW`"

// checkLastIndexes compares the ends of the log and the store with the indexes in the stable store, because corruption
// at the end of either looks like a shorter file. A store that went back is repaired by replaying the log. A log that
// ends before the store has lost synced entries, unless an installed snapshot superseded it.
func (n *Node) checkLastIndexes(f storage, applied, durable uint64) error {
	last, err := f.logs.LastIndex()
	if err != nil {
		return err
	}
	installed, err := storedIndex(f.stable, raftlog.KeyInstalled)
	if err != nil {
		return err
	}
	if err := checkLogCoversDurable(f, last, durable, installed); err != nil {
		return err
	}
	if applied > last && installed <= last {
		return fmt.Errorf("%s ends at entry %d, but the store has entry %d, so the log has lost entries: "+corruptionRemedy+": %w",
			f.logs.File(), last, applied, raftlog.ErrDamaged)
	}
	if applied < durable {
		n.logger.Error("store has lost durable writes because its MANIFEST is corrupt: replaying them from the log",
			"folder", n.config.Folder, "ends_at", applied, "was_durable_to", durable)
		n.config.Events.rebuilt("", fmt.Errorf("store ends at entry %d, it was durable up to entry %d: %w", applied,
			durable, store.ErrDamaged))
	}
	return nil
}

// checkLogCoversDurable verifies that the log reaches the store's durable index: those entries were synced before they
// were applied. The exception is an installed snapshot, which leaves no entries up to its index.
func checkLogCoversDurable(f storage, last, durable, installed uint64) error {
	if last < durable && installed <= last {
		return fmt.Errorf("%s ends at entry %d, but the store was durable up to entry %d, so the log has lost entries: "+corruptionRemedy+": %w",
			f.logs.File(), last, durable, raftlog.ErrDamaged)
	}
	return nil
}

// storedIndex reads an index that raftFSM.saveIndex wrote, or returns 0.
func storedIndex(stable *raftlog.Stable, key string) (uint64, error) {
	index, err := stable.GetUint64([]byte(key))
	if errors.Is(err, raftlog.ErrKeyNotFound) {
		return 0, nil
	}
	return index, err
}

// initLog writes the first entry of a new single-node cluster. A node with a peer port waits for Found or Adopt
// instead. It does nothing if the log has an entry, so it can be repeated after an interrupted first start.
func (n *Node) initLog(logs raft.LogStore, stable raft.StableStore) error {
	if n.peers != nil {
		return n.resumeBootstrap(logs, stable)
	}
	if n.Identity().Waits() {
		return fmt.Errorf("%s belongs to a node that is waiting to join a cluster: start it with its peer port", n.config.Folder)
	}
	return n.bootstrapSingleNode(logs, stable)
}

func (n *Node) bootstrapSingleNode(logs raft.LogStore, stable raft.StableStore) error {
	last, err := logs.LastIndex()
	if err != nil {
		return err
	}
	if last > 0 || n.machine.Applied() > 0 {
		return nil
	}
	id := raft.ServerID(n.Identity().NodeID)
	members := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: id, Address: raft.ServerAddress(id)}}}
	if err := stable.SetUint64([]byte(keyCurrentTerm), 1); err != nil {
		return fmt.Errorf("bootstrap cluster: %w", err)
	}
	entry := &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)}
	if err := logs.StoreLog(entry); err != nil {
		return fmt.Errorf("bootstrap cluster: %w", err)
	}
	return nil
}
