package archival

// This file deletes archives that no archival state refers to. It finds them by the session id in their ids.

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenantctx"
)

// maxListedSessions is the most sessions whose archives are listed one by one. A bucket answers one request for each, or
// for each 1,000 archives of a full listing.
const maxListedSessions = 500

// Sought lists the vault and deletes every archive whose id belongs to one of the given deleted sessions. This finds
// archives that no state refers to because the uploader crashed before committing STORED.
func (a *Archiver) Sought(ctx context.Context, sessionIDs map[string]bool) error {
	if err := a.VerifyIdentity(ctx); err != nil {
		return err
	}
	_, err := a.deleteStrays(ctx, a.listOf(ctx, sessionIDs), func(sessionID, _ string) bool { return sessionIDs[sessionID] })
	return err
}

// deleteUnknown deletes and counts the archives of some sessions that the source of a restored graph made after the
// backup. It does nothing on any other graph, whose unknown archives belong to its restored copies.
func (a *Archiver) deleteUnknown(ctx context.Context, sessionIDs map[string]bool) (int, error) {
	copiesFrom := a.config.Graph.CopiesFrom()
	if copiesFrom == 0 {
		return 0, nil
	}
	return a.deleteStrays(ctx, a.listOf(ctx, sessionIDs), func(sessionID, vaultID string) bool {
		revision, err := RevisionOf(vaultID)
		return sessionIDs[sessionID] && err == nil && revision < copiesFrom
	})
}

// listOf yields the ids of at least the archives of some sessions.
func (a *Archiver) listOf(ctx context.Context, sessionIDs map[string]bool) iter.Seq2[string, error] {
	if len(sessionIDs) > maxListedSessions {
		return a.config.Vault.List(ctx)
	}
	var prefixes []string
	for id := range sessionIDs {
		prefixes = append(prefixes, tenantctx.Prefix(ctx)+id+"-") // see archiveID
	}
	return vault.ListPrefixes(ctx, a.config.Vault, prefixes)
}

// deleteStrays deletes and counts the listed archives of the context's tenant that selected accepts, unless a session
// refers to them.
func (a *Archiver) deleteStrays(ctx context.Context, listed iter.Seq2[string, error], selected func(sessionID, vaultID string) bool) (int, error) {
	var ids []string
	for id, err := range listed {
		if errors.Is(err, vault.ErrUnsupported) { // the erasure receipt states this limitation
			continue
		}
		if err != nil {
			return 0, err
		}
		if sessionID, own := sessionOfArchive(ctx, id); own && selected(sessionID, id) {
			ids = append(ids, id)
		}
	}
	errs := make([]error, len(ids))
	inParallel(ctx, len(ids), workers, func(i int) { errs[i] = a.deleteStray(ctx, ids[i]) })
	return len(ids), cmp.Or(append(errs, ctx.Err())...)
}

// deleteStray deletes an archive, unless the session with the id in it refers to it.
func (a *Archiver) deleteStray(ctx context.Context, vaultID string) error {
	sessionID, _ := sessionOfArchive(ctx, vaultID)
	s, err := a.config.Graph.State(ctx, sessionID)
	if err != nil && !errors.Is(err, graph.NotFound) {
		return err
	}
	isOlder := slices.ContainsFunc(s.Archive.GetOlder(), func(o *logpb.OldArchive) bool { return o.VaultId == vaultID })
	if isOlder || s.Archive.GetArchiveId() == vaultID || s.Archive.GetVaultId() == vaultID {
		return nil
	}
	return a.deleteIfAllowed(ctx, sessionID, vaultID)
}

// markExpiring marks the sessions of a page before they expire, so that a later leader finds their unknown archives too.
func (a *Archiver) markExpiring(ctx context.Context, due []Due) error {
	if a == nil || a.config.Graph.CopiesFrom() == 0 {
		return nil
	}
	return a.config.Graph.MarkExpiring(ctx, Going(due))
}

// deleteUnknownOfExpired is deleteUnknown for the sessions of a sweep. At a tenant's first sweep, and after a failure, it
// lists the whole vault for those of earlier sweeps.
func (r *Retention) deleteUnknownOfExpired(ctx context.Context, expired []string) error {
	a := r.Archiver
	_, isCaughtUp := r.caughtUp.LoadAndDelete(tenantctx.Prefix(ctx))
	if a.config.Graph.CopiesFrom() == 0 {
		return nil
	}
	if err := a.checkGCAllowed(ctx); err != nil {
		if len(expired) == 0 { // a pause alone is no failure
			return nil
		}
		return err
	}
	if !isCaughtUp {
		earlier, err := a.expiredInVault(ctx)
		if err != nil {
			return err
		}
		expired = append(expired, earlier...)
	}
	ids := map[string]bool{}
	for _, id := range expired {
		ids[id] = true
	}
	if len(ids) > 0 {
		if _, err := a.deleteUnknown(ctx, ids); err != nil {
			return err
		}
	}
	r.caughtUp.Store(tenantctx.Prefix(ctx), true)
	return nil
}

// expiredInVault returns the ids of the expired sessions that have an archive.
func (a *Archiver) expiredInVault(ctx context.Context) ([]string, error) {
	var ids []string
	for id, err := range a.config.Vault.List(ctx) {
		if err != nil && !errors.Is(err, vault.ErrUnsupported) {
			return nil, err
		}
		if sessionID, own := sessionOfArchive(ctx, id); own {
			ids = append(ids, sessionID)
		}
	}
	return a.config.Graph.Expired(ctx, ids)
}
