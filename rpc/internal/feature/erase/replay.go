package erase

// A restore would undo an erasure: Monday's backup still has Ada, who was erased on Tuesday. This file replays erasures: it applies
// them again to a graph that was restored from a backup taken before them.

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// A remover removes erased sessions from a state machine, on a server or offline: their records, and their ids in
// events and idempotency records.
type remover struct {
	machine *fsm.Machine
	// propose applies a command and returns its refusal, if any.
	propose func(context.Context, graph.Tenant, *logpb.Command) error
}

func (e Graph) remover() remover {
	return remover{e.service.Machine, func(ctx context.Context, t graph.Tenant, c *logpb.Command) error {
		_, err := e.service.Engine.ProposeInternal(ctx, t, c)
		return err
	}}
}

// Again replays the erasures of receipts, and the erasures that were in progress when the backup was taken. When it
// returns nil, their sessions are in no read, event or new backup. The worker then completes them like any other
// erasure.
func (e Graph) Again(ctx context.Context, all []receipt.Receipt) error {
	s, engine := e.service, e.service.Engine
	s.replaying.Lock()
	defer s.replaying.Unlock()
	if err := engine.AwaitConsistency(ctx); err != nil {
		return err
	}
	restoreRevision := e.Now().Before // above every revision from before the restore
	done, err := e.remover().replay(ctx, all, restoreRevision)
	if done.Sessions > 0 {
		e.service.Logger.Info("erased sessions again that the restored backup contained", "erasures", done.Erasures, "sessions", done.Sessions)
	}
	for _, id := range done.Held {
		e.service.Logger.Warn("a session of an unfinished erasure stays until its legal hold is released", "session", id)
	}
	return err
}

// Replay is the result of applying erasures to a restored graph.
type Replay struct {
	// Erasures counts the erasures that had records to remove or late writes to refuse. Sessions counts the sessions
	// that were removed.
	Erasures, Sessions int
	// Held lists the sessions that remain because their erasure never finished and they are under a legal hold.
	Held []string
}

// maxReplayRecords is the most unfinished erasures that a replay leaves in the state. It is below the limit of the
// state, so that new erasures can still start. A replay applies any further erasures without storing a record of them:
// the disk purges of the recorded erasures remove their data too.
const maxReplayRecords = graph.MaxErasures - 32

// replay applies the erasures of the receipts that the state has no record of, and continues the recorded erasures that
// began before the given revision. It records each erasure before it deletes, so it can resume after a crash.
func (a remover) replay(ctx context.Context, receipts []receipt.Receipt, before uint64) (done Replay, err error) {
	if receipts, err = a.replayTenants(ctx, receipts); err != nil {
		return done, err
	}
	known, err := txn.ErasuresIn(a.machine.Store())
	if err != nil {
		return done, err
	}
	byName := mergeReceipts(receipts)
	unfinished := 0
	unknown := maps.Clone(byName)
	var pending []*logpb.Erasure
	replaced := map[string]uint64{}
	for _, e := range known {
		if erasure.DraftOf(e).AwaitsArchives() && !byName[e.Name].Finished.IsZero() {
			replaced[e.Name] = e.Change // only its receipt has the marks from the archives
			continue
		}
		delete(unknown, e.Name)
		if e.Step != logpb.ErasureStep_ERASURE_STEP_DONE {
			unfinished++
		}
		if e.Step == logpb.ErasureStep_ERASURE_STEP_DELETING && e.BeganAt < before && erasure.DraftOf(e).DeletedRevision == 0 {
			pending = append(pending, e)
		}
	}
	if err := a.keepReplayedMarks(ctx, byName, pending); err != nil {
		return done, err
	}
	planned, err := a.plan(ctx, unknown)
	if err != nil {
		return done, err
	}
	freeRecords := max(0, maxReplayRecords-unfinished)
	for _, e := range planned[:min(len(planned), freeRecords)] {
		record := proto.CloneOf(e)
		record.Change = replaced[e.Name]
		record.Sessions = record.Sessions[:min(len(e.Sessions), graph.MaxErasedSessions)]
		if err := a.propose(ctx, 0, txn.SetErasure(record)); err != nil {
			return done, fmt.Errorf("erasure %s: %w", e.Name, err)
		}
	}
	return a.remove(ctx, append(pending, planned...), byName)
}

