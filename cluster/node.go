package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

// A Node is one member of a cluster. Open starts it and Close stops it; all other methods may be called from any
// goroutine.
type Node struct {
	// Each part owns its state and may use the parts listed above it. Node itself opens, connects and closes them, and
	// handles the events that concern several: fatal, enterQuarantine and onSpaceChanged.
	*raftNode
	life        *lifecycle
	health      *health
	disk        *diskMonitor
	writes      *writePath
	reads       *readPath
	leadership  *leadership
	failover    *failover
	consistency *consistencyChecker
	duplicates  *duplicateDetector
	maintenance *maintenance
	repair      *storeRepair

	encryption encryptionState
	requests   requestServer

	// joinMu serializes changes of the identity: Found, Adopt and the end of a re-encryption.
	joinMu sync.Mutex
}

// newNode connects the parts. It opens nothing and starts no goroutine.
func newNode(config Config) *Node {
	base := newRaftNode(config)
	life := newLifecycle()
	queue := newQueue()
	health := newHealth(base, life, queue)
	n := &Node{raftNode: base, life: life, health: health}
	n.disk = &diskMonitor{raftNode: base, health: health, changed: make(chan struct{}, 1), syncSlot: make(chan struct{}, 1)}
	n.writes = &writePath{
		raftNode: base, life: life, health: health, fatal: n.fatal,
		queue: queue, inflight: newInflightCommands(), appended: make(chan struct{}, 1),
	}
	n.reads = &readPath{raftNode: base, life: life, health: health, heartbeatWanted: make(chan struct{}, 1)}
	n.leadership = &leadership{
		raftNode: base, life: life, health: health, writes: n.writes, fatal: n.fatal,
		leaderCh: make(chan bool, notifyBuffer), spaceChanged: make(chan struct{}, 1),
	}
	n.failover = &failover{raftNode: base, life: life, health: health}
	n.consistency = &consistencyChecker{
		raftNode: base, health: health, leadership: n.leadership, enterQuarantine: n.enterQuarantine,
	}
	n.duplicates = &duplicateDetector{raftNode: base, life: life, fatal: n.fatal}
	n.maintenance = &maintenance{
		raftNode: base, life: life, health: health, writes: n.writes, reads: n.reads,
		compactRequests: make(chan chan<- error),
	}
	n.repair = &storeRepair{
		raftNode: base, life: life, health: health, writes: n.writes, leadership: n.leadership, maintenance: n.maintenance,
		fatal: n.fatal, wake: make(chan struct{}, 1),
	}
	return n
}

// Open starts a node on its data directory. Without Config.Peers, an empty directory becomes a new single-node cluster.
// The node replays the log entries that the store lacks, and Open returns before there is a leader: see
// [Node.WaitReady]. A directory that is corrupt beyond repair, in use or written by a later release is
// refused and left unchanged.
func Open(config Config) (*Node, error) {
	if err := config.Validate(); err != nil {
		return nil, fmt.Errorf("open node: %w", err)
	}
	n := newNode(config.withDefaults())
	if err := n.open(); err != nil {
		n.life.cancel()
		return nil, fmt.Errorf("open node: %w", errors.Join(err, n.life.closers.close()))
	}
	return n, nil
}

func (n *Node) open() error {
	// Until the node runs, failures are returned and not fatal.
	proposing, stopProposing := context.WithCancel(context.Background())
	ctx, stop := context.WithCancel(context.Background())
	n.writes.stopProposing, n.life.stopLoops = stopProposing, stop
	n.life.closers.add(func() error {
		stopProposing()
		stop()
		return nil
	})
	f, err := n.openStorage()
	if err != nil {
		return err
	}
	n.life.closers.add(n.disk.close)
	if err := n.checkStorage(f); err != nil {
		return err
	}
	if err := n.loadQuarantine(); err != nil {
		return err
	}
	if _, err := io.ReadFull(n.config.Random, n.duplicates.startID[:]); err != nil {
		return fmt.Errorf("generate start id: %w", err)
	}
	if err := n.openPeers(); err != nil {
		return err
	}
	if err := n.duplicates.checkDuplicateAtStart(); err != nil {
		return err
	}
	if err := n.startRaft(ctx, f); err != nil {
		return err
	}
	n.startPeerLoops(ctx)
	n.servePeers()
	n.writes.startProposer(proposing, n.leadership.stampClock())
	n.life.background.Go(func() { n.leadership.watchLeadership(ctx) })
	n.life.background.Go(func() { n.supervise(ctx, "health", n.watchHealth) })
	n.life.background.Go(func() { n.supervise(ctx, "chores", n.maintenance.runGC) })
	n.life.background.Go(func() { n.supervise(ctx, "snapshot", n.maintenance.runCompaction) })
	n.life.background.Go(func() { n.supervise(ctx, "reclaim", n.maintenance.runReclaim) })
	n.life.background.Go(func() { n.supervise(ctx, "re-encryption", n.runReencryption) })
	n.life.background.Go(func() { n.supervise(ctx, "scrub", n.repair.runScrub) })
	if n.raftFSM.positions != nil {
		n.life.background.Go(func() { n.supervise(ctx, "refill", n.repair.runRefill) })
	}
	if n.health.space != nil {
		n.life.background.Go(func() { n.supervise(ctx, "disk-space", n.health.space.Run) })
	}
	return nil
}

// supervise runs a job of this node, and restarts it after a panic. The goroutines of consensus do not use it.
func (n *Node) supervise(ctx context.Context, task string, run func(context.Context)) {
	jobs.Supervise(ctx, n.logger.With("job", task), func(err error) { n.config.Events.maintained(task, err) }, run)
}

