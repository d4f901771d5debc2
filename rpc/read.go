package rpc

import (
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry/tracing"
)

const sessionType = pb.NodeType_NODE_TYPE_SESSION

// A readState is what a call reads: one snapshot of the store, restricted to the call's tenant. Long scans of its view
// stop when the call ends. The caller must close it.
type readState struct {
	*store.Snapshot
	view     graph.View
	tenant   graph.Tenant
	revision graph.Revision
}

// Policies returns the retention policies of the call's tenant. It hides the snapshot's method, which returns those of
// `default`.
func (st *readState) Policies() ([]*logpb.RetentionPolicy, error) {
	return st.TenantPolicies(st.tenant)
}

// beginRead is the read path: it waits for the consistency that the call asks for, then opens a snapshot.
func (s *Server) beginRead(ctx context.Context) (*readState, error) {
	if err := s.awaitConsistency(ctx); err != nil {
		return nil, err
	}
	return s.openSnapshot(ctx)
}

// openSnapshot opens the current state of this node and makes its revision that of the reply.
func (s *Server) openSnapshot(ctx context.Context) (*readState, error) {
	snap := s.machine.Store().Snapshot()
	if err := snap.Err(); err != nil {
		snap.Close()
		return nil, err
	}
	if err := s.recheckTenant(callOf(ctx)); err != nil {
		snap.Close()
		return nil, err
	}
	view := snap.View(tenantOf(ctx))
	view.Watch(ctx.Err)
	st := &readState{Snapshot: snap, view: view, tenant: tenantOf(ctx), revision: fsm.Revision(snap.System())}
	callOf(ctx).setRevision(st.revision)
	return st, nil
}

// awaitConsistency waits until the state of this node satisfies the call's consistency level and minimum revision. A
// linearizable read waits for a read index, a bounded read may use an earlier one, and a local read needs none.
func (s *Server) awaitConsistency(ctx context.Context) error {
	c := callOf(ctx)
	if err := s.awaitBootstrap(ctx); err != nil {
		return err
	}
	if c.consistency != local {
		staleness := c.staleness
		if c.consistency == linearizable {
			staleness = 0
		}
		ctx, end := tracing.Span(ctx, "read index")
		err := s.retryUntilLeader(ctx, func(ctx context.Context) error { return s.log.Barrier(ctx, staleness) })
		end(err)
		if err != nil {
			return err
		}
	}
	return s.awaitMinRevision(ctx)
}

// awaitMinRevision waits until this node has applied the revision that the caller has already seen.
func (s *Server) awaitMinRevision(ctx context.Context) error {
	r := callOf(ctx).minRevision
	if r == 0 || seeded.IgnoreMinRevision {
		return nil
	}
	return s.retryUntilLeader(ctx, func(ctx context.Context) error {
		err := s.machine.WaitRevision(ctx, r)
		if err != nil && ctx.Err() != nil {
			return &LogError{Kind: Interrupted, NotProposed: true, Err: err}
		}
		return err
	})
}

// nodeOf reads a node by id.
func nodeOf(v graph.View, resource, label, id string) (*pb.Node, graph.NodeRecord, error) {
	rec, ok, err := v.NodeByID(id)
	if err != nil {
		return nil, rec, err
	}
	if !ok {
		return nil, rec, notFound(resource, label, id)
	}
	n, err := graph.Present(v, rec)
	return n, rec, err
}

// sessionOf reads a session by id.
func sessionOf(v graph.View, id string) (*pb.Session, graph.NodeRecord, error) {
	n, rec, err := nodeOf(v, "session", "Session", id)
	if err == nil && n.GetSession() == nil {
		err = notFound("session", "Session", id)
	}
	return n.GetSession(), rec, err
}
