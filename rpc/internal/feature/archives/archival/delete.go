package archival

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

// Delete deletes the archives of a session. If the session was evicted, this deletes it permanently.
func (a *Archiver) Delete(ctx context.Context, sessionID string) error {
	s, err := a.config.Graph.State(ctx, sessionID)
	if err != nil {
		return err
	}
	unknown := 0
	if s.Archive.GetHold() == nil && a.config.MayDelete() == nil { // first, because a retry needs the session
		if unknown, err = a.deleteUnknown(ctx, map[string]bool{sessionID: true}); err != nil {
			return err
		}
	}
	switch {
	case s.Archive.GetArchiveId() != "":
		return a.DeleteSeen(ctx, s.Archive, nil)
	case unknown > 0:
		return nil
	}
	return &graph.Error{Kind: graph.NotFound, Message: fmt.Sprintf("session %s has no archive", sessionID), ResourceType: "session", ResourceName: sessionID}
}

// DeleteSeen is a conditional Delete: it is refused if the archival state is no longer state, or if p is not nil and no
// longer applies to the session.
func (a *Archiver) DeleteSeen(ctx context.Context, state *logpb.ArchiveState, p *logpb.RetentionPolicy) error {
	state, err := a.beginDelete(ctx, state, p)
	if err != nil {
		return err
	}
	return a.finishDelete(ctx, state)
}

// beginDelete takes a state to DELETING. From that step on, the archive cannot be restored.
func (a *Archiver) beginDelete(ctx context.Context, state *logpb.ArchiveState, p *logpb.RetentionPolicy) (*logpb.ArchiveState, error) {
	err := a.config.MayDelete()
	if err == nil && state.Step == restoring { // abort the restore first
		state, err = a.commitStepUnder(ctx, p, state, removed)
	}
	if err == nil && state.Step != deleting {
		state, err = a.commitStepUnder(ctx, p, state, deleting)
	}
	return state, err
}

// finishDelete deletes the archives of a state at DELETING and commits DELETED. An archive made since the state was
// read is unaffected, because the graph refuses a step from a stale state.
func (a *Archiver) finishDelete(ctx context.Context, state *logpb.ArchiveState) error {
	if err := a.deleteAll(ctx, state); err != nil {
		return fmt.Errorf("delete the archive of session %s: %w", state.SessionId, err)
	}
	next := proto.CloneOf(state)
	next.Step = deleted
	return a.config.Graph.Step(ctx, &logpb.SetArchive{State: next})
}

// deleteAll deletes the current and older archives of a state. If the vault's id was never recorded, it uses the
// archive id.
func (a *Archiver) deleteAll(ctx context.Context, state *logpb.ArchiveState) error {
	err := a.deleteIfAllowed(ctx, state.SessionId, cmp.Or(state.VaultId, state.ArchiveId))
	for _, old := range state.Older {
		err = errors.Join(err, a.deleteIfAllowed(ctx, state.SessionId, old.VaultId))
	}
	return err
}

// deleteIfAllowed deletes an archive of a session unless Config.MayDelete forbids it.
func (a *Archiver) deleteIfAllowed(ctx context.Context, sessionID, vaultID string) error {
	if err := a.config.MayDelete(); err != nil {
		return err
	}
	return a.deleteFromVault(ctx, sessionID, vaultID)
}

// deleteFromVault deletes an archive of a session. It keeps an archive that belongs to another session or tenant,
// since the vault may have returned a wrong id on upload.
func (a *Archiver) deleteFromVault(ctx context.Context, sessionID, vaultID string) error {
	m, err := a.config.Vault.Stat(ctx, vaultID)
	if err == nil && !isOf(ctx, m, sessionID) {
		a.config.Logger.Warn("not deleting an archive: it belongs to another session", "session", sessionID, "archive", vaultID, "of", m.SessionID)
		return nil
	}
	// Delete runs for a missing archive too: a bucket may hold a payload or old versions without a current record.
	if err == nil || errors.Is(err, vault.ErrNotFound) || isUnreadable(err) {
		err = a.config.Vault.Delete(ctx, vaultID)
	}
	if errors.Is(err, vault.ErrNotFound) {
		err = nil
	}
	a.config.Done("delete", err)
	return err
}

// partitionOld splits superseded archives into those to keep and those due for deletion. Due are the expired ones, and
// the oldest others while more than half of graph.MaxOldArchives remain. An archive with edges that exist nowhere else
// is never due; if the list fills up with those, the session cannot be archived again.
func partitionOld(older []*logpb.OldArchive, now int64) (left, due []*logpb.OldArchive) {
	needed := func(old *logpb.OldArchive) bool { return old.Edges || old.Until > now }
	tooMany := -graph.MaxOldArchives / 2
	for _, old := range older {
		if needed(old) {
			tooMany++
		}
	}
	for _, old := range older {
		switch {
		case !needed(old):
			due = append(due, old)
		case !old.Edges && tooMany > 0:
			due, tooMany = append(due, old), tooMany-1
		default:
			left = append(left, old)
		}
	}
	return left, due
}

