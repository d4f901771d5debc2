package rpc

// This file keeps exports from being lost. An exporter tries a batch for about ten seconds, and then drops it.

import (
	"context"
	"errors"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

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
	go func() { cancel(s.watchExport(export, sender)) }()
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
