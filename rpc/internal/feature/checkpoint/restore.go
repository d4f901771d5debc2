package checkpoint

import (
	"context"
	"errors"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

// withRestore serves a request. If its thread is archived and the caller may write, it restores the thread's session and
// serves the request again.
func withRestore[Request, Reply any](
	ctx context.Context, s *Service, req Request, serve func(context.Context, Request) (*Reply, error),
) (*Reply, error) {
	reply, err := serve(ctx, req)
	refusal, refused := errors.AsType[*graph.Error](err)
	isArchived := refused && refusal.Reason == graph.ReasonSessionArchived
	if !isArchived || txn.CallOf(ctx).Identity.Role < auth.Writer {
		return reply, err
	}
	if err := s.Restore(ctx, refusal.ResourceName); err != nil {
		return nil, err
	}
	return serve(ctx, req)
}
