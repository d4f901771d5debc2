package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/reserve"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

// A Node is one member of a cluster. Open starts it, Close ends it; everything else may be called from any goroutine.
type Node struct {
	config  Config
	logger  hclog.Logger
	machine *fsm.Machine
	// meta changes once, when a node that was of no cluster becomes a member of one; joining guards that.
	meta   atomic.Pointer[identity.Meta]
	joinMu sync.Mutex
	// peers is what a node has that is not alone, nil without a port.
	peers *peers

	logs        *raftlog.Logs
	snapshots   *snapshotStore
	replica     *raftFSM
	checkpoints *checkpoints
	// deadLeader is the leader at whose address nobody listens any more, as this node has found; nil for none.
	deadLeader atomic.Pointer[Leader]
	// startID is another one at each start; startedAt is when that was.
	startID    [16]byte
	startedAt  time.Time
	quarantine *quarantine
	serving    *servingState
	contact    *leaderContact
	raft       *raft.Raft
	// closers are closed in the end, the last first.
	closers closers

	// cache has the newest entries of the log. keepFew has a snapshot leave as few as may be, purging is what is done about orders to drop old bytes.
	cache           *raftlog.Cache
	minimalTrailing atomic.Bool
	purgeState      purgeState
	// lastDefrag is when the file of the log was last made smaller; of compact.
	lastDefrag time.Time

	// space watches the disk; nil in memory.
	space       *reserve.Guard
	queue       *queue
	leaderReady *leaderReady
	// appended has a token when the log has taken entries.
	appended    chan struct{}
	knownLeader *leaderTracker
	// inflight are commands that wait for their entries; forward takes them to the leader, nil on a node without others.
	inflight  *inflightCommands
	forwarder *forwarder
	// clock is what a leader among others stamps with; roomMoved has a token when the disk became full or has room again.
	clock *jumpGuard
	// lastApplied is the newest instant of the rows, and when it was applied here.
	lastApplied  atomic.Pointer[clockReading]
	spaceChanged chan struct{}
	// leaderBatcher find read indexes where this node leads, asks where another does.
	leaderBatcher, followerBatcher *readIndexBatcher
	freshness                      readFreshness
	leaderCh                       chan bool

	// stopProposing ends the proposer at once, stop the loops of background.
	stopProposing context.CancelFunc
	stopLoops     context.CancelFunc
	proposing     sync.WaitGroup
	background    sync.WaitGroup
	// ctx ends, and dead with it is closed, when nothing will answer any more.
	ctx    context.Context
	done   <-chan struct{}
	cancel context.CancelFunc
	// stopping: this node has begun to go.
	stopping atomic.Bool
	// transferSince is since when Raft says that a leadership transfer is in progress, refusedAt when it last said so, in nanoseconds since the start; 0 for not.
	transferSince, transferRefusedAt atomic.Int64
	// failedTransfers has the newest missedTransfer of voters, by their ids.
	failedTransfers sync.Map
	// running: Open has done its checks, so that what fails is no longer returned by it.
	running atomic.Bool
	// raftStarted is closed when raft is there.
	raftStarted chan struct{}
	// ledSince is when this node last began to lead, and had applied what was committed before; nil for never.
	ledSince atomic.Pointer[time.Time]
	// failure is why this node cannot go on; able ends with it. damage is what the store told of before the node ran.
	failure       atomic.Pointer[error]
	untilFailure  context.Context
	signalFailure context.CancelFunc
	corruption    atomic.Pointer[error]
	// closeTimeout is how long Close waits for a node that has failed.
	closeTimeout time.Duration
	closeOnce    sync.Once
	closeErr     error
}

// closers are closed in reverse.
type closers []func() error

func (c *closers) add(f func() error) { *c = append(*c, f) }

func (c closers) close() error {
	var errs []error
	for i := len(c) - 1; i >= 0; i-- {
		errs = append(errs, c[i]())
	}
	return errors.Join(errs...)
}