// mergeReceipts returns one receipt per erasure. There may be several: the request, the receipt, and the receipts of
// earlier replays, which list only the sessions that their backups contained.
func mergeReceipts(all []receipt.Receipt) map[string]receipt.Receipt {
	byName := map[string]receipt.Receipt{}
	for _, r := range all {
		other, found := byName[r.Erasure]
		sessions := slices.Concat(r.Sessions, other.Sessions)
		otherFinishedFirst := !other.Finished.IsZero() && (r.Finished.IsZero() || other.Finished.Before(r.Finished))
		if found && otherFinishedFirst {
			r = other
		}
		r.Sessions = slices.Compact(slices.Sorted(slices.Values(sessions)))
		byName[r.Erasure] = r
	}
	return byName
}

// remove deletes the sessions of erasures with all their rows, and removes their ids from events and idempotency
// records. It then marks each erasure as deleted, unless a legal hold has kept one of its sessions.
func (a remover) remove(ctx context.Context, all []*logpb.Erasure, receipts map[string]receipt.Receipt) (done Replay, err error) {
	done.Erasures = len(all)
	if len(all) == 0 {
		return done, nil
	}
	byTenant := map[graph.Tenant][]*logpb.Erasure{}
	drafts := map[string]erasure.Draft{} // of the erasures that no legal hold has blocked
	for _, e := range all {
		t := graph.Tenant(e.OfTenant)
		draft := erasure.DraftOf(e)
		heldBefore := len(done.Held)
		byTenant[t] = append(byTenant[t], e)
		finished := receipts[e.Name].Finished
		if e.WholeTenant {
			sessions, archived, err := a.replayEmptyTenant(ctx, t)
			if err != nil {
				return done, fmt.Errorf("erasure %s of tenant %s: %w", e.Name, e.TenantName, err)
			}
			done.Sessions += sessions
			if archived && draft.SourceLineage == "" { // the erasure never finished in the source cluster
				draft.ArchivesUnknown = true
			}
		}
		if draft.HasParts {
			err := a.eraseParts(ctx, e, replayedSubject(e, draft))
			if err != nil {
				return done, fmt.Errorf("erasure %s: %w", e.Name, err)
			}
			draft.HasParts = false
		}
		for _, s := range e.Sessions {
			outcome, err := a.removeSession(ctx, t, s, finished)
			if err != nil {
				return done, fmt.Errorf("erasure %s: session %s: %w", e.Name, s.Id, err)
			}
			switch outcome {
			case sessionHeld:
				done.Held = append(done.Held, s.Id)
			case sessionDeleted, stubDeleted:
				done.Sessions++
				if outcome == stubDeleted && finished.IsZero() {
					draft.ArchivesUnknown = true
				}
			}
		}
		if len(done.Held) == heldBefore {
			drafts[e.Name] = draft
		}
	}
	if err := a.sweep(ctx); err != nil {
		return done, err
	}
	for _, t := range slices.Sorted(maps.Keys(byTenant)) {
		if err := a.eraseTraces(ctx, t, byTenant[t]...); err != nil {
			return done, err
		}
	}
	return done, a.markDeleted(ctx, drafts)
}

// markDeleted stores the drafts with the current revision, from which on no backup holds the erasures' data.
func (a remover) markDeleted(ctx context.Context, drafts map[string]erasure.Draft) error {
	recorded, err := txn.ErasuresIn(a.machine.Store())
	for _, e := range recorded {
		if draft, found := drafts[e.Name]; found && err == nil && e.Step == logpb.ErasureStep_ERASURE_STEP_DELETING {
			draft.DeletedRevision = uint64(fsm.Revision(a.machine.Store().System()))
			draft.Store(e)
			err = a.propose(ctx, 0, txn.SetErasure(e))
		}
	}
	return err
}

// A removal is the outcome of removeSession.
type removal int

const (
	sessionAbsent removal = iota
	sessionDeleted
	stubDeleted
	sessionHeld
)

// removeSession deletes one session. finished is when its erasure finished in the source cluster, or zero. It releases
// a legal hold from before that time: the source cluster released that hold too, or the erasure could not have
// finished.
func (a remover) removeSession(ctx context.Context, t graph.Tenant, s *logpb.ErasedSession, finished time.Time) (removal, error) {
	state, archive, err := a.sessionState(t, s)
	if err != nil || state == 0 {
		return sessionAbsent, err
	}
	if hold := archive.GetHold(); hold != nil {
		if finished.IsZero() || hold.Since > finished.UnixNano() {
			return sessionHeld, nil
		}
		release := &logpb.SetHold{SessionId: s.Id} // an empty reason releases the hold
		if err := a.propose(ctx, t, &logpb.Command{Operation: &logpb.Command_SetHold{SetHold: release}}); err != nil {
			return sessionHeld, err
		}
	}
	if state == graph.SessionArchived {
		return stubDeleted, a.removeStub(ctx, t, s)
	}
	return sessionDeleted, a.propose(ctx, t, deleteErased(s))
}

