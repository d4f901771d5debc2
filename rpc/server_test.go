package rpc

import (
	"context"
	"testing"

	"go.uber.org/goleak"
	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A rig is a server without a listener. Tests that need a client are in internal/apitest.
type rig struct {
	t      *testing.T
	log    *fixture.Log
	server *Server
}

// newUnconnected returns a rig whose server has no listener and no client.
func newUnconnected(t *testing.T, configure ...func(*Config)) *rig {
	t.Helper()
	return newUnconnectedOn(t, fixture.NewLog(t), configure...)
}

func newUnconnectedOn(t *testing.T, log *fixture.Log, configure ...func(*Config)) *rig {
	t.Helper()
	cfg := DefaultConfig()
	cfg.Clock = log.Now
	for _, f := range configure {
		f(&cfg)
	}
	server := txntest.Must(New(cfg, log, log.Machine))(t)
	fixture.CleanUp(t, func() { _ = server.Close() })
	return &rig{t: t, log: log, server: server}
}

// enter passes a unary call of MemoryGraphService through the chain, as a protocol other than gRPC would.
func enter[Req, Reply any](ctx context.Context, s *Server, method string, handler func(context.Context, Req) (Reply, error), req Req) (Reply, metadata.MD, error) {
	reply, header, err := s.serveUnary(ctx, ownServices+"MemoryGraphService/"+method, req,
		func(ctx context.Context, req any) (any, error) { return handler(ctx, req.(Req)) })
	typed, _ := reply.(Reply)
	return typed, header, err
}

func (r *rig) wantIdle() {
	r.t.Helper()
	if got := r.server.admission.Usage(); got != (admission.Usage{}) {
		r.t.Errorf("usage is %+v, want none", got)
	}
}
