package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
)

// A member whose store is corrupt gives up leadership, stages a peer's copy, brings that up to date from its own log, and
// swaps the stores (docs/internals/decisions.md, D21). The store is suspended for the swap, or from the moment that a read or a
// compaction fails. The node then neither serves nor applies. It keeps appending and voting, so Raft sees only a slow
// state machine.

const (
	refillBackoff    = 200 * time.Millisecond
	maxRefillBackoff = 15 * time.Second
	// refillPoll is how often a node with a staged copy checks whether its log has reached that copy.
	refillPoll = 10 * time.Millisecond
	// replayRounds is how often a staged copy catches up with the serving store before the swap. Each round replays
	// what was applied during the one before.
	replayRounds = 4
)

// repairState is what a node knows about corruption in its store.
type repairState struct {
	// mu serializes suspendStore and resumeStore.
	mu sync.Mutex
	// latent is corruption that verification has found. Reads verify what they use, so the node may keep serving.
	latent atomic.Pointer[error]
	// wake starts a refill.
	wake chan struct{}
	// sending is true while this node streams a copy to a peer.
	sending atomic.Bool

	refills, scrubbedBytes atomic.Uint64
	// scrubbedAt is the Unix time at which a scrub last found no corruption.
	scrubbedAt atomic.Int64
}

func (r *repairState) signal() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Integrity describes the verification and repair of a node's store since the node started.
type Integrity struct {
	// Corrupt: the store is known to be corrupt. Refilling: the node serves nothing until a peer's copy has replaced it.
	Corrupt, Refilling bool
	// Refills counts the corrupt stores that were replaced, and ScrubbedBytes what scrubs have verified.
	Refills, ScrubbedBytes uint64
	// ScrubbedAt is when a scrub last finished without finding corruption, in Unix seconds, or 0.
	ScrubbedAt int64
}

// Integrity returns the state of the store's verification and repair.
func (n *Node) Integrity() Integrity {
	refilling := n.health.serving.suspended() != nil
	return Integrity{
		Corrupt: refilling || n.repair.latent.Load() != nil, Refilling: refilling,
		Refills: n.repair.refills.Load(), ScrubbedBytes: n.repair.scrubbedBytes.Load(), ScrubbedAt: n.repair.scrubbedAt.Load(),
	}
}

// onVerifyError records corruption that a scrub or an outgoing copy has found in the store of the given epoch.
func (n *Node) onVerifyError(epoch uint64, err error) {
	if !errors.Is(err, store.ErrDamaged) || epoch != n.machine.Store().Epoch() {
		return
	}
	if n.repair.latent.Swap(&err) == nil {
		n.logger.Error("store failed verification", "error", err)
	}
	n.repair.signal()
}

// onStoreError handles a failure that the store reports. It is fatal unless a peer can repair it.
func (n *Node) onStoreError(err error) {
	if n.life.running.Load() && errors.Is(err, store.ErrDamaged) && n.hasReplicas() {
		n.suspendStore(err)
		return
	}
	n.fatal(err)
}

// hasReplicas reports whether the cluster has other members.
func (n *Node) hasReplicas() bool {
	if members := n.members().Servers; len(members) > 0 {
		return n.peers != nil && len(members) > 1
	}
	return n.hadReplicas(n.machine.Store().System()) // Raft has not started
}

// hadReplicas reports whether the cluster had other members at a state of the store.
func (n *Node) hadReplicas(sys store.System) bool {
	meta, err := metaOf(sys)
	return n.config.Peers != nil && err == nil && len(meta.Configuration.Servers) > 1
}

