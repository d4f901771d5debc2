package rpc

// This file has the exported names whose implementation is in an internal package.

import (
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/admin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/events"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/retention"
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

// Fleet manages the plugins of all members, for PluginService.
type Fleet = admin.Fleet

// Registry is the model registry, as RegistryService needs it.
type Registry = admin.Registry

// Archiver archives sessions to a vault and restores them.
type Archiver = archives.Archiver

// Archives gives the archiver access to the graph: it implements archival.Graph and archival.Sessions.
type Archives = archives.Graph

// Archives returns the graph for an archiver to work on.
func (s *Server) Archives() Archives { return s.archives.Graph() }

// SetArchiver sets the archiver behind ArchiveService; it must work on [Server.Archives]. Until then, calls that need a
// vault fail with NO_VAULT.
func (s *Server) SetArchiver(a Archiver) { s.archives.SetArchiver(a) }

// PermitPlugin refuses a plugin setting that violates an existing retention policy.
func PermitPlugin(rows *store.Store, next *logpb.PluginSetting) error {
	return retention.PermitPlugin(rows, next)
}

// EventOf converts a stored event to its API form.
func EventOf(lineage uint32, k store.EventKey, e *logpb.StoredEvent) *pb.Event {
	return events.EventOf(lineage, k, e)
}

// Erasures is the graph as the erasure worker needs it.
type Erasures = erase.Graph

// Erasures returns the graph for an [erasure.Worker].
func (s *Server) Erasures() Erasures { return s.erasures.Graph() }

// ErasureReplay is the result of applying erasures to a restored graph.
type ErasureReplay = erase.Replay

// ReplayErasures applies erasures to a store that a backup has been loaded into and that no node is using: those of the
// receipts, which the caller has verified, and those that were in progress when the backup was taken. A server on that
// store looks for further receipts before it serves.
func ReplayErasures(ctx context.Context, rows *store.Store, receipts []erasure.Receipt) (ErasureReplay, error) {
	return erase.Offline(ctx, rows, receipts)
}
