// Package txntest runs a [txn.Engine] on a state machine in memory, without Raft or gRPC, for the tests of features.
package txntest

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A Graph is an engine whose log applies each command at once. Commands may be concurrent, but a test uses the
// fields only between calls.
type Graph struct {
	*txn.Engine
	// Now is the clock. Each command advances it by a second.
	Now time.Time
	// Commands are those that were proposed, including the refused ones.
	Commands [][]byte

	t testing.TB
	// applying serializes commands. ticking guards Now while they run.
	applying, ticking sync.Mutex
}

func (g *Graph) clock() time.Time {
	g.ticking.Lock()
	defer g.ticking.Unlock()
	return g.Now
}

// New returns an empty graph that maintains the consumers' data. When the test ends, it checks the state's consistency.
func New(t testing.TB, consumers ...derived.Consumer) *Graph {
	t.Helper()
	return NewOn(t, store.OpenMemory(), consumers...)
}

// NewOn is New on an empty store, which it closes.
func NewOn(t testing.TB, rows *store.Store, consumers ...derived.Consumer) *Graph {
	t.Helper()
	g := &Graph{Now: time.Date(2026, 3, 1, 12, 0, 1, 0, time.UTC), t: t}
	g.Engine = Must(txn.OpenOn(t.Context(), rows, g.clock))(t)
	g.Log = log{g.Log, g}
	g.Indexer = derived.New(rows, g.Logger, consumers...)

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
	if !ok || got.Kind != kind || !slices.Contains([]string{"", got.Reason, got.Field}, detail) {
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

type log struct {
	txn.Log
	graph *Graph
}

func (l log) Propose(ctx context.Context, command []byte) (fsm.Result, error) {
	g := l.graph
	g.applying.Lock()
	defer g.applying.Unlock()
	g.Commands = append(g.Commands, command)
	g.ticking.Lock()
	g.Now = g.Now.Add(time.Second)
	g.ticking.Unlock()
	return l.Log.Propose(ctx, command)
}
