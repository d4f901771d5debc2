package transfer

// This file treats the users of imported sessions by the same rules as the users of recorded sessions.

import (
	"context"
	"errors"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/erased"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// checkErased refuses the records that an erasure would have removed. The kind is NotFound, because importers of
// earlier releases skip such a record, and stop at a failed precondition.
func (s *Service) checkErased(ctx context.Context, nodes []*pb.Node) error {
	hasSubjects := func(n *pb.Node) bool { return n.GetSession() != nil || graph.OriginOf(n) != nil }
	if !slices.ContainsFunc(nodes, hasSubjects) {
		return nil
	}
	return txn.ViewDraft(ctx, s.Engine, func(d *txn.Draft) error {
		d.Txn.BeginImport()
		if !erased.HasMarks(d) {
			return nil
		}
		for i, n := range nodes {
			if refusal, ok := errors.AsType[*graph.Error](erased.CheckImported(d, n)); ok {
				return &graph.Error{Kind: graph.NotFound, Reason: refusal.Reason, Field: txn.At("nodes", i), Message: refusal.Message}
			}
		}
		return nil
	})
}

// addUsers adds users to stored sessions. It skips those that are missing, archived or under a legal hold.
func (s *Service) addUsers(ctx context.Context, users []*pb.ImportSessionUser) error {
	v := &request.Validator{Err: txn.AtMost("session_users", len(users), graph.MaxImportRecords)}
	for i, u := range users {
		v.Name(txn.At("session_users", i)+".user", u.User)
	}
	if v.Err != nil {
		return v.Err
	}
	t, err := s.Engine.Begin(ctx, nil)
	if err != nil {
		return err
	}
	return txn.RunDraft(t, func(d *txn.Draft) {
		for _, u := range users {
			session := d.Session(u.SessionId)
			if u.User == "" || session == nil || !session.Guarded {
				continue
			}
			d.OK(routing.AddUser(d, session, u.User))
		}
	})
}
