// Package txntest runs a [txn.Engine] on a state machine in memory, without Raft or gRPC, for the tests of features.
package txntest

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/tenancy"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// A Graph is an engine whose log applies each command at once. It is for one goroutine.
type Graph struct {
	*txn.Engine
	// Now is the clock. Each command advances it by a second.
	Now time.Time
	// Commands are those that were proposed, including the refused ones.
	Commands [][]byte

	t testing.TB
}

// New returns an empty graph that maintains the consumers' data. When the test ends, it checks the state's consistency.
func New(t testing.TB, consumers ...derived.Consumer) *Graph {
	t.Helper()
	rows, logger := store.OpenMemory(), hclog.NewNullLogger()
	g := &Graph{Now: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC), t: t}
	g.Engine = &txn.Engine{
		Log: log{g}, Machine: fsm.New(rows), Tenants: tenancy.NewDirectory(rows), Indexer: derived.New(rows, logger, consumers...),
		Metrics: telemetry.New(telemetry.Options{}), Logger: logger, Stop: t.Context(), LeaderTimeout: time.Minute,
		Clock:        func() time.Time { return g.Now },
		CheckSession: func(context.Context, map[string]string) error { return nil },
	}
	boot := &logpb.Bootstrap{ClusterId: txn.NewID(), Lineage: 1, Key: make([]byte, 32), FeatureLevel: fsm.FeatureLevel}
	command := Must(fsm.EncodeCommand(&logpb.Command{Operation: &logpb.Command_Bootstrap{Bootstrap: boot}}))(t)
	Must(g.Log.Propose(t.Context(), command))(t)
	g.Commands = nil

	var indexing sync.WaitGroup
	indexing.Go(func() { g.Indexer.Run(g.Stop, g.Machine.Changed) })
	t.Cleanup(func() {
		indexing.Wait()
		snap := rows.Snapshot()
		_, err := check.State(snap, check.Options{Report: func(f store.Finding) { t.Errorf("inconsistent state: %v", f) }})
		snap.Close()
		if err := errors.Join(err, g.Machine.Close()); err != nil {
			t.Error(err)
		}
	})
	return g
}

// Keyed returns the context of a call with an idempotency key.
func (g *Graph) Keyed(key string) context.Context {
	return txn.WithCall(g.t.Context(), &txn.Call{Tenant: graph.DefaultTenant, IdempotencyKey: key})
}

// Count returns the number of nodes of a type.
func (g *Graph) Count(of pb.NodeType) (n int) {
	g.t.Helper()
	st := Must(g.BeginRead(g.t.Context()))(g.t)
	defer st.Close()
	for entry, err := range st.Graph.Walk(graph.Walk{Type: of}) {
		Must(entry, err)(g.t)
		n++
	}
	return n
}

// WantRefusal checks that err is a refusal of a kind, with detail as its reason or its field unless detail is empty.
func (g *Graph) WantRefusal(err error, kind graph.Kind, detail string) {
	g.t.Helper()
	got, ok := errors.AsType[*graph.Error](err)
	if !ok || got.Kind != kind || detail != "" && detail != got.Reason && detail != got.Field {
		g.t.Errorf("got %#v, want %v %s", err, kind, detail)
	}
}

// Must returns a function that returns v, or ends the test if err is not nil.
func Must[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

type log struct{ *Graph }

func (l log) Propose(_ context.Context, command []byte) (fsm.Result, error) {
	l.Now, l.Commands = l.Now.Add(time.Second), append(l.Commands, command)
	data, err := fsm.EncodeEntry([]*logpb.Stamped{{Stamp: l.Now.UnixNano(), Command: command}})
	if err != nil {
		return fsm.Result{}, err
	}
	return l.Machine.Apply([]fsm.LogEntry{{Index: l.Machine.Store().System().Applied + 1, Term: 1, Data: data}})[0][0], nil
}

func (log) Barrier(context.Context, time.Duration) error { return nil }

func (log) Ready() error { return nil }
