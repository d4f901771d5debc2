package txn

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// OpenMemory returns an engine on an empty graph in memory, without Raft, plugins or an indexer. It is for one
// goroutine. The caller closes its Machine.
func OpenMemory(ctx context.Context, clock func() time.Time) (*Engine, error) {
	return OpenOn(ctx, store.OpenMemory(), clock)
}

// OpenOn is OpenMemory on any empty store.
func OpenOn(ctx context.Context, rows *store.Store, clock func() time.Time) (*Engine, error) {
	e := &Engine{
		Machine: fsm.New(rows), Tenants: tenancy.NewDirectory(rows), Metrics: telemetry.New(telemetry.Options{}),
		Logger: hclog.NewNullLogger(), Clock: clock, Stop: ctx, LeaderTimeout: time.Minute, RequestTimeout: time.Minute,
		CheckSession: func(context.Context, map[string]string) error { return nil },
	}
	e.Log = memoryLog{e}
	boot := &logpb.Bootstrap{ClusterId: NewID(), Lineage: 1, Key: make([]byte, 32), FeatureLevel: fsm.FeatureLevel}
	command, err := fsm.EncodeCommand(&logpb.Command{Operation: &logpb.Command_Bootstrap{Bootstrap: boot}})
	if err != nil {
		return e, err
	}
	_, err = e.Log.Propose(ctx, command)
	return e, err
}

// A memoryLog applies each command at once.
type memoryLog struct{ engine *Engine }

func (l memoryLog) Propose(_ context.Context, command []byte) (fsm.Result, error) {
	data, err := fsm.EncodeEntry([]*logpb.Stamped{{Stamp: l.engine.Clock().UnixNano(), Command: command}})
	if err != nil {
		return fsm.Result{}, err
	}
	m := l.engine.Machine
	return m.Apply([]fsm.LogEntry{{Index: m.Store().System().Applied + 1, Term: 1, Data: data}})[0][0], nil
}

func (memoryLog) Barrier(context.Context, time.Duration) error { return nil }

func (memoryLog) Ready() error { return nil }