// Open starts a node on its data folder, which becomes that of a new cluster of one when it is empty. It replays from the
// log what the store lacks, and returns before this node leads: see [Node.WaitReady]. A folder that is damaged, in use or
// of a later release is refused, and left as it is.
func Open(config Config) (*Node, error) {
	if err := config.Validate(); err != nil {
		return nil, fmt.Errorf("open node: %w", err)
	}
	config = config.withDefaults()
	n := &Node{
		config: config, logger: config.Logger.Named("cluster"),
		queue: newQueue(), leaderReady: newLeaderReady(), appended: make(chan struct{}, 1), knownLeader: newLeaderTracker(), inflight: newInflightCommands(), spaceChanged: make(chan struct{}, 1), leaderCh: make(chan bool, notifyBuffer),
		quarantine: newQuarantine(), startedAt: time.Now(),
		raftStarted: make(chan struct{}), closeTimeout: failedCloseTimeout,
	}
	n.serving, n.contact = newServingState(n.quarantine), newLeaderContact()
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.done = n.ctx.Done()
	n.untilFailure, n.signalFailure = context.WithCancel(context.Background())
	if err := n.open(); err != nil {
		n.cancel()
		return nil, fmt.Errorf("open node: %w", errors.Join(err, n.closers.close()))
	}
	return n, nil
}

func (n *Node) open() error {
	// Until the node runs there is nothing to stop: what fails is returned.
	proposing, stopProposing := context.WithCancel(context.Background())
	ctx, stop := context.WithCancel(context.Background())
	n.stopProposing, n.stopLoops = stopProposing, stop
	n.closers.add(func() error {
		stopProposing()
		stop()
		return nil
	})
	f, err := n.openStorage()
	if err != nil {
		return err
	}
	if err := n.checkStorage(f); err != nil {
		return err
	}
	if err := n.loadQuarantine(); err != nil {
		return err
	}
	if _, err := io.ReadFull(n.config.Random, n.startID[:]); err != nil {
		return fmt.Errorf("make an id of this start: %w", err)
	}
	if err := n.openPeers(); err != nil {
		return err
	}
	if err := n.checkDuplicateAtStart(); err != nil {
		return err
	}
	if err := n.startRaft(ctx, f); err != nil {
		return err
	}
	n.startPeerLoops(ctx)
	n.servePeers()
	p := &proposer{
		forwarder: n.forwarder,
		queue:     n.queue, leaderReady: n.leaderReady, log: spaceCheckedLog{n.raft, n.space}, clock: n.stampClock(), events: n.config.Events,
		slots: make(chan struct{}, MaxEntriesInFlight), appended: n.appended,
		appliedTimestamp: func() int64 { return n.machine.Store().System().Instant },
	}
	n.proposing.Go(func() { p.run(proposing) })
	n.background.Go(func() { n.watchLeadership(ctx) })
	n.background.Go(func() { n.runGC(ctx) })
	n.background.Go(func() { n.runCompaction(ctx) })
	if n.space != nil {
		n.background.Go(func() { n.space.Run(ctx) })
	}
	return nil
}

func (n *Node) startRaft(ctx context.Context, f storage) error {
	raftTransport := n.openTransport(ctx)
	dog := raftlog.Watchdog{Slow: n.onSlowDisk, Hung: n.fatal, Stored: n.onLogAppended}
	var log raft.LogStore = f.logs
	if n.config.wrapLogs != nil {
		log = n.config.wrapLogs(log)
	}
	watched := &diskFullLogStore{LogStore: raftlog.NewWatchLogs(log, dog), space: n.space, mustRetry: n.isSoleMemberTakeover, stop: ctx.Done(), isLeader: func() bool { return n.raftState() == raft.Leader }, fatal: n.fatal, baseIndex: n.replica.baseIndex.Load}
	logs := raftlog.NewCache(watched, raftlog.DefaultCacheBytes)
	var vote raft.StableStore = f.stable
	if n.config.wrapStable != nil {
		vote = n.config.wrapStable(vote)
	}
	stable := raftlog.NewVotes(raftlog.NewWatchStable(vote, dog))
	n.replica.logs, n.cache = logs, logs
	n.replica.saveIndex = func(key string, index uint64) error { return stable.SetUint64([]byte(key), index) }
	if err := dropSupersededLogAtStart(f, logs); err != nil {
		return err
	}
	n.replica.baseIndex.Store(f.store.System().Applied)
	if err := n.initLog(logs, stable); err != nil {
		return err
	}
	n.running.Store(true)
	if damage := n.corruption.Load(); damage != nil {
		n.fatal(*damage)
	}
	if n.peers != nil {
		n.peers.transport.Start()
	}
	r, err := raft.NewRaft(n.raftConfig(), n.replica, logs, stable, n.snapshots, raftTransport)
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	n.raft = r
	close(n.raftStarted)
	trail := func() error { return n.adjustTrailingLogs(r) }
	n.replica.beforeTruncate.Store(&trail)
	n.closers.add(func() error { return n.beginRaftShutdown().Error() })
	return nil
}

