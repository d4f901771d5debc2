package rpc

// This file has what a server needs from its node, and what the node's own jobs need from the features.

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/admin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/events"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/retention"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/transfer"
)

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

// Fleet manages the plugins of all members, for PluginService.
type Fleet = admin.Fleet

// Registry is the model registry, as RegistryService needs it.
type Registry = admin.Registry

// PermitPlugin refuses a plugin setting that violates an existing retention policy.
func PermitPlugin(rows *store.Store, next *logpb.PluginSetting) error {
	return retention.PermitPlugin(rows, next)
}

// EventOf converts a stored event to its API form.
func EventOf(lineage uint32, k store.EventKey, e *logpb.StoredEvent) *pb.Event {
	return events.EventOf(lineage, k, e)
}
