package client

// This file moves reads away from a node that is building an index. Such a node declines a read if the client signals that
// it has another node. If no other node answers, the read returns to it without the signal, and waits there.

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// failover is the state of one call. Not for concurrent use.
type failover struct {
	// signaled is true if the current attempt carries the signal.
	signaled bool
	// declined is true for the nodes that declined their latest attempt.
	declined map[*node]bool
}

// record notes whether the error of an attempt means that the node declined it.
func (f *failover) record(n *node, err error) {
	if !f.signaled || infoOf(status.Convert(err)).GetReason() != "INDEX_BUILDING" {
		delete(f.declined, n)
		return
	}
	if f.declined == nil {
		f.declined = map[*node]bool{}
	}
	f.declined[n] = true
}

// signalFailover returns the context for an attempt on a node, with the signal if the call can move to another.
func (a *call) signalFailover(ctx context.Context, n *node) context.Context {
	a.tries.signaled = false
	isRead := a.kind == reads || a.kind == readStreams
	if !isRead || a.once {
		return ctx
	}
	if a.tries.includes(n) || !n.pool.hasAlternative(n, &a.tries) {
		return ctx
	}
	if given, _ := metadata.FromOutgoingContext(ctx); len(given.Get(keyFailover)) > 0 {
		return ctx
	}
	a.tries.signaled = true
	return metadata.AppendToOutgoingContext(ctx, keyFailover, "true")
}

// hasAlternative reports whether another node, which the call has not tried, is serving or has yet to report its health.
func (p *pool) hasAlternative(to *node, tried *tries) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.nodes, func(n *node) bool {
		if n == to || tried.includes(n) {
			return false
		}
		return n.usable() && n.serving || time.Now().Before(n.settling)
	})
}