// onSlowDisk tells of a write that does not come back. If it never does, the node ends.
func (n *Node) onSlowDisk(operation string, running time.Duration) {
	n.logger.Warn("the disk is slow, and so is every change of the graph while this node leads", "operation", operation, "running", running)
	n.config.Events.slowDisk(operation, running)
}

// raftConfig is Raft as it runs here (DECISIONS.md D20, but for the lease: see Timing). No read rests on the lease.
func (n *Node) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(n.Identity().NodeID)
	c.Logger = newDedupLogger(n.config.Logger.Named("raft"))
	c.HeartbeatTimeout, c.ElectionTimeout = n.config.Timing.Heartbeat, n.config.Timing.Election
	c.LeaderLeaseTimeout, c.CommitTimeout = n.config.Timing.Heartbeat, n.config.Timing.Commit
	c.MaxAppendEntries = maxAppendEntries
	c.BatchApplyCh = false
	c.ShutdownOnRemove = false
	c.SnapshotInterval, c.SnapshotThreshold = n.config.SnapshotInterval, n.config.SnapshotThreshold
	c.TrailingLogs = n.config.TrailingLogs
	c.NoSnapshotRestoreOnStart = true
	c.NoLegacyTelemetry = true
	c.NotifyCh = n.leaderCh
	return c
}

// Close hands leadership over, stops taking commands, finishes those that wait for at most five seconds, and ends when the last goroutine of the
// node is gone and its files are closed. Of a node that has failed, whose disk may hang, it gives up after five seconds more:
// the process should end then. It may be called more than once.
func (n *Node) Close() error {
	n.closeOnce.Do(func() {
		closed := make(chan error, 1)
		go func() { closed <- n.close() }()
		select {
		case n.closeErr = <-closed:
			return
		case <-n.untilFailure.Done():
		}
		select {
		case n.closeErr = <-closed:
		case <-time.After(n.closeTimeout):
			n.closeErr = fmt.Errorf("close node: it does not come to an end: %w", n.failed())
		}
	})
	return n.closeErr
}

func (n *Node) close() error {
	if n.peers != nil {
		if err := n.HandOver(n.ctx); err != nil {
			n.logger.Warn("this node goes down while it leads", "error", err)
		}
	}
	n.queue.close()
	if leader, _ := n.forwarder.remoteLeader(); !n.leaderReady.isReady() && leader == (Leader{}) {
		n.stopProposing()
	}
	drained := time.AfterFunc(drainTimeout, n.stopProposing)
	n.proposing.Wait()
	drained.Stop()
	n.stopLoops()
	err := n.shutdownRaft()
	n.background.Wait()
	n.leaderReady.set(0)
	n.cancel()
	if err = errors.Join(err, n.closers.close()); err != nil {
		return fmt.Errorf("close node: %w", err)
	}
	return nil
}

func (n *Node) beginRaftShutdown() raft.Future {
	n.replica.stop()
	return n.raft.Shutdown()
}

// shutdownRaft ends Raft. Its calls to other nodes, which it waits for, end with the streams that they are on.
func (n *Node) shutdownRaft() error {
	down := n.beginRaftShutdown()
	if n.peers == nil {
		return down.Error()
	}
	n.forwarder.close()
	err := n.peers.transport.Close()
	return errors.Join(down.Error(), err)
}

// fatal ends the work of this node and tells whoever may end the process. While Open checks the files it does nothing: Open
// returns what it finds.
func (n *Node) fatal(err error) {
	if !n.running.Load() || !n.failure.CompareAndSwap(nil, &err) {
		return
	}
	n.signalFailure()
	n.logger.Error("this node cannot go on", "error", err)
	n.recordCorruption(err)
	n.queue.close()
	n.stopProposing()
	n.leaderReady.set(0)
	if n.config.Fatal != nil {
		n.config.Fatal(err)
	}
}

func (n *Node) failed() error {
	if err := n.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// Machine is the state of this node, for readers. Use [Node.Barrier] before a read that has to be fresh.
func (n *Node) Machine() *fsm.Machine { return n.machine }

// Identity says who this node is. ClusterID is empty while it is of no cluster.
func (n *Node) Identity() identity.Meta { return *n.meta.Load() }
