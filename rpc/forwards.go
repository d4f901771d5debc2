package rpc

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/transfer"
)

// Log is the replicated log, as the server needs it: Propose appends a command and waits until this node has applied it,
// Barrier waits for a read index, and Ready reports whether this node can serve.
type Log = txn.Log

// LogError says why the log returned no result.
type LogError = txn.LogError

// LogKind classifies why the log returned no result.
type LogKind = txn.LogKind

// The kinds. NoLeader and Overloaded call for a retry; Stopping, Quarantined and Removed for one on another node.
const (
	NoLeader        = txn.NoLeader
	Overloaded      = txn.Overloaded
	DiskReserve     = txn.DiskReserve
	Stopping        = txn.Stopping
	Quarantined     = txn.Quarantined
	Removed         = txn.Removed
	Interrupted     = txn.Interrupted
	ClusterMismatch = txn.ClusterMismatch
)

// History gives BackupService.Follow access to this node's log.
type History = transfer.History
