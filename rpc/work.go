package rpc

import (
	"cmp"
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

func isQueued(fullMethod string) bool { return workClasses[fullMethod] != admission.Unqueued }

// scheduleWork makes the requests of a call wait for their turn before they are decoded.
func (s *Server) scheduleWork(ctx context.Context, c *call, next chain) error {
	if !isQueued(c.fullMethod) {
		return next.run(ctx, c)
	}
	ctx, done := c.Ticket.Schedule(ctx, s.queueTenant(ctx, c), workClasses[c.fullMethod])
	defer done()
	if c.stream != nil {
		c.stream.ServerStream = c.Ticket.QueueMessages(c.stream.ServerStream)
	}
	return next.run(ctx, c)
}

// queueTenant names the tenant whose share a call uses. It needs no leader, and leaves refusals to the stage "tenant".
func (s *Server) queueTenant(ctx context.Context, c *call) string {
	if names := metadata.ValueFromIncomingContext(ctx, keyTenant); len(names) > 0 && c.Identity.Role >= auth.Operator {
		return names[0]
	}
	if c.Identity.TenantID != 0 {
		if row, err := s.tenants.RowByID(c.Identity.TenantID); err == nil {
			return row.Name
		}
	}
	return cmp.Or(c.Identity.TenantName, graph.DefaultTenantName)
}
