package erase

// Late writes are refused only once the marks are stored. A call that Ada made before her erasure may leave a queue between the
// request and the marks, and create a session that the plan lacks. This file erases such sessions.

import (
	"cmp"
	"context"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// eraseRacing erases those sessions, and must run after the marks are stored. Each session gets a separate erasure,
// because the replay of a receipt keeps the sessions that were created after its erasure began.
func (a *Service) eraseRacing(ctx context.Context, p *erasurePlan) error {
	if !p.draft.IsSubjectRequest() {
		return nil
	}
	tenant := graph.Tenant(p.OfTenant)
	ctx = txn.WithCall(ctx, &txn.Call{Tenant: tenant, TenantName: p.TenantName})
	snap := a.Machine.Store().Snapshot()
	ids, err := p.racingSessions(txn.NewSnapshot(ctx, snap, tenant))
	snap.Close()
	if err != nil {
		return err
	}
	for _, id := range ids {
		if err := a.EraseLate(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// racingSessions returns the subject's sessions that the plan lacks, and that have a report dated before the erasure.
func (p *erasurePlan) racingSessions(st *txn.Snapshot) (ids []string, _ error) {
	planned := p.sessionIDs()
	source, err := ownership.Open(st)
	if err != nil {
		return nil, err
	}
	for n, err := range source.SessionsChangedAfter(graph.Revision(p.BeganAt)) {
		if err != nil {
			return nil, err
		}
		metadata, digests, err := subject.Entries(st.Graph, n.Node)
		if err != nil {
			return nil, err
		}
		if planned[n.Id] || !namesSubject(p.Erasure, &p.draft, metadata, digests) {
			continue
		}
		racing, err := hasReportBefore(st, n.Record.Position, time.Unix(0, p.Started))
		if err != nil {
			return nil, err
		}
		if racing {
			ids = append(ids, n.Id)
		}
	}
	return ids, nil
}

func hasReportBefore(st *txn.Snapshot, session graph.Position, limit time.Time) (bool, error) {
	for _, kind := range []pb.NodeType{stored.ResponseType, stored.SpanType} {
		for n, err := range stored.Walk(st.Graph, graph.Walk{Session: session, Type: kind}) {
			if err != nil {
				return false, err
			}
			r := n.GetRecording()
			date := cmp.Or(r.GetCall().GetStartTime(), r.GetSpan().GetStartTime(), n.GetResponse().GetTimestamp())
			// An undated response has the time of its creation.
			if date != nil && date.AsTime().Before(limit) && !date.AsTime().Equal(n.CreatedAt.AsTime()) {
				return true, nil
			}
		}
	}
	return false, nil
}
