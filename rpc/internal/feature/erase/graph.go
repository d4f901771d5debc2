package erase

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

var _ erasure.Graph = Graph{}

// Graph is the graph as the erasure worker needs it.
type Graph struct{ service *Service }

// Graph returns the graph for the erasure worker.
func (a *Service) Graph() Graph { return Graph{a} }

// Version changes whenever the erasures may have changed.
func (e Graph) Version() uint64 { return e.service.Machine.Store().ErasuresVersion() }

// All returns the erasures that the graph remembers.
func (e Graph) All() ([]*logpb.Erasure, error) {
	return txn.ErasuresIn(e.service.Machine.Store())
}

func deleteErased(s *logpb.ErasedSession) *logpb.Command {
	return &logpb.Command{Operation: &logpb.Command_DeleteSession{DeleteSession: &logpb.DeleteSession{SessionId: s.Id, Position: s.Position}}}
}

// Save replaces the state of an erasure by a newer one.
func (e Graph) Save(ctx context.Context, next *logpb.Erasure) (*logpb.Erasure, error) {
	if _, err := e.service.Engine.ProposeInternal(ctx, 0, txn.SetErasure(next)); err != nil {
		return nil, err
	}
	all, err := e.All()
	for _, now := range all {
		if now.Name == next.Name {
			return now, err
		}
	}
	return nil, errors.Join(err, fmt.Errorf("erasure %s no longer exists", next.Name))
}

// Delete deletes a session and its archives, if they still exist.
func (e Graph) Delete(ctx context.Context, of *logpb.Erasure, s *logpb.ErasedSession) error {
	tenant := graph.Tenant(of.OfTenant)
	ctx = txn.ForTenant(ctx, tenant)
	state, a, err := e.remover().sessionState(tenant, s)
	if err != nil || state == 0 {
		return err
	}
	archiver, noVault := e.service.Archiver()
	if a.GetArchiveId() != "" && noVault != nil {
		return noVault
	}
	if isOnlyInVault(a) {
		if err := archiver.VerifyIdentity(ctx); err != nil {
			return err
		}
		return archiver.DeleteSeen(ctx, a, nil)
	}
	_, err = e.service.Engine.ProposeInternal(ctx, tenant, deleteErased(s))
	return err
}

// isOnlyInVault reports whether a session must be deleted through the vault.
func isOnlyInVault(a *logpb.ArchiveState) bool {
	return stored.IsEvicted(a) || a.GetStep() == logpb.ArchiveStep_ARCHIVE_STEP_DELETING
}

// Gone reports whether no row and no archive is left of the sessions of an erasure. That of a whole tenant lists no
// sessions, so Gone first deletes what the tenant has.
func (e Graph) Gone(ctx context.Context, of *logpb.Erasure) (bool, error) {
	ctx = txn.ForTenant(ctx, graph.Tenant(of.OfTenant))
	if of.WholeTenant {
		if done, err := e.emptyTenant(ctx, of); err != nil || !done {
			return false, err
		}
	}
	snap := e.service.Machine.Store().Snapshot()
	release := sync.OnceFunc(snap.Close) // before each call of the vault, which must not delay the purge of another erasure
	defer release()
	if sweeping, err := awaitsSweep(snap, of); err != nil || sweeping {
		return false, err
	}
	whole, ids := snap.Whole(graph.Tenant(of.OfTenant)), map[string]bool{}
	archiver, noVault := e.service.Archiver()
	var orphans []archival.Archived
	for _, s := range of.Sessions {
		_, there, err := whole.NodeAt(graph.Position(s.Position))
		if err != nil || there {
			return false, err
		}
		a, err := whole.Archive(graph.Position(s.Position))
		if err != nil {
			return false, err
		}
		switch {
		case a == nil:
		case noVault != nil:
			return false, noVault
		case archiver.MayBeUploading(a):
			return false, nil
		default:
			orphans = append(orphans, archival.Archived{Gone: graph.Position(s.Position), State: a})
		}
		ids[s.Id] = true
	}
	if len(orphans) > 0 {
		release()
		return false, archiver.TidyStates(ctx, orphans)
	}
	if of.AllDeleted {
		switch left, err := orphaned(snap, graph.Tenant(of.OfTenant)); {
		case err != nil:
			return false, err
		case left && noVault != nil:
			return false, noVault
		case left:
			release()
			return false, archiver.Tidy(ctx)
		}
	}
	release()
	if of.WholeTenant {
		err := e.deleteStrayArchives(ctx)
		return err == nil, err
	}
	if noVault != nil || len(ids) == 0 {
		return true, nil
	}
	err := archiver.Sought(ctx, ids)
	return err == nil, err
}

// awaitsSweep reports whether a tombstone may still hide rows of an erasure. Those of archivals that began after the
// erasure do not count, because a long sweep of large sessions leaves no moment without one.
func awaitsSweep(snap *store.Snapshot, of *logpb.Erasure) (bool, error) {
	if of.AllDeleted {
		_, sweeping, err := snap.TenantWithTombstone()
		return sweeping, err
	}
	tombstones, view, err := snap.Tombstones(graph.Tenant(of.OfTenant))
	if err != nil {
		return false, err
	}
	for _, d := range tombstones {
		if d.Restoring {
			continue
		}
		if !d.Archived {
			return true, nil
		}
		state, err := view.Archive(d.Position)
		if err != nil {
			return false, err
		}
		if planned, err := archival.RevisionOf(state.GetArchiveId()); err != nil || planned <= of.BeganAt {
			return true, nil
		}
	}
	return false, nil
}

// orphaned reports whether the vault may have an archive of a deleted session.
func orphaned(snap *store.Snapshot, t graph.Tenant) (bool, error) {
	whole := snap.Whole(t)
	for row, err := range snap.Archives(t, 0) {
		if err != nil {
			return false, err
		}
		if _, there, err := whole.NodeAt(row.Session); err != nil || !there {
			return err == nil, err
		}
	}
	return false, nil
}

// EraseTraces deletes the memories of an erasure, and removes the ids of its sessions from events and outcomes.
func (e Graph) EraseTraces(ctx context.Context, of *logpb.Erasure) error {
	return e.remover().eraseTraces(ctx, graph.Tenant(of.OfTenant), of)
}

// Now returns the position and the identity of the current state.
func (e Graph) Now() erasure.State {
	sys := e.service.Machine.Store().System()
	now := erasure.State{
		Index: sys.Applied, Digest: fsm.Digest(sys), Cluster: sys.ClusterID, Lineage: fmt.Sprintf("%08x", sys.Lineage),
		Revision: uint64(fsm.Revision(sys)), Secret: sys.Key[:],
	}
	if sys.Base > 0 {
		now.Before = sys.Base - fsm.RevisionLeap/2
	}
	return now
}