func (n *Node) startRaft(ctx context.Context, f storage) error {
	raftTransport := n.openTransport(ctx)
	dog := raftlog.Watchdog{
		Slow: n.disk.onSlowWrite, SlowReturned: n.disk.onSlowWriteReturned, Hung: n.fatal, Stored: n.writes.onLogAppended,
	}
	var log raft.LogStore = f.logs
	if n.config.wrapLogs != nil {
		log = n.config.wrapLogs(log)
	}
	watched := &diskFullLogStore{
		LogStore:  raftlog.NewWatchLogs(log, dog),
		space:     n.health.space,
		mustRetry: n.isSoleMemberTakeover,
		stop:      ctx.Done(),
		isLeader:  func() bool { return n.raftState() == raft.Leader },
		fatal:     n.fatal,
		baseIndex: n.raftFSM.baseIndex.Load,
	}
	logs := raftlog.NewCache(watched, n.config.LogCacheBytes)
	var vote raft.StableStore = f.stable
	if n.config.wrapStable != nil {
		vote = n.config.wrapStable(vote)
	}
	stable := raftlog.NewVotes(raftlog.NewWatchStable(vote, dog))
	n.raftFSM.logs, n.cache = logs, logs
	n.raftFSM.saveIndex = func(key string, index uint64) error { return stable.SetUint64([]byte(key), index) }
	if err := dropSupersededLogAtStart(f, logs); err != nil {
		return err
	}
	n.raftFSM.baseIndex.Store(f.store.System().Applied)
	if err := n.initLog(logs, stable); err != nil {
		return err
	}
	n.life.running.Store(true)
	if damage := n.life.corruption.Load(); damage != nil {
		n.repair.onStoreError(*damage)
	}
	if err := n.replayCommitted(); err != nil {
		return err
	}
	if n.peers != nil {
		n.peers.transport.Start()
	}
	r, err := raft.NewRaft(n.raftConfig(), n.raftFSM, logs, stable, n.snapshots, raftTransport)
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	n.raft = r
	close(n.raftStarted)
	trail := func() error { return n.maintenance.adjustTrailingLogs(r) }
	n.raftFSM.beforeTruncate.Store(&trail)
	n.life.closers.add(func() error { return n.beginRaftShutdown().Error() })
	return nil
}

// raftConfig returns the Raft configuration (docs/internals/decisions.md, D20). Timing explains the lease; no read depends on it.
func (n *Node) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(n.Identity().NodeID)
	c.Logger = newDedupLogger(n.config.Logger.Named("raft"))
	c.HeartbeatTimeout, c.ElectionTimeout = n.config.Timing.Heartbeat, n.config.Timing.Election
	c.LeaderLeaseTimeout, c.CommitTimeout = n.config.Timing.Heartbeat, n.config.Timing.Commit
	c.MaxAppendEntries = n.config.AppendEntries
	c.BatchApplyCh = false
	c.ShutdownOnRemove = false
	c.SnapshotInterval, c.SnapshotThreshold = n.config.SnapshotInterval, n.config.SnapshotThreshold
	c.TrailingLogs = n.config.TrailingLogs
	c.NoSnapshotRestoreOnStart = true
	c.NoLegacyTelemetry = true
	c.NotifyCh = n.leadership.leaderCh
	return c
}

// Close transfers leadership, stops accepting commands and gives queued ones five seconds to finish. It returns once
// every goroutine of the node has ended and its files are closed. If the node has failed, its disk may hang: Close then
// gives up after another five seconds, and the process should exit. Close may be called more than once.
func (n *Node) Close() error { return n.life.close(n.shutdown) }

// shutdown stops the parts, in an order that lets queued commands finish.
func (n *Node) shutdown() error {
	if n.peers != nil {
		if err := n.HandOver(n.life.ctx); err != nil {
			n.logger.Warn("shutting down without transferring leadership", "error", err)
		}
	}
	n.writes.drain()
	n.life.stopLoops()
	err := n.shutdownRaft()
	n.life.background.Wait()
	n.leaderReady.set(0)
	n.life.cancel()
	if err = errors.Join(err, n.life.closers.close()); err != nil {
		return fmt.Errorf("close node: %w", err)
	}
	return nil
}

func (n *Node) beginRaftShutdown() raft.Future {
	n.raftFSM.stop()
	return n.raft.Shutdown()
}

// shutdownRaft stops Raft. Raft waits for its outstanding RPCs, so their streams are closed first.
func (n *Node) shutdownRaft() error {
	defer close(n.raftStopped)
	down := n.beginRaftShutdown()
	if n.peers == nil {
		return down.Error()
	}
	n.writes.forwarder.close()
	err := n.peers.transport.Close()
	return errors.Join(down.Error(), err)
}

// fatal fails the node and calls Config.Fatal, once. It does nothing while Open checks the storage, because Open
// returns those errors.
func (n *Node) fatal(err error) {
	if !n.life.fail(err) {
		return
	}
	n.logger.Error("fatal error: this node is stopping", "error", err)
	n.repair.recordCorruption(err)
	n.writes.queue.close()
	n.writes.stopProposing()
	n.leaderReady.set(0)
	if n.config.Fatal != nil {
		n.config.Fatal(err)
	}
}

// Machine returns this node's state machine, for reading. Call [Node.Barrier] first for a linearizable read.
func (n *Node) Machine() *fsm.Machine { return n.machine }

// Identity returns this node's identity. ClusterID is empty until it joins a cluster.
func (n *Node) Identity() identity.Meta { return n.clusterIdentity() }
