package txn

// This file keeps writes to erased sessions out of the Raft log. Apply refuses such a write, but by then its text is on
// the disk of every node, in an entry that the erasure's purge may not cover.

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
)

// erasureHistory caches whether a store has ever recorded an erasure. After its first erasure, a store always keeps a
// record of at least one.
type erasureHistory struct {
	found atomic.Bool
	// emptyAt is 1 plus the store's ErasuresVersion when it was last seen without erasures.
	emptyAt atomic.Uint64
}

func (h *erasureHistory) exists(s *store.Store) (bool, error) {
	if h.found.Load() {
		return true, nil
	}
	version := s.ErasuresVersion() + 1
	if h.emptyAt.Load() == version {
		return false, nil
	}
	all, err := ErasuresIn(s)
	if len(all) > 0 {
		h.found.Store(true)
	} else if err == nil {
		h.emptyAt.Store(version)
	}
	return len(all) > 0, err
}

// checkReferences refuses a command that refers to a missing node, with the error that apply would return. If done is
// true, the caller returns the result without proposing the command. A cluster that has never erased anything skips the
// lookups.
func (w *Write) checkReferences(ctx context.Context, c *logpb.Command) (stored fsm.Result, done bool, err error) {
	e := w.engine
	if erased, err := e.erasureHistory.exists(e.Machine.Store()); err != nil || !erased {
		return stored, err != nil, err
	}
	if _, err := w.findMissing(c); !errors.Is(err, graph.NotFound) {
		return stored, err != nil, err
	}
	// This node may be behind: the node may exist already, or an earlier attempt of this request may have succeeded.
	if err := e.Barrier(ctx); err != nil {
		return stored, true, err
	}
	revision, missing := w.findMissing(c)
	if missing == nil {
		return stored, false, nil
	}
	if stored, ok, err := w.LookupResult(ctx); err != nil || ok {
		return stored, true, err
	}
	refusal, refused := errors.AsType[*graph.Error](missing)
	// A plan that lost its session is made again under the same idempotency key, which must therefore stay unused.
	plansAgain := c.GetWriteRecords() != nil && isSessionMissing(refusal)
	isFinal := refused && !plansAgain
	if isFinal && w.keyed {
		stored, err = w.storeRefusal(ctx, refusal)
		return stored, true, err
	}
	CallOf(ctx).SetRevision(revision)
	return fsm.Result{Revision: revision, Err: missing}, true, missing
}

// isSessionMissing reports whether a refusal, which may be nil, is for a session that does not exist.
func isSessionMissing(refusal *graph.Error) bool {
	return refusal != nil && refusal.Kind == graph.NotFound && refusal.ResourceType == "session"
}

// storeRefusal commits a refusal in place of the write, so that every attempt with its idempotency key gets the same
// result, even if the missing node is created later.
func (w *Write) storeRefusal(ctx context.Context, refusal *graph.Error) (fsm.Result, error) {
	c := &logpb.Command{Operation: &logpb.Command_RefuseMissing{RefuseMissing: &logpb.RefuseMissing{
		Message: refusal.Message, ResourceType: refusal.ResourceType, ResourceName: refusal.ResourceName,
	}}}
	encoded, err := w.Encode(ctx, c)
	if err != nil {
		return fsm.Result{}, err
	}
	return w.commit(ctx, c, encoded)
}

// findMissing returns a NotFound refusal if this node's state lacks a node that the command refers to.
func (w *Write) findMissing(c *logpb.Command) (graph.Revision, error) {
	snap := w.engine.Machine.Store().Snapshot()
	defer snap.Close()
	r, isMissing, err := fsm.MissingReference(snap.View(w.tenant), c)
	if isMissing {
		err = stored.NotFound(r.Resource, r.Label, r.ID)
	}
	return fsm.Revision(snap.System()), err
}

