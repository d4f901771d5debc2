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

// storeRepair is the part of a Node that finds and repairs corruption of the store: by scrubbing (store_scrub.go), from
// the log at startup (store_rebuild.go), or with a peer's copy (this file and store_copy.go).
type storeRepair struct {
	*raftNode
	life        *lifecycle
	health      *health
	writes      *writePath
	leadership  *leadership
	maintenance *maintenance
	fatal       func(error)
	// storeOptions is set when the data directory is opened.
	storeOptions func() store.Options

	// mu serializes onVerifyError, suspendStore and resumeStore.
	mu sync.Mutex
	// epoch is the store's epoch after its last replacement. It is guarded by mu.
	epoch uint64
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

func (r *storeRepair) signal() {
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
func (n *Node) Integrity() Integrity { return n.repair.integrity() }

func (r *storeRepair) integrity() Integrity {
	refilling := r.health.serving.suspended() != nil
	return Integrity{
		Corrupt: refilling || r.latent.Load() != nil, Refilling: refilling,
		Refills: r.refills.Load(), ScrubbedBytes: r.scrubbedBytes.Load(), ScrubbedAt: r.scrubbedAt.Load(),
	}
}

// onVerifyError records corruption that a scrub or an outgoing copy has found in the store of the given epoch.
func (r *storeRepair) onVerifyError(epoch uint64, err error) {
	if !errors.Is(err, store.ErrDamaged) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if epoch < r.epoch { // that store has been replaced
		return
	}
	known := r.latent.Swap(&err)
	if known == nil {
		r.logger.Error("store failed verification", "error", err)
	}
	r.signal()
}

// onStoreError handles a failure that the store reports. It is fatal unless a peer can repair it.
func (r *storeRepair) onStoreError(err error) {
	if r.life.running.Load() && errors.Is(err, store.ErrDamaged) && r.hasReplicas() {
		r.suspendStore(err)
		return
	}
	r.fatal(err)
}

// hasReplicas reports whether the cluster has other members.
func (r *storeRepair) hasReplicas() bool {
	if members := r.members().Servers; len(members) > 0 {
		return r.peers != nil && len(members) > 1
	}
	return r.hadReplicas(r.machine.Store().System()) // Raft has not started
}

// hadReplicas reports whether the cluster had other members at a state of the store.
func (r *storeRepair) hadReplicas(sys store.System) bool {
	meta, err := metaOf(sys)
	return r.config.Peers != nil && err == nil && len(meta.Configuration.Servers) > 1
}

// suspendStore takes the store out of service. It may be called from inside apply, or by the store's engine.
func (r *storeRepair) suspendStore(corruption error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.health.serving.suspended() != nil || store.IsOfReplacedState(corruption) { // a report may arrive after the refill
		return
	}
	// Clients see this cause, so it names no file or key.
	cause := errors.New("its store is corrupt and is being refilled from a peer: use another node")
	r.health.serving.setSuspended(definite(Quarantined, cause))
	r.logger.Error("store is corrupt: serving no requests until it is refilled from a peer", "error", corruption)
	r.leaderReady.set(0)
	r.writes.rejectForwarded()
	r.writes.failAllQuarantined(cause)
	r.recordCorruption(corruption)
	if r.raftState() == raft.Leader {
		select {
		case r.leadership.leaderCh <- true: // repeats the takeover, which steps down
		default:
		}
	}
	r.signal()
}

// resumeStore is called once a verified copy has replaced the store and has every entry that Raft has delivered.
func (r *storeRepair) resumeStore() {
	epoch := r.machine.Store().Epoch()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.epoch = epoch
	if !r.integrity().Corrupt {
		return
	}
	if err := identity.Folder(r.config.Folder).ClearDamage(); err != nil {
		r.logger.Warn("removing the store corruption marker failed", "error", err)
	}
	r.latent.Store(nil)
	r.health.serving.setSuspended(nil)
	r.refills.Add(1)
	r.logger.Warn("corrupt store was refilled from a peer: check this node's disk", "applied", r.machine.Applied())
}

// runRefill replaces the store whenever it is corrupt.
func (r *storeRepair) runRefill(ctx context.Context) {
	jobs.Loop{
		Step: func(ctx context.Context) (bool, error) { return false, r.refill(ctx) },
		Wake: r.wake, Backoff: refillBackoff, MaxBackoff: maxRefillBackoff,
		OnResult: func(err error) { r.config.Events.maintained("refill", err) },
		Logger:   r.logger, Message: "refilling the corrupt store failed",
	}.Run(ctx)
}

var errNoSource = errors.New("no reachable member can send an intact store: start or upgrade one, or restore a backup")

// refill makes one attempt with each member that can send a copy. It keeps the store of a diverged node, as evidence.
func (r *storeRepair) refill(ctx context.Context) error {
	if !r.integrity().Corrupt || r.health.quarantine.ctx.Err() != nil {
		return nil
	}
	peers := r.pollPeers(ctx)
	if !r.integrity().Refilling {
		r.transferToIntactVoter(ctx, peers)
	}
	var failures []error
	for _, peer := range peers {
		if !peer.isIntact() {
			continue
		}
		err := r.refillFrom(ctx, peer.Server)
		if err == nil || !r.integrity().Corrupt { // a snapshot from the leader repairs the store too
			return nil
		}
		failures = append(failures, fmt.Errorf("copy the store of %s: %w", peer.ID, err))
	}
	if len(failures) > 0 {
		return errors.Join(failures...)
	}
	if !r.integrity().Refilling {
		return errNoSource
	}
	if first, err := r.logs.FirstIndex(); err == nil && first == 1 && len(peers) == len(r.members().Servers)-1 {
		r.fatal(fmt.Errorf("%w, and no member can send a copy: the next start rebuilds it from the log", store.ErrDamaged))
	}
	return errNoSource
}

// transferToIntactVoter gives up leadership if possible, because a leader with a corrupt store cannot send snapshots.
func (r *storeRepair) transferToIntactVoter(ctx context.Context, peers []peerState) {
	for _, p := range peers {
		canLead := p.Suffrage == raft.Voter && p.status.Ready && p.status.HasRoom
		if canLead && p.isIntact() && r.leadership.transferWithRetries(ctx, string(p.ID)) == nil {
			return
		}
	}
}

// refillFrom replaces the store with a peer's copy.
func (r *storeRepair) refillFrom(ctx context.Context, peer raft.Server) (err error) {
	if !r.integrity().Refilling { // a copy that does not fit would fill the disk of a serving node with each attempt
		if err := r.maintenance.checkSpaceForSecondStore(); err != nil {
			return err
		}
	}
	r.raftFSM.copying.Store(true)
	defer r.raftFSM.copying.Store(false)
	staged, err := r.fetchStore(ctx, peer, r.oldestUsableCopy())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, staged.Close()) }()
	// The store must not get ahead of what Raft knows to be committed in the local log.
	for r.raft.AppliedIndex() < staged.System().Applied {
		select {
		case <-time.After(refillPoll):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return r.swapStore(ctx, staged)
}

// oldestUsableCopy returns the entry that a copy must include. A serving node accepts any copy that its log continues,
// because under load its peers may always be a little behind it.
func (r *storeRepair) oldestUsableCopy() uint64 {
	first, err := r.logs.FirstIndex()
	hasLog := err == nil && first > 0
	if hasLog && !r.integrity().Refilling {
		return max(first-1, r.raftFSM.baseIndex.Load())
	}
	return max(r.machine.Applied(), r.raftFSM.positions.committed.Load())
}

// swapStore brings a verified copy up to date, suspends the store, replaces it and resumes.
func (r *storeRepair) swapStore(ctx context.Context, staged *store.Staged) error {
	for range replayRounds {
		if err := r.raftFSM.replayOnto(ctx, staged); err != nil {
			return err
		}
	}
	r.raftFSM.mu.Lock() // no batch is being applied, and no snapshot is repairing the store
	if latent := r.latent.Load(); latent != nil {
		r.suspendStore(*latent)
	}
	r.raftFSM.mu.Unlock()
	if err := r.raftFSM.replayOnto(ctx, staged); err != nil {
		return err
	}
	if err := r.raftFSM.installCopy(staged); err != nil {
		return err
	}
	for ctx.Err() == nil {
		if done, err := r.raftFSM.catchUp(); done || err != nil {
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
