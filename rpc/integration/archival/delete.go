package archival

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenantctx"
)

// Delete deletes the archives of a session. If the session was evicted, this deletes it permanently.
func (a *Archiver) Delete(ctx context.Context, sessionID string) error {
	s, err := a.config.Graph.Look(ctx, sessionID)
	if err != nil {
		return err
	}
	if s.Archive.GetArchiveId() == "" {
		return &graph.Error{Kind: graph.NotFound, Message: fmt.Sprintf("session %s has no archive", sessionID), ResourceType: "session", ResourceName: sessionID}
	}
	return a.DeleteSeen(ctx, s.Archive, nil)
}

// DeleteSeen is a conditional Delete: it is refused if the archival state is no longer state, or if p is not nil and no
// longer applies to the session.
func (a *Archiver) DeleteSeen(ctx context.Context, state *logpb.ArchiveState, p *logpb.RetentionPolicy) error {
	err := a.config.MayDelete()
	if err != nil {
		return err
	}
	if state.Step == restoring { // abort the restore first
		if state, err = a.commitStepUnder(ctx, p, state, removed); err != nil {
			return err
		}
	}
	if state.Step != deleting { // from this step on, the archive cannot be restored
		if state, err = a.commitStepUnder(ctx, p, state, deleting); err != nil {
			return err
		}
	}
	return a.finishDelete(ctx, state)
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
	s, err := a.config.Graph.Look(ctx, state.SessionId)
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
	s, err := a.config.Graph.Look(ctx, id)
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
	return a.config.Graph.Look(ctx, id)
}

// Tidy garbage-collects the vault. It deletes the archives of deleted sessions, finishes interrupted deletions and
// deletes superseded archives.
func (a *Archiver) Tidy(ctx context.Context) error { return a.tidy(ctx, a.forEachArchive) }

// TidyStates is Tidy for some archival states.
func (a *Archiver) TidyStates(ctx context.Context, states []Archived) error {
	return a.tidy(ctx, func(_ context.Context, do func(Archived) error) error {
		for _, one := range states {
			if err := do(one); err != nil {
				return err
			}
		}
		return nil
	})
}

func (a *Archiver) tidy(ctx context.Context, forEach func(context.Context, func(Archived) error) error) error {
	if err := a.checkGCAllowed(ctx); err != nil {
		return err
	}
	var problems []error
	err := forEach(ctx, func(one Archived) error {
		if err := a.collectGarbage(ctx, one); err != nil && !errors.Is(err, graph.Stale) && len(problems) < maxProblems { // Stale: another caller is handling it
			problems = append(problems, fmt.Errorf("session %s: %w", one.State.SessionId, err))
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
	return a.Know(ctx)
}

// maxProblems limits the failures that Tidy reports.
const maxProblems = 10

// maxListedSessions is the most sessions whose archives are listed one by one. A bucket answers one request for each, or
// for each 1,000 archives of a full listing.
const maxListedSessions = 500

// Sought lists the vault and deletes every archive whose id belongs to one of the given deleted sessions. This finds
// archives that no state refers to because the uploader crashed before committing STORED.
func (a *Archiver) Sought(ctx context.Context, sessionIDs map[string]bool) error {
	selected := func(sessionID string) bool { return sessionIDs[sessionID] }
	if len(sessionIDs) > maxListedSessions {
		return a.deleteStrays(ctx, a.config.Vault.List(ctx), selected)
	}
	var prefixes []string
	for id := range sessionIDs {
		prefixes = append(prefixes, tenantctx.Prefix(ctx)+id+"-") // see archiveID
	}
	return a.deleteStrays(ctx, vault.ListPrefixes(ctx, a.config.Vault, prefixes), selected)
}

// deleteStrays is Sought for the listed archives of those sessions of the context's tenant that selected accepts.
func (a *Archiver) deleteStrays(ctx context.Context, listed iter.Seq2[string, error], selected func(sessionID string) bool) error {
	if err := a.Know(ctx); err != nil {
		return err
	}
	for id, err := range listed {
		if errors.Is(err, vault.ErrUnsupported) { // the erasure receipt states this limitation
			continue
		}
		if err != nil {
			return err
		}
		if sessionID, own := sessionOfArchive(ctx, id); own && selected(sessionID) {
			if err := a.deleteStray(ctx, sessionID, id); err != nil {
				return err
			}
		}
	}
	return nil
}

// deleteStray deletes an archive of a deleted session, unless it belongs to a newer session with the same id.
func (a *Archiver) deleteStray(ctx context.Context, sessionID, vaultID string) error {
	s, err := a.config.Graph.Look(ctx, sessionID)
	if err != nil && !errors.Is(err, graph.NotFound) {
		return err
	}
	later := s.Archive
	if later.GetArchiveId() == vaultID || later.GetVaultId() == vaultID || slices.ContainsFunc(later.GetOlder(), func(o *logpb.OldArchive) bool { return o.VaultId == vaultID }) {
		return nil
	}
	return a.deleteIfAllowed(ctx, sessionID, vaultID)
}

// forEachArchive calls do with every archival state, and stops at the first error.
func (a *Archiver) forEachArchive(ctx context.Context, do func(Archived) error) error {
	for after := graph.Position(0); ; {
		some, next, err := a.config.Graph.Archives(ctx, after)
		if err != nil {
			return err
		}
		for _, one := range some {
			if err := do(one); err != nil {
				return err
			}
		}
		after = next
		if after == 0 {
			return nil
		}
	}
}

func (a *Archiver) collectGarbage(ctx context.Context, l Archived) error {
	switch {
	case l.Gone != 0 && a.MayLand(l.State): // keep the state, or a late upload would be untracked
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
