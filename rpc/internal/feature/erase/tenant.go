package erase

// This file deletes tenants. That is an erasure without a list of sessions: the worker empties the tenant's graph, and
// then purges the disks and signs a receipt as for any other.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
)

// DeleteTenant proposes the deletion of a tenant, unless a session is under a legal hold. The row t must not be newer
// than the state that is searched for holds: apply refuses the deletion if a hold has changed the row since.
func (a *Service) DeleteTenant(ctx context.Context, t *logpb.Tenant, name string) error {
	st, err := a.Engine.OpenSnapshot(ctx)
	if err != nil {
		return err
	}
	p := newErasurePlan(st, name, graph.Tenant(t.Id))
	p.Salt = newSalt()
	p.Subject = receipt.Subject(p.Salt, "tenant "+t.Name)
	held, holds, err := p.addTenant(st)
	st.Close()
	switch {
	case err != nil:
		return err
	case holds > 0:
		return &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonHeld, ResourceType: "session", ResourceName: held.SessionId, Message: fmt.Sprintf(
			"tenant %s cannot be deleted while sessions are under a legal hold: there are %d, among them %s (%s); see `memory-graph archive list --held --tenant %[1]s`",
			t.Name, holds, held.SessionId, held.Hold.Reason)}
	}
	_, err = a.Engine.ProposeInternal(ctx, 0, p.deleteTenant(t))
	return err
}

// deleteTenant returns the command that starts the plan's erasure of a tenant.
func (p *erasurePlan) deleteTenant(t *logpb.Tenant) *logpb.Command {
	p.TenantName = t.Name
	p.draft.FirstRevision = t.CreatedAfter + 1
	p.draft.Store(p.Erasure)
	return &logpb.Command{Operation: &logpb.Command_DeleteTenant{DeleteTenant: &logpb.DeleteTenant{Erasure: p.Erasure, Change: t.Change}}}
}

// addTenant extends the plan to its whole tenant, and counts the tenant's records, archived ones included. It returns
// the number of legal holds, and one of them.
func (p *erasurePlan) addTenant(st *txn.Snapshot) (held *logpb.ArchiveState, holds int, err error) {
	t := graph.Tenant(p.OfTenant)
	counts, err := txn.CountsOf(st.View(t))
	if err != nil {
		return nil, 0, err
	}
	p.WholeTenant = true
	p.AllDeleted = true
	p.TenantSessions = counts.Sessions
	p.Nodes = counts.Nodes
	p.Edges = counts.Edges
	if p.Memories, err = st.View(t).CountNodes(0, stored.MemoryType); err != nil {
		return nil, 0, err
	}
	for row, err := range st.Archives(t, 0) {
		if err != nil {
			return nil, 0, err
		}
		if row.State.Hold != nil {
			held = row.State
			holds++
		}
		if stored.IsEvicted(row.State) {
			p.Nodes += row.State.Nodes - 1 // the session itself is in the graph
			p.Edges += row.State.Edges
		}
	}
	return held, holds, nil
}

// DeletionsAtOnce is how many records of a tenant are deleted concurrently, so that their commands share log entries.
// It also bounds the tombstones that exist at a time.
const DeletionsAtOnce = 32

// deleteRecords passes all nodes of a type to remove, a page at a time, and sweeps after each page.
func (a remover) deleteRecords(ctx context.Context, t graph.Tenant, typ pb.NodeType, remove func([]*logpb.ErasedSession) error) error {
	walk := graph.Walk{Type: typ, OldestFirst: true}
	for {
		page, err := a.nextRecords(t, &walk)
		if err != nil || len(page) == 0 {
			return err
		}
		if err := errors.Join(remove(page), a.sweep(ctx)); err != nil {
			return err
		}
	}
}

// nextRecords returns the ids and positions of the next nodes of a walk, and advances it.
func (a remover) nextRecords(t graph.Tenant, walk *graph.Walk) (page []*logpb.ErasedSession, err error) {
	snap := a.machine.Store().Snapshot()
	defer snap.Close()
	view := snap.View(t)
	for entry, err := range view.Walk(*walk) {
		if err != nil || len(page) == DeletionsAtOnce {
			return page, err
		}
		n, err := stored.Decode(view.NodeAt(entry.Position))
		if err != nil {
			return nil, err
		}
		page = append(page, &logpb.ErasedSession{Id: n.Id, Position: uint64(entry.Position)})
		walk.From = &entry.Place
	}
	return page, nil
}

// A pageRunner calls do for each record of a page.
type pageRunner func(page []*logpb.ErasedSession, do func(*logpb.ErasedSession) error) error

func sequentially(page []*logpb.ErasedSession, do func(*logpb.ErasedSession) error) error {
	for _, record := range page {
		if err := do(record); err != nil {
			return err
		}
	}
	return nil
}

func concurrently(page []*logpb.ErasedSession, do func(*logpb.ErasedSession) error) error {
	errs := make([]error, len(page))
	var running panics.Group
	for i, record := range page {
		running.Go(func() { errs[i] = do(record) })
	}
	running.Wait()
	return cmp.Or(errs...)
}

