// Package txn is the one path from a handler to the replicated state: snapshots at the consistency that the caller asked
// for, and writes with their idempotency, plugin hooks, locks, splitting into commands, commit and retry.
//
// A feature plans its writes against a snapshot and does none of this itself. The package knows no feature and no
// transport, and of Raft only the interface [Log]. See DESIGN.md.
package txn

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// An Engine reads and writes the graph for the calls of one server. Set its fields before the first call. Those that
// rpc.Config also has are documented there.
type Engine struct {
	Log Log
	// Cluster is nil if the log does not offer it.
	Cluster Cluster
	// Machine is the state machine that Log applies to.
	Machine *fsm.Machine
	Tenants *tenancy.Directory
	Indexer *derived.Indexer
	// Plugins is nil for none. PluginsSettled, if not nil, waits until they match the settings in the applied state.
	Plugins        *plugin.Host
	PluginsSettled func(context.Context) error
	// CheckSession refuses the metadata of a new session.
	CheckSession func(ctx context.Context, metadata map[string]string) error
	// EraseLate erases a session that turned out to belong to an earlier erasure.
	EraseLate func(ctx context.Context, sessionID string) error
	// EraseTasks erases the calls of results whose dataset items were erased while they ran.
	EraseTasks func(ctx context.Context, results []*pb.DatasetRunItem) error
	Metrics    *telemetry.Metrics
	Logger     hclog.Logger
	Clock      func() time.Time
	// Stop is cancelled when the server begins to shut down.
	Stop context.Context

	RequestTimeout     time.Duration
	LeaderTimeout      time.Duration
	HasLeaderContact   func() context.Context
	Limit              func() error
	AwaitErasureReplay bool

	locks     locks
	contended contention
	deferred  deferredWrites
	// replayed is true once calls need not wait for an erasure replay.
	replayed       atomic.Bool
	erasureHistory erasureHistory
}

// HandlerGrace is how long a handler may take to return after its stream has ended or shutdown has begun, so that an
// import can report where it stopped.
const HandlerGrace = time.Second

// TimeRead measures a read until the returned function is called.
func (e *Engine) TimeRead() func() { return e.Metrics.Read() }

// digester returns the digester of a call's tenant.
func (e *Engine) digester(ctx context.Context) subject.Digester {
	return subject.Digester{Key: e.Machine.Store().System().Key, Tenant: TenantOf(ctx)}
}