// deleteOld deletes the superseded archives that are no longer needed. [Archiver.Tidy] retries any that fail.
func (a *Archiver) deleteOld(ctx context.Context, state *logpb.ArchiveState) error {
	left, due := partitionOld(state.Older, a.config.Now().UnixNano())
	if len(due) == 0 {
		return nil
	}
	s, err := a.config.Graph.State(ctx, state.SessionId)
	if err != nil || s.Archive.GetHold() != nil {
		return err
	}
	for _, old := range due {
		if err := a.deleteIfAllowed(ctx, state.SessionId, old.VaultId); err != nil {
			a.config.Logger.Warn("could not delete an old archive", "session", state.SessionId, "archive", old.VaultId, "error", err)
			left = append(left, old)
		}
	}
	if len(left) == len(state.Older) {
		return nil
	}
	next := proto.CloneOf(state)
	next.Older = left
	return a.config.Graph.Step(ctx, &logpb.SetArchive{State: next})
}

// getAndPrune gets a session that is about to be archived. If failed attempts have filled its list of older archives,
// it first deletes those that are due, as Tidy would later.
func (a *Archiver) getAndPrune(ctx context.Context, id string) (Session, error) {
	s, err := a.config.Graph.State(ctx, id)
	inGraph := slices.Contains([]logpb.ArchiveStep{planned, stored, verified, archived, restored}, s.Archive.GetStep())
	if err != nil || !inGraph || len(s.Archive.Older) < graph.MaxOldArchives {
		return s, err
	}
	if err := a.checkGCAllowed(ctx); err != nil {
		a.config.Logger.Warn("could not delete old archives", "session", id, "error", err)
		return s, nil
	}
	if err := a.deleteOld(ctx, s.Archive); err != nil {
		return s, err
	}
	return a.config.Graph.State(ctx, id)
}

// Tidy garbage-collects the vault. It deletes the archives of deleted sessions, finishes interrupted deletions and
// deletes superseded archives.
func (a *Archiver) Tidy(ctx context.Context) error { return a.tidy(ctx, a.forEachPage) }

// TidyStates is Tidy for some archival states.
func (a *Archiver) TidyStates(ctx context.Context, states []Archived) error {
	return a.tidy(ctx, func(_ context.Context, do func([]Archived) error) error { return do(states) })
}

func (a *Archiver) tidy(ctx context.Context, forEach func(context.Context, func([]Archived) error) error) error {
	if err := a.checkGCAllowed(ctx); err != nil {
		return err
	}
	var problems []error
	err := forEach(ctx, func(page []Archived) error {
		errs := make([]error, len(page))
		inParallel(ctx, len(page), workers, func(i int) { errs[i] = a.collectGarbage(ctx, page[i]) })
		for i, err := range errs {
			if err != nil && !errors.Is(err, graph.Stale) && len(problems) < maxProblems { // Stale: another caller is handling it
				problems = append(problems, fmt.Errorf("session %s: %w", page[i].State.SessionId, err))
			}
		}
		return ctx.Err()
	})
	return errors.Join(append(problems, err)...)
}

// checkGCAllowed returns an error if archives must not be deleted automatically now.
func (a *Archiver) checkGCAllowed(ctx context.Context) error {
	if err := a.config.MayDelete(); err != nil {
		return err
	}
	return a.VerifyIdentity(ctx)
}

// maxProblems limits the failures that Tidy reports.
const maxProblems = 10

// forEachPage calls do with all archival states, some at a time, and stops at the first error.
func (a *Archiver) forEachPage(ctx context.Context, do func([]Archived) error) error {
	for after := graph.Position(0); ; {
		page, next, err := a.config.Graph.Archives(ctx, after)
		if err == nil {
			err = do(page)
		}
		if err != nil || next == 0 {
			return err
		}
		after = next
	}
}

// forEachArchive calls do with every archival state, and stops at the first error.
func (a *Archiver) forEachArchive(ctx context.Context, do func(Archived) error) error {
	return a.forEachPage(ctx, func(page []Archived) error {
		for _, one := range page {
			if err := do(one); err != nil {
				return err
			}
		}
		return nil
	})
}

func (a *Archiver) collectGarbage(ctx context.Context, l Archived) error {
	switch {
	case l.Gone != 0 && a.MayBeUploading(l.State): // keep the state, or a late upload would be untracked
		return nil
	case l.Gone != 0:
		if err := a.deleteAll(ctx, l.State); err != nil {
			return err
		}
		return a.config.Graph.Forget(ctx, l.Gone, l.State)
	case l.State.Step == deleting:
		return a.finishDelete(ctx, l.State)
	}
	return a.deleteOld(ctx, l.State)
}