// suspendStore takes the store out of service. It may be called from inside apply, or by the store's engine.
func (n *Node) suspendStore(corruption error) {
	n.repair.mu.Lock()
	defer n.repair.mu.Unlock()
	if n.health.serving.suspended() != nil {
		return
	}
	// Clients see this cause, so it names no file or key.
	cause := errors.New("its store is corrupt and is being refilled from a peer: use another node")
	n.health.serving.setSuspended(definite(Quarantined, cause))
	n.logger.Error("store is corrupt: serving no requests until it is refilled from a peer", "error", corruption)
	n.leaderReady.set(0)
	n.writes.rejectForwarded()
	n.writes.failAllQuarantined(cause)
	n.recordCorruption(corruption)
	if n.raftState() == raft.Leader {
		select {
		case n.leadership.leaderCh <- true: // repeats the takeover, which steps down
		default:
		}
	}
	n.repair.signal()
}

// resumeStore is called once a verified copy has replaced the store and has every entry that Raft has delivered.
func (n *Node) resumeStore() {
	n.repair.mu.Lock()
	defer n.repair.mu.Unlock()
	if !n.Integrity().Corrupt {
		return
	}
	if err := identity.Folder(n.config.Folder).ClearDamage(); err != nil {
		n.logger.Warn("removing the store corruption marker failed", "error", err)
	}
	n.repair.latent.Store(nil)
	n.health.serving.setSuspended(nil)
	n.repair.refills.Add(1)
	n.logger.Warn("corrupt store was refilled from a peer: check this node's disk", "applied", n.machine.Applied())
}

// runRefill replaces the store whenever it is corrupt.
func (n *Node) runRefill(ctx context.Context) {
	jobs.Loop{
		Step: func(ctx context.Context) (bool, error) { return false, n.refill(ctx) },
		Wake: n.repair.wake, Backoff: refillBackoff, MaxBackoff: maxRefillBackoff,
		OnResult: func(err error) { n.config.Events.maintained("refill", err) },
		Logger:   n.logger, Message: "refilling the corrupt store failed",
	}.Run(ctx)
}

var errNoSource = errors.New("no reachable member can send an intact store: start or upgrade one, or restore a backup")

// refill makes one attempt with each member that can send a copy. It keeps the store of a diverged node, as evidence.
func (n *Node) refill(ctx context.Context) error {
	if !n.Integrity().Corrupt || n.Quarantine() != nil {
		return nil
	}
	peers := n.pollPeers(ctx)
	if !n.Integrity().Refilling {
		n.transferToIntactVoter(ctx, peers)
	}
	var failures []error
	for _, peer := range peers {
		if !peer.canSend() {
			continue
		}
		err := n.refillFrom(ctx, peer.Server)
		if err == nil || !n.Integrity().Corrupt { // a snapshot from the leader repairs the store too
			return nil
		}
		failures = append(failures, fmt.Errorf("copy the store of %s: %w", peer.ID, err))
	}
	if len(failures) > 0 {
		return errors.Join(failures...)
	}
	if !n.Integrity().Refilling {
		return errNoSource
	}
	if first, err := n.logs.FirstIndex(); err == nil && first == 1 && len(peers) == len(n.members().Servers)-1 {
		n.fatal(fmt.Errorf("%w, and no member can send a copy: the next start rebuilds it from the log", store.ErrDamaged))
	}
	return errNoSource
}

// transferToIntactVoter gives up leadership if possible, because a leader with a corrupt store cannot send snapshots.
func (n *Node) transferToIntactVoter(ctx context.Context, peers []peerState) {
	for _, p := range peers {
		canLead := p.Suffrage == raft.Voter && p.status.Ready && p.status.HasRoom
		if canLead && p.isIntact() && n.leadership.transferWithRetries(ctx, string(p.ID)) == nil {
			return
		}
	}
}

