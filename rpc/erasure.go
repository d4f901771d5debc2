package rpc

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// ErasureConfig names the places outside this node's graph that an erasure must reach.
type ErasureConfig struct {
	// Members are the nodes that must purge their disks.
	Members erasure.Members
	// Depot is the backup repository, or nil if none is configured.
	Depot erasure.Depot
	// Listeners are the external systems that may have received the erased data.
	Listeners []ErasureListener
	// Logger must be set if erasures run.
	Logger hclog.Logger
}

// An ErasureBackup describes a backup in ErasureConfig.Depot.
type ErasureBackup = erasure.Backup

// An ErasureListener is an external system that receives session data.
type ErasureListener = erasure.Listener

// erasurePollInterval is how often the worker looks at an erasure that waits.
const erasurePollInterval = time.Second

func (s *Server) newErasureWorker() *erasure.Worker {
	c := s.cfg.Erasure
	return &erasure.Worker{
		Graph: s.erasures.Graph(), Members: c.Members, Depot: c.Depot, Listeners: c.Listeners,
		Interval: erasurePollInterval, Now: time.Now, Logger: c.Logger, OnResult: s.jobResults(jobs.Erasure),
	}
}

// RunErasures advances erasures until ctx is done. Call it while this node is the leader.
func (s *Server) RunErasures(ctx context.Context) { s.erasureWorker.Run(ctx) }

// ReplayReceipts applies the receipts in the backup repository to a restored graph.
func (s *Server) ReplayReceipts(ctx context.Context) error { return s.erasureWorker.Replay(ctx) }

// ErasureStates returns the stored erasures of all tenants, as far as this node has applied the log.
func (s *Server) ErasureStates() ([]*logpb.Erasure, error) { return s.erasures.Graph().All() }

// IncompleteErasures counts the erasures of all tenants whose lists wait for a decision.
func (s *Server) IncompleteErasures() (int, error) { return s.erasures.CountIncomplete() }

// ErasureReplay is the result of applying erasures to a restored graph.
type ErasureReplay = erase.Replay

// ReplayErasures applies erasures to a store that a backup has been loaded into and that no node is using: those of the
// receipts, which the caller has verified, and those that were in progress when the backup was taken. A server on that
// store looks for further receipts before it serves.
func ReplayErasures(ctx context.Context, rows *store.Store, receipts []receipt.Receipt) (ErasureReplay, error) {
	return erase.Offline(ctx, rows, receipts)
}