// purgeLateWrite handles a command that passed checkReferences at log index checkedAt and was then refused because a
// node or its tenant had been deleted meanwhile. If an erasure deleted it, its purge must cover the command's entry too.
// From feature level 9 on, apply sees to that (fsm/late_writes.go).
func (w *Write) purgeLateWrite(ctx context.Context, c *logpb.Command, checkedAt uint64, r fsm.Result) {
	if c.EncodedAt != 0 || r.Replayed {
		return
	}
	_, missing := w.findMissing(c)
	if !errors.Is(missing, graph.NotFound) && !HasReason(r.Err, tenancy.ReasonDeleting) {
		return
	}
	e := w.engine
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), e.LeaderTimeout)
	defer cancel()
	entry := uint64(r.Revision) - e.Machine.Store().System().Base
	err := e.Machine.WaitApplied(ctx, entry)
	if err == nil {
		err = e.extendPurges(ctx, graph.Tenant(c.Tenant), checkedAt, entry)
	}
	if err != nil {
		e.Logger.Warn(lateWriteWarning, "error", err)
	}
}

const lateWriteWarning = "a write to an erased session may remain in the Raft log; `memory-graph erase subject KEY=VALUE --deleted` purges it"

// purgeAbandonedWrite is purgeLateWrite for a command whose caller stopped waiting during an erasure. Its log index is
// unknown, so a command without effect is committed after it, and the purge covers that.
func (w *Write) purgeAbandonedWrite(ctx context.Context, c *logpb.Command, checkedAt uint64, cause error) {
	e := w.engine
	failure, ok := errors.AsType[*LogError](cause)
	mayCommit := ok && failure.Kind == Interrupted && !failure.NotProposed
	if !mayCommit || c.EncodedAt != 0 || !fsm.HasReferences(c) {
		return
	}
	overlaps := func(one *logpb.Erasure) bool {
		return graph.Tenant(one.OfTenant) == w.tenant && (one.Step == logpb.ErasureStep_ERASURE_STEP_DELETING || one.Index > checkedAt)
	}
	if all, err := ErasuresIn(e.Machine.Store()); err == nil && !slices.ContainsFunc(all, overlaps) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), e.LeaderTimeout)
	defer cancel()
	ctx = ForTenant(ctx, w.tenant) // the reply must not get the revision of the fence
	fence, err := e.ProposeInternal(ctx, w.tenant, &logpb.Command{Operation: &logpb.Command_RefuseMissing{
		RefuseMissing: &logpb.RefuseMissing{Message: "abandoned write"},
	}})
	if fence.Err != nil { // it was committed
		err = e.Barrier(ctx)
	}
	if err != nil {
		e.Logger.Warn(lateWriteWarning, "error", err)
		return
	}
	w.purgeLateWrite(ctx, c, checkedAt, fence)
}

// extendPurges makes every erasure whose purge index lies between checkedAt and entry purge up to entry, on all members
// again. An erasure that has no purge index yet is saved unchanged: its worker may have chosen a lower index already,
// and now fails its compare-and-set and chooses again.
func (e *Engine) extendPurges(ctx context.Context, t graph.Tenant, checkedAt, entry uint64) error {
	firstSeen := map[string]uint64{}
	for retry := true; retry; {
		retry = false
		all, err := ErasuresIn(e.Machine.Store())
		if err != nil {
			return err
		}
		for _, one := range all {
			change, seen := firstSeen[one.Name]
			firstSeen[one.Name] = one.Change
			switch deleting := one.Step == logpb.ErasureStep_ERASURE_STEP_DELETING; {
			case graph.Tenant(one.OfTenant) != t, deleting && seen && change != one.Change:
				continue
			case deleting:
			case checkedAt < one.Index && one.Index < entry:
				one.Index = e.Machine.Applied()
				one.Members = nil
			default:
				continue
			}
			if _, err := e.ProposeInternal(ctx, 0, SetErasure(one)); errors.Is(err, graph.Stale) {
				retry = true
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

// ErasuresIn returns the erasures that a store remembers.
func ErasuresIn(s *store.Store) ([]*logpb.Erasure, error) {
	snap := s.Snapshot()
	defer snap.Close()
	return snap.Erasures()
}

// SetErasure returns the command that saves an erasure.
func SetErasure(e *logpb.Erasure) *logpb.Command {
	return &logpb.Command{Operation: &logpb.Command_SetErasure{SetErasure: &logpb.SetErasure{Erasure: e}}}
}
