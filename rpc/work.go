package rpc

// This file has the stages that decide when a queued write begins, and when an export ends.

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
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

// An exporter tries a batch for about ten seconds, and then drops it.
const (
	// exportLeaderWait outlasts most elections, and leaves an exporter time to retry on another node.
	exportLeaderWait    = 2 * time.Second
	exportCheckInterval = 250 * time.Millisecond
)

// detachedKey marks the context of a detached export.
type detachedKey struct{}

// finishExport is the stage that detaches an OTLP export, unless it is a part of a larger export.
func (s *Server) finishExport(ctx context.Context, c *call, next chain) error {
	isExport := c.fullMethod == exportTraces || c.fullMethod == exportLogs
	if !isExport || ctx.Value(detachedKey{}) != nil {
		return next.run(ctx, c)
	}
	ctx, done := s.detachExport(ctx, c.Ticket)
	defer done()
	return txn.WithCancelCause(ctx, next.run(ctx, c))
}

// detachExport returns the context for an export that has its turn. The caller must call done when the export ends.
func (s *Server) detachExport(sender context.Context, ticket *admission.Ticket) (_ context.Context, done func()) {
	export, cancel := ticket.Detach(sender)
	go func() { cancel(panics.Catch(func() error { return s.watchExport(export, sender) })) }()
	return context.WithValue(export, detachedKey{}, true), func() { cancel(nil) }
}

// watchExport waits until an export has ended or must end, and returns the cause. A node without a leader refuses the
// export while its sender can still retry. During a shutdown the export ends with its sender, like any other call.
func (s *Server) watchExport(export, sender context.Context) error {
	for wait := exportLeaderWait; s.stop.Err() == nil; wait = exportCheckInterval {
		select {
		case <-export.Done():
			return nil
		case <-s.stop.Done():
		case <-time.After(wait):
			failure, failed := errors.AsType[*LogError](s.serving())
			if failed && failure.Kind == NoLeader && sender.Err() == nil {
				return &LogError{Kind: NoLeader, Err: failure.Err} // a part may be in the log
			}
		}
	}
	select {
	case <-export.Done():
		return nil
	case <-sender.Done():
		return context.Cause(sender)
	}
}