// emptyTenant deletes the sessions of a tenant with deleteSession, and then its nodes outside sessions.
func (a remover) emptyTenant(ctx context.Context, t graph.Tenant, each pageRunner, deleteSession func(*logpb.ErasedSession) error) error {
	deleteNode := func(n *logpb.ErasedSession) error {
		return a.propose(ctx, t, &logpb.Command{Operation: &logpb.Command_DeleteNode{DeleteNode: &logpb.DeleteNode{NodeId: n.Id}}})
	}
	for _, typ := range append([]pb.NodeType{stored.SessionType}, stored.TypesOf(stored.Shared, stored.Trace, stored.Standalone, stored.Server)...) {
		remove := deleteNode
		if typ == stored.SessionType {
			remove = deleteSession
		}
		if err := a.deleteRecords(ctx, t, typ, func(page []*logpb.ErasedSession) error { return each(page, remove) }); err != nil {
			return err
		}
	}
	return nil
}

// emptyTenant is the worker's deletion of a whole tenant, in the graph, the vault and the registry. It reports whether
// the tenant's earlier erasures are done, because only then can their records be removed.
func (e Graph) emptyTenant(ctx context.Context, of *logpb.Erasure) (done bool, err error) {
	err = e.remover().emptyTenant(ctx, graph.Tenant(of.OfTenant), concurrently, func(s *logpb.ErasedSession) error {
		if forget := e.service.ForgetSession; forget != nil { // first: a deleted session cannot be listed again
			if _, err := forget(ctx, s.Id); err != nil {
				return fmt.Errorf("ask the registry to delete session %s: %w", s.Id, err)
			}
		}
		return e.Delete(ctx, of, s)
	})
	if err != nil {
		return false, err
	}
	all, err := e.All()
	return !slices.ContainsFunc(all, func(other *logpb.Erasure) bool {
		return other.OfTenant == of.OfTenant && !other.WholeTenant && other.Step != logpb.ErasureStep_ERASURE_STEP_DONE
	}), err
}

// endsTenant reports whether a tenant's deletion has begun. row is nil for `default`.
func endsTenant(row *logpb.Tenant) bool { return row.GetState() >= tenancy.Deleting }

func isBeingDeleted(st *txn.Snapshot) (bool, error) {
	row, err := st.Snapshot.Tenant(st.Tenant)
	return endsTenant(row), err
}

// deleteStrayArchives deletes the archives of the context's tenant that the graph does not know.
func (e Graph) deleteStrayArchives(ctx context.Context) error {
	if archiver, noVault := e.service.Archiver(); noVault == nil {
		return archiver.DeleteTenantArchives(ctx)
	}
	return nil // without a vault there are none
}

// replayTenants starts the deletion of each restored tenant that a receipt says was deleted. It returns the receipts
// that remain to be replayed: those of sessions, in tenants that stay.
func (a remover) replayTenants(ctx context.Context, receipts []receipt.Receipt) (rest []receipt.Receipt, err error) {
	byName := mergeReceipts(receipts)
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		if r := byName[name]; r.TenantDeleted {
			if err := a.replayDeletion(ctx, r); err != nil {
				return nil, fmt.Errorf("erasure %s of tenant %s: %w", name, r.Tenant, err)
			}
		}
	}
	snap := a.machine.Store().Snapshot()
	defer snap.Close()
	for _, r := range receipts {
		t, err := snap.Tenant(tenantOfReceipt(r))
		if err != nil {
			return nil, err
		}
		isDefaultTenant := r.TenantID == 0
		tenantStays := t != nil && t.State < tenancy.Deleting
		if isDefaultTenant || tenantStays {
			rest = append(rest, r)
		}
	}
	return rest, nil
}

func (a remover) replayDeletion(ctx context.Context, r receipt.Receipt) error {
	snap := a.machine.Store().Snapshot()
	defer snap.Close()
	t, err := snap.Tenant(tenantOfReceipt(r))
	if err != nil || t == nil || t.State >= tenancy.Deleting {
		return err
	}
	st := txn.NewSnapshot(ctx, snap, tenantOfReceipt(r))
	p := newReplayPlan(st, r, tenantOfReceipt(r))
	if _, _, err := p.addTenant(st); err != nil {
		return err
	}
	return a.propose(ctx, 0, p.deleteTenant(t))
}

// replayEmptyTenant deletes the records of a restored tenant without the vault, and returns the number of its sessions
// and whether any was archived. Its legal holds are void: the deletion could not have started before their release.
func (a remover) replayEmptyTenant(ctx context.Context, t graph.Tenant) (sessions int, archived bool, err error) {
	err = a.emptyTenant(ctx, t, sequentially, func(s *logpb.ErasedSession) error {
		// With the latest possible time as the end of the erasure, removeSession releases every hold.
		outcome, err := a.removeSession(ctx, t, s, time.Unix(0, math.MaxInt64))
		sessions++
		archived = archived || outcome == stubDeleted
		return err
	})
	return sessions, archived, err
}