// removeStub deletes an archived session without the vault, which a restored cluster may not delete from yet. The stub
// holds the session's metadata, so it cannot wait. The worker later searches the vault by session id.
func (a remover) removeStub(ctx context.Context, t graph.Tenant, s *logpb.ErasedSession) error {
	next := map[logpb.ArchiveStep]logpb.ArchiveStep{
		logpb.ArchiveStep_ARCHIVE_STEP_RESTORING: logpb.ArchiveStep_ARCHIVE_STEP_REMOVED,
		logpb.ArchiveStep_ARCHIVE_STEP_DELETING:  logpb.ArchiveStep_ARCHIVE_STEP_DELETED,
	}
	for {
		if err := a.sweep(ctx); err != nil {
			return err
		}
		state, archive, err := a.sessionState(t, s)
		if err != nil || state == 0 || archive == nil {
			return err
		}
		archive.Step = cmp.Or(next[archive.Step], logpb.ArchiveStep_ARCHIVE_STEP_DELETING)
		if err := a.propose(ctx, t, &logpb.Command{Operation: &logpb.Command_SetArchive{SetArchive: &logpb.SetArchive{State: archive}}}); err != nil {
			return err
		}
	}
}

// sessionState returns the state of a session, 0 if it does not exist, and its archival state.
func (a remover) sessionState(t graph.Tenant, s *logpb.ErasedSession) (graph.SessionState, *logpb.ArchiveState, error) {
	snap := a.machine.Store().Snapshot()
	defer snap.Close()
	view, at := snap.View(t), graph.Position(s.Position)
	state, exists, err := view.Session(at)
	if err != nil || !exists {
		return 0, nil, err
	}
	archive, err := view.Archive(at)
	return state.State, archive, err
}

// sweep removes all rows under tombstones. They are hidden from reads, but a backup would contain them.
func (a remover) sweep(ctx context.Context) error {
	for {
		snap := a.machine.Store().Snapshot()
		t, pending, err := snap.TenantWithTombstone()
		snap.Close()
		if err != nil || !pending {
			return err
		}
		if err := a.propose(ctx, t, &logpb.Command{Operation: &logpb.Command_Sweep{Sweep: &logpb.Sweep{Limit: graph.MaxRowsPerApply}}}); err != nil {
			return err
		}
	}
}

// eraseTraces deletes the erasures' memories, system prompts and waiting parts, and removes the ids of their sessions
// from events and idempotency records. "Traces" means these leftover ids, as in [fsm.Machine.Traces], not traces of
// spans.
func (a remover) eraseTraces(ctx context.Context, t graph.Tenant, of ...*logpb.Erasure) error {
	// The entry for position 0 selects no session. It keeps the map from being empty, which would select all sessions.
	sessions := map[graph.Position]bool{0: false}
	since := graph.Revision(math.MaxUint64)
	began := fsm.Revision(a.machine.Store().System()) // a backup may end before the erasure began
	for _, e := range of {
		began = min(began, graph.Revision(e.BeganAt))
		if err := a.eraseRecords(ctx, e); err != nil {
			return err
		}
		if err := a.eraseSystemPrompts(ctx, e); err != nil {
			return err
		}
		if err := a.erasePending(ctx, t, e); err != nil {
			return err
		}
		if err := a.deleteList(ctx, e, erasure.DraftOf(e).Finishes); err != nil {
			return err
		}
		for _, s := range e.Sessions {
			sessions[graph.Position(s.Position)] = s.Position != 0
		}
		if len(e.Sessions) > 0 {
			since = min(since, graph.Revision(erasure.DraftOf(e).FirstRevision)) // 0 if it is unknown
		}
	}
	if err := a.eraseRecordEvents(ctx, t, began); err != nil {
		return err
	}
	revisions, err := revisionsOf(a.machine.Store(), t, sessions, since)
	if err != nil {
		return err
	}
	traces := a.machine.TracesIn(t, sessions, revisions)
	if slices.ContainsFunc(of, (*logpb.Erasure).GetAllDeleted) {
		traces = a.machine.Traces(t, nil)
	}
	for found, err := range traces {
		if err == nil {
			err = a.propose(ctx, t, &logpb.Command{Operation: &logpb.Command_EraseTraces{EraseTraces: found}})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
