package archival

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

// Delete deletes the archives of a session, and with them what only they have: a session that has left the graph is then gone for good.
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

// DeleteSeen is Delete as long as the archival has not gone on from a state, and the session is under the retention policy for which it goes, if it is for one.
func (a *Archiver) DeleteSeen(ctx context.Context, state *logpb.ArchiveState, p *logpb.RetentionPolicy) error {
	err := a.config.MayDelete()
	if err != nil {
		return err
	}
	if state.Step == restoring { // what has come back goes again
		if state, err = a.stepFor(ctx, p, state, removed); err != nil {
			return err
		}
	}
	if state.Step != deleting { // from here on nobody counts on it
		if state, err = a.stepFor(ctx, p, state, deleting); err != nil {
			return err
		}
	}
	return a.finish(ctx, state)
}

// finish deletes the archives of a state at DELETING. What was archived since that was read stays: the graph refuses a step from an older state.
func (a *Archiver) finish(ctx context.Context, state *logpb.ArchiveState) error {
	if err := a.dropAll(ctx, state); err != nil {
		return fmt.Errorf("delete the archive of session %s: %w", state.SessionId, err)
	}
	next := proto.CloneOf(state)
	next.Step = deleted
	return a.config.Graph.Step(ctx, &logpb.SetArchive{State: next})
}

// dropAll deletes the archive of a state, and those from before. Where it is not known how the vault calls it, it is called as it was handed over.
func (a *Archiver) dropAll(ctx context.Context, state *logpb.ArchiveState) error {
	err := a.drop(ctx, state.SessionId, cmp.Or(state.VaultId, state.ArchiveId))
	for _, old := range state.Older {
		err = errors.Join(err, a.drop(ctx, state.SessionId, old.VaultId))
	}
	return err
}

// drop deletes an archive of a session, unless archives are to stay.
func (a *Archiver) drop(ctx context.Context, sessionID, vaultID string) error {
	if err := a.config.MayDelete(); err != nil {
		return err
	}
	return a.remove(ctx, sessionID, vaultID)
}

// remove deletes an archive of a session. One of another session stays: a vault may have said a wrong id when it was stored.
func (a *Archiver) remove(ctx context.Context, sessionID, vaultID string) error {
	m, err := a.config.Vault.Stat(ctx, vaultID)
	if err == nil && m.SessionID != sessionID {
		a.config.Logger.Warn("what was to be deleted is the archive of another session, and stays", "session", sessionID, "archive", vaultID, "of", m.SessionID)
		return nil
	}
	if err == nil || errors.Is(err, archive.ErrFormat) || errors.Is(err, archive.ErrDamaged) {
		err = a.config.Vault.Delete(ctx, vaultID)
	}
	if errors.Is(err, vault.ErrNotFound) {
		err = nil
	}
	a.config.Done("delete", err)
	return err
}

