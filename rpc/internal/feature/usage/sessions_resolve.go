package usage

// This file gives the reads of other features access to the session index.

import (
	"context"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
)

// OpenSessions implements [selection.Index].
func (u *Service) OpenSessions(ctx context.Context, m selection.Metadata) (selection.Read, error) {
	st, rows, err := u.Graph.OpenDerived(ctx, Name)
	if err != nil {
		return selection.Read{}, err
	}
	r := &Reader{View: st.Graph, Rows: rows.Tx, lookup: *st.NewLookup()}
	sessions, complete, err := r.listSessions(ctx, m, allTime)
	if err != nil {
		rows.Close()
		return selection.Read{}, err
	}
	scope := selection.NewScope(st.Graph, &r.lookup, m)
	if complete {
		scope.SetSessions(sessions)
	}
	return selection.Read{State: st, Scope: scope, Rows: rows.Tx, Close: rows.Close}, nil
}

// Resolve returns the records that a text refers to.
func (u *Service) Resolve(ctx context.Context, req *pb.ResolveRequest) (*pb.ResolveResponse, error) {
	defer u.Graph.TimeRead()()
	if err := u.Graph.AwaitConsistency(ctx); err != nil {
		return nil, err
	}
	return selection.Resolve(ctx, u.Graph, u.OpenSessions, req)
}
