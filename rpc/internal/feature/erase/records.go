package erase

// This file removes what an erasure covers outside its sessions.

import (
	"context"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
)

// hasDerivedMemories reports whether a memory names a session, which may no longer exist.
func hasDerivedMemories(st *txn.Snapshot, sessionID string) (bool, error) {
	for _, err := range st.Graph.Lookup(0, graph.ReferenceKey(sessionID)) {
		return err == nil, err
	}
	return false, nil
}

func (a remover) open(ctx context.Context, of *logpb.Erasure) *txn.Snapshot {
	return txn.NewSnapshot(ctx, a.machine.Store().Snapshot(), graph.Tenant(of.OfTenant))
}

// eraseRecords deletes the records outside sessions that an erasure covers. At its last call the erasure's sessions are
// gone, so no put can derive a new record from them. A put may still derive one from a record that is being deleted here,
// so it searches until it finds none.
func (a remover) eraseRecords(ctx context.Context, of *logpb.Erasure) error {
	s := subjectOf(of, erasure.DraftOf(of))
	s.InfersNoOwner = true
	for before := -1; len(s.Deleted) > before; {
		before = len(s.Deleted)
		if err := a.deleteOwned(ctx, of, &s); err != nil {
			return err
		}
	}
	return nil
}

// deleteOwned deletes the records outside sessions that a subject owns in the current state, and appends their ids to
// s.Deleted.
func (a remover) deleteOwned(ctx context.Context, of *logpb.Erasure, s *ownership.Subject) error {
	st := a.open(ctx, of)
	defer st.Close()
	findings, err := ownership.Find(st, *s)
	if err != nil {
		return err
	}
	removal := &memory.Removal{}
	isWaiting := erasure.DraftOf(of).AwaitsArchives()
	for _, f := range findings.All {
		if f.Type == stored.SessionType || f.SessionID != "" {
			continue
		}
		n, err := stored.Decode(st.Graph.NodeAt(f.Position))
		if err != nil {
			return err
		}
		if isWaiting && leadsToArchivedTask(findings, n) {
			continue
		}
		if f.Action == ownership.Review {
			err = a.removeName(ctx, st, n, s)
		} else {
			s.Deleted = append(s.Deleted, f.ID)
			if removal.Add(n, false) {
				err = a.proposeRemoval(ctx, st, removal)
				removal = &memory.Removal{}
			}
		}
		if err != nil {
			return err
		}
	}
	if len(removal.Writes) == 0 {
		return nil
	}
	return a.proposeRemoval(ctx, st, removal)
}

func (a remover) proposeRemoval(ctx context.Context, st *txn.Snapshot, removal *memory.Removal) error {
	removal.Erases = st.System().FeatureLevel >= graph.OptInEventsLevel // the replay on an older backup is below it
	return a.propose(ctx, st.Tenant, txn.WriteRecords(&removal.WriteRecords))
}

// removeName removes the subject's name from a store item that stays. The item keeps the subject's digest, so that an
// erasure with include_shared can still find it.
func (a remover) removeName(ctx context.Context, st *txn.Snapshot, n stored.Node, s *ownership.Subject) error {
	isSubject := func(name string) bool {
		return s.IsIn != nil && s.IsIn(nil, []string{st.Digester().DigestOfName(name)})
	}
	o := n.Recording.Ownership
	if !slices.ContainsFunc(o.GetUsers(), isSubject) {
		return nil
	}
	o.Users = slices.DeleteFunc(o.Users, isSubject)
	o.Shared = true
	return a.propose(ctx, st.Tenant, txn.WriteRecords(&logpb.WriteRecords{
		Nodes:  []*logpb.NodeCondition{{Id: n.Id, Digest: graph.NodeDigest(n.Record)}},
		Writes: []*logpb.RecordWrite{txn.Replace(n.Node)},
	}))
}

// EraseParts erases the calls and spans of an erasure from the sessions that stay, and moves the calls and spans of
// other subjects out of the erasure's sessions.
func (e Graph) EraseParts(ctx context.Context, of *logpb.Erasure) (*logpb.Erasure, error) {
	ctx = txn.ForTenant(ctx, graph.Tenant(of.OfTenant))
	p := storedPlan(e.service.Machine.Store(), of)
	s := subjectOf(of, p.draft)
	reads := &archiveReads{service: e.service}
	if !p.draft.AwaitsArchives() {
		s.ReadArchive = reads.reader(ctx)
	}
	if err := e.remover().eraseParts(ctx, of, s); err != nil {
		return nil, err
	}
	p.draft.HasParts = false
	p.addFailedReads(reads)
	return p.record(), nil
}

func (a remover) eraseParts(ctx context.Context, of *logpb.Erasure, s ownership.Subject) error {
	st := a.open(ctx, of)
	findings, err := ownership.Find(st, s)
	st.Close()
	if err != nil {
		return err
	}
	// A node is deleted before the nodes through which it is found, so that the next leader finds what an interruption
	// leaves.
	order := []pb.NodeType{stored.EntryType, stored.SpanType, stored.ResponseType}
	slices.SortStableFunc(findings.All, func(a, b *ownership.Finding) int { return slices.Index(order, a.Type) - slices.Index(order, b.Type) })
	for _, f := range findings.All {
		if f.SessionID == "" || f.Action == ownership.Review {
			continue
		}
		writes, err := a.planPart(ctx, of, f)
		for i := 0; i < len(writes) && err == nil; i++ {
			err = a.propose(ctx, st.Tenant, txn.WriteRecords(&logpb.WriteRecords{Writes: writes[i : i+1]}))
		}
		if err != nil {
			return fmt.Errorf("%s %s: %w", f.Kind(), f.ID, err)
		}
	}
	return nil
}

func (a remover) planPart(ctx context.Context, of *logpb.Erasure, f *ownership.Finding) ([]*logpb.RecordWrite, error) {
	st := a.open(ctx, of)
	defer st.Close()
	if f.Action == ownership.Erase {
		return record.PlanRemoval(st, f.ID)
	}
	return record.PlanRescue(st, f.ID, f.MoveTo, f.Action == ownership.Keep)
}
