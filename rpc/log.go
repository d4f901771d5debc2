package rpc

import "github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"

// Log is the replicated log and the node that holds it, as the server needs them. nodeapi.NewLog implements it.
type Log interface {
	txn.Log
	txn.Cluster
	// CaughtUp reports whether this node is in contact with its cluster, and has caught up once since that contact began.
	CaughtUp() bool
	// Writable returns nil if this node commits writes or forwards them to the leader, and otherwise the reason.
	Writable() error
	// SetServiceChecks adds the checks that depend on the server to the node's health state (cluster.Health).
	SetServiceChecks(func() (read, indexes error))
}