// refillFrom replaces the store with a peer's copy.
func (n *Node) refillFrom(ctx context.Context, peer raft.Server) (err error) {
	if !n.Integrity().Refilling { // a copy that does not fit would fill the disk of a serving node with each attempt
		if err := n.maintenance.checkSpaceForSecondStore(); err != nil {
			return err
		}
	}
	n.raftFSM.copying.Store(true)
	defer n.raftFSM.copying.Store(false)
	staged, err := n.fetchStore(ctx, peer, n.oldestUsableCopy())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, staged.Close()) }()
	// The store must not get ahead of what Raft knows to be committed in the local log.
	for n.raft.AppliedIndex() < staged.System().Applied {
		select {
		case <-time.After(refillPoll):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return n.swapStore(ctx, staged)
}

// oldestUsableCopy returns the entry that a copy must include. A serving node accepts any copy that its log continues,
// because under load its peers may always be a little behind it.
func (n *Node) oldestUsableCopy() uint64 {
	first, err := n.logs.FirstIndex()
	hasLog := err == nil && first > 0
	if hasLog && !n.Integrity().Refilling {
		return max(first-1, n.raftFSM.baseIndex.Load())
	}
	return max(n.machine.Applied(), n.raftFSM.positions.committed.Load())
}

// swapStore brings a verified copy up to date, suspends the store, replaces it and resumes.
func (n *Node) swapStore(ctx context.Context, staged *store.Staged) error {
	for range replayRounds {
		if err := n.raftFSM.replayOnto(ctx, staged); err != nil {
			return err
		}
	}
	n.raftFSM.mu.Lock() // no batch is being applied, and no snapshot is repairing the store
	if latent := n.repair.latent.Load(); latent != nil {
		n.suspendStore(*latent)
	}
	n.raftFSM.mu.Unlock()
	if err := n.raftFSM.replayOnto(ctx, staged); err != nil {
		return err
	}
	if err := n.raftFSM.installCopy(staged); err != nil {
		return err
	}
	for ctx.Err() == nil {
		if done, err := n.raftFSM.catchUp(); done || err != nil {
			return err
		}
	}
	return ctx.Err()
}

// replayOnto applies to a staged copy the entries that only the store has, so that the swap takes no reader back in time.
func (r *raftFSM) replayOnto(ctx context.Context, staged *store.Staged) (err error) {
	from, last := staged.System().Applied, r.machine.Applied()
	if from >= last {
		return nil
	}
	if installed := r.installed.Load(); from < installed {
		return fmt.Errorf("copy at entry %d is stale: a snapshot at entry %d was installed meanwhile", from, installed)
	}
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("replay the log after entry %d on the copy: %v", from, p)
		}
	}()
	return staged.Advance(func(s *store.Store) error {
		machine := fsm.New(s)
		for machine.Applied() < last && ctx.Err() == nil {
			entries, err := r.nextEntries(machine.Applied(), last)
			if err != nil {
				return err
			}
			machine.Apply(entries)
		}
		return ctx.Err()
	})
}

// installCopy replaces a suspended store. Unlike a Raft snapshot, the copy does not affect the log.
func (r *raftFSM) installCopy(staged *store.Staged) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failed != nil || r.suspended() == nil {
		return r.failed
	}
	sys := staged.System()
	if applied := r.machine.Applied(); sys.Applied < applied {
		return fmt.Errorf("copy at entry %d is stale: entry %d is already applied", sys.Applied, applied)
	}
	defer func() {
		if p := recover(); p != nil {
			err = r.failLocked(p)
		}
	}()
	if err := r.machine.Install(staged, sys.Applied, sys.Term); err != nil {
		return err
	}
	r.onReplaced()
	r.positions.saveSnapshot()
	return nil
}

// catchUp applies one batch of the entries that Raft delivered during the suspension, and resumes if none is left.
func (r *raftFSM) catchUp() (done bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failed != nil || r.suspended() == nil {
		return true, r.failed
	}
	entries, err := r.nextEntries(r.machine.Applied(), r.delivered)
	if err != nil {
		return false, err
	}
	if len(entries) > 0 {
		r.positions.saveCommit(entries[len(entries)-1])
		if _, err := r.applyLocked(entries); err != nil {
			return false, err
		}
	}
	if r.machine.Applied() < r.delivered {
		return false, nil
	}
	r.checkpoints.reset(r.machine.Applied())
	r.onRepaired()
	return true, nil
}
