package rpc

import (
	"context"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/console"
)

// ConsoleTask is the argument of the function Evaluate of [Commands].
type ConsoleTask = console.Task

// authorizeConsoleWork implements [console.Config.AuthorizeWork]. Work records its model calls as asides, so it needs what
// RecordAside needs, and a refusal is audited as one of that method.
func (s *Server) authorizeConsoleWork(request context.Context) (console.Launcher, error) {
	const method = graphgrpc.CallService_RecordAside_FullMethodName
	md, _ := metadata.FromOutgoingContext(request)
	incoming := metadata.NewIncomingContext(metadata.NewOutgoingContext(request, nil), md)
	c := newCall(method)
	_, _, err := s.serveUnary(incoming, method, &pb.RecordAsideRequest{ValidateOnly: true}, func(ctx context.Context, _ any) (any, error) {
		caller := txn.CallOf(ctx)
		c.Identity = caller.Identity
		c.Tenant, c.TenantName = caller.Tenant, caller.TenantName
		return &pb.RecordAsideResponse{}, nil
	})
	if err != nil {
		return nil, err
	}
	// The work inherits only the visitor's identity. The request's read index, above all, would make its reads stale.
	ctx := s.stop
	if visitor, ok := peer.FromContext(request); ok {
		ctx = peer.NewContext(ctx, visitor)
	}
	return func(auditMethod string, nodeIDs []string, work func(context.Context) error) error {
		c.Method = auditMethod
		audited := s.newAuditedCall(incoming, c, auditAct)
		if err := audited.observe(&pb.BatchGetNodesRequest{NodeIds: nodeIDs}); err != nil {
			audited.finish(err)
			st, _ := toStatus(err)
			return st
		}
		audited.ctx = ctx
		run := stage{"work", func(ctx context.Context, _ *call, _ chain) error { return work(metadata.NewOutgoingContext(ctx, md)) }}
		s.streams.Go(func() { audited.finish(s.recoverPanics(ctx, c, chain{run})) })
		return nil
	}, nil
}
