package txn_test

import (
	"context"
	"encoding/json"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// stall is how long a batch is held up, in virtual time.
const stall = 10 * time.Millisecond

type stallingLog struct{ txn.Log }

func (l stallingLog) Propose(ctx context.Context, command []byte) (fsm.Result, error) {
	time.Sleep(stall)
	return l.Log.Propose(ctx, command)
}

type stallingPlugin struct{ hook sdk.Hook }

func (p stallingPlugin) Metadata() sdk.Metadata {
	return sdk.Metadata{Name: "stall", Version: "1.0.0", APIVersion: sdk.APIVersion, Hooks: []sdk.Hook{p.hook}}
}

func (stallingPlugin) Init(context.Context, json.RawMessage) error { return nil }

func (stallingPlugin) Shutdown(context.Context) error { return nil }

func (stallingPlugin) Hook(context.Context, *sdk.Call) error {
	time.Sleep(stall)
	return nil
}

func (s *session) createAnother(ctx context.Context) {
	create := &logpb.CreateSession{Session: &pb.Session{Id: txn.NewID()}}
	txntest.Must(s.NewUnkeyedWrite(ctx).Propose(ctx, &logpb.Command{Operation: &logpb.Command_CreateSession{CreateSession: create}}))(s.t)
}

func (s *session) stallInHook(ctx context.Context, hook sdk.Hook) {
	s.Plugins = txntest.Must(plugin.New(plugin.Options{}))(s.t)
	if err := s.Plugins.Install(plugin.BuiltIn(func() sdk.Plugin { return stallingPlugin{hook} })); err != nil {
		s.t.Fatal(err)
	}
	s.Plugins.Follow([]plugin.Setting{{Name: "stall", Enabled: true}})
	s.createAnother(ctx)
	if err := s.Plugins.Close(ctx); err != nil {
		s.t.Error(err)
	}
}

// asBatch runs handle in the turn of a batch.
func asBatch(t *testing.T, c *admission.Controller, handle func(context.Context)) {
	ctx, ticket, err := c.Admit(t.Context(), false)
	if err != nil {
		t.Error(err)
		return
	}
	defer ticket.End()
	ctx, done := ticket.Schedule(ctx, "default", admission.Batch)
	defer done()
	if err := ticket.AwaitTurn(ctx, 1<<20); err != nil {
		t.Error(err)
	}
	handle(ctx)
}

func TestABatchThatWaitsLetsAnotherCompute(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2)) // one batch may compute
	for name, tt := range map[string]struct {
		stallIn func(context.Context, *session)
		delay   time.Duration
	}{
		"computation": {stallIn: func(context.Context, *session) { time.Sleep(stall) }, delay: stall / 2},
		"before-hook": {stallIn: func(ctx context.Context, s *session) { s.stallInHook(ctx, sdk.BeforeCreateSession) }},
		"after-hook":  {stallIn: func(ctx context.Context, s *session) { s.stallInHook(ctx, sdk.AfterCreateSession) }},
		"commit": {stallIn: func(ctx context.Context, s *session) {
			s.Log = stallingLog{s.Log}
			s.createAnother(ctx)
		}},
		"lock": {stallIn: func(ctx context.Context, s *session) {
			time.AfterFunc(stall, txntest.Must(s.begin(s.t.Context()).Lock("name"))(s.t))
			txntest.Must(s.begin(ctx).Lock("name"))(s.t)()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSession(t)
				c := admission.New(admission.Config{MaxCalls: 2, RequestBudget: 1 << 30, RequestTimeout: time.Minute})
				delay := make(chan time.Duration, 1)
				time.AfterFunc(stall/2, func() {
					arrived := time.Now()
					asBatch(t, c, func(context.Context) { delay <- time.Since(arrived) })
				})
				start := time.Now()
				asBatch(t, c, func(ctx context.Context) { tt.stallIn(ctx, s) })
				if took := time.Since(start); took != stall {
					t.Errorf("the first batch took %v, want %v", took, stall)
				}
				if got := <-delay; got != tt.delay {
					t.Errorf("the second batch waited %v, want %v", got, tt.delay)
				}
			})
		})
	}
}