// sortOld says which archives from before may go: those whose time is over, and the oldest of the others while these take more than half of the room.
// One that has edges that are nowhere else never does: when all have, the session stays in the graph.
func sortOld(older []*logpb.OldArchive, now int64) (left, due []*logpb.OldArchive) {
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

// dropOld deletes archives from before that nobody needs any more. What cannot be deleted now is tried again by [Archiver.Tidy].
func (a *Archiver) dropOld(ctx context.Context, state *logpb.ArchiveState) error {
	left, due := sortOld(state.Older, a.config.Now().UnixNano())
	if len(due) == 0 {
		return nil
	}
	s, err := a.config.Graph.Look(ctx, state.SessionId)
	if err != nil || s.Archive.GetHold() != nil {
		return err
	}
	for _, old := range due {
		if err := a.drop(ctx, state.SessionId, old.VaultId); err != nil {
			a.config.Logger.Warn("an old archive is not deleted", "session", state.SessionId, "archive", old.VaultId, "error", err)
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

// lookWithRoom looks at a session that is to be archived. Where tries that have failed have left as many archives as can be remembered, it deletes them first, as Tidy would later.
func (a *Archiver) lookWithRoom(ctx context.Context, id string) (Session, error) {
	s, err := a.config.Graph.Look(ctx, id)
	inGraph := slices.Contains([]logpb.ArchiveStep{planned, stored, verified, archived, restored}, s.Archive.GetStep())
	if err != nil || !inGraph || len(s.Archive.Older) < graph.MaxOldArchives {
		return s, err
	}
	if err := a.mayTidy(ctx); err != nil {
		a.config.Logger.Warn("old archives are not deleted", "session", id, "error", err)
		return s, nil
	}
	if err := a.dropOld(ctx, s.Archive); err != nil {
		return s, err
	}
	return a.config.Graph.Look(ctx, id)
}

// Tidy deletes from the vault what is to go: the archives of sessions that were deleted, those whose deletion was cut short, and old ones.
func (a *Archiver) Tidy(ctx context.Context) error {
	if err := a.mayTidy(ctx); err != nil {
		return err
	}
	var problems []error
	err := a.each(ctx, func(one Archived) error {
		if err := a.tidy(ctx, one); err != nil && !errors.Is(err, graph.Stale) && len(problems) < maxProblems { // a stale one somebody else sees to
			problems = append(problems, fmt.Errorf("session %s: %w", one.State.SessionId, err))
		}
		return ctx.Err()
	})
	return errors.Join(append(problems, err)...)
}

// mayTidy says why nothing is to be deleted by itself.
func (a *Archiver) mayTidy(ctx context.Context) error {
	if err := a.config.MayDelete(); err != nil {
		return err
	}
	return a.Know(ctx)
}

// maxProblems is how many archives that cannot be deleted are named.
const maxProblems = 10

// Sought deletes all archives of some sessions that are gone which the vault has under our names for them: one whose caller died between storing it and saying so is
// known to nobody.
func (a *Archiver) Sought(ctx context.Context, sessionIDs map[string]bool) error {
	if err := a.Know(ctx); err != nil {
		return err
	}
	for id, err := range a.config.Vault.List(ctx) {
		if errors.Is(err, vault.ErrUnsupported) { // the receipt of an erasure says so
			continue
		}
		if err != nil {
			return err
		}
		if at := strings.LastIndexByte(id, '-'); at > 0 && sessionIDs[id[:at]] {
			if err := a.dropStray(ctx, id[:at], id); err != nil {
				return err
			}
		}
	}
	return nil
}

// dropStray deletes an archive of a session that is gone, unless it is that of a later one with the same id.
func (a *Archiver) dropStray(ctx context.Context, sessionID, vaultID string) error {
	s, err := a.config.Graph.Look(ctx, sessionID)
	if err != nil && !errors.Is(err, graph.NotFound) {
		return err
	}
	later := s.Archive
	if later.GetArchiveId() == vaultID || later.GetVaultId() == vaultID || slices.ContainsFunc(later.GetOlder(), func(o *logpb.OldArchive) bool { return o.VaultId == vaultID }) {
		return nil
	}
	return a.drop(ctx, sessionID, vaultID)
}

// each calls do with all archives until it fails.
func (a *Archiver) each(ctx context.Context, do func(Archived) error) error {
	for behind := graph.Position(0); ; {
		some, next, err := a.config.Graph.Archives(ctx, behind)
		if err != nil {
			return err
		}
		for _, one := range some {
			if err := do(one); err != nil {
				return err
			}
		}
		if behind = next; behind == 0 {
			return nil
		}
	}
}

func (a *Archiver) tidy(ctx context.Context, l Archived) error {
	switch {
	case l.Gone != 0 && a.MayLand(l.State): // nobody would know of it
		return nil
	case l.Gone != 0:
		if err := a.dropAll(ctx, l.State); err != nil {
			return err
		}
		return a.config.Graph.Forget(ctx, l.Gone, l.State)
	case l.State.Step == deleting:
		return a.finish(ctx, l.State)
	}
	return a.dropOld(ctx, l.State)
}
