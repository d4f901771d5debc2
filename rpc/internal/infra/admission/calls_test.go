package admission

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func testConfig() Config {
	return Config{
		MaxCalls: 1000, MaxSnapshots: 1, RequestBudget: graph.MaxRequestBytes, PartialBudget: graph.MaxRequestBytes,
		RequestTimeout: 30 * time.Second, StallTimeout: time.Minute,
	}
}

// A unary call has a deadline even if its caller set none, or a very distant one.
func TestUnaryCallsAreBoundedInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig()
		controller := New(cfg)
		for _, c := range []struct {
			streaming    bool
			given, least time.Duration
			most         time.Duration
		}{
			{false, 0, cfg.RequestTimeout - time.Second, cfg.RequestTimeout},
			{false, time.Second, 0, time.Second},
			{false, time.Hour, maxUnaryTime - time.Second, maxUnaryTime},
			{true, time.Hour, time.Hour - time.Second, time.Hour},
			{true, 0, 0, 0},
		} {
			ctx, cancel := context.WithCancel(t.Context())
			if c.given > 0 {
				ctx, cancel = context.WithTimeout(t.Context(), c.given)
			}
			got, ticket, err := controller.Admit(ctx, c.streaming)
			if err != nil {
				t.Fatal(err)
			}
			at, bounded := got.Deadline()
			if left := time.Until(at); bounded != (c.most > 0) || bounded && (left < c.least || left > c.most) {
				t.Errorf("streaming %t, caller's timeout %v: %v left, has deadline %t", c.streaming, c.given, left, bounded)
			}
			ticket.End()
			cancel()
		}
	})
}

func TestATicketIsClaimedOnce(t *testing.T) {
	if Claim(t.Context()) != nil {
		t.Error("a context without a ticket yields one")
	}
	ctx, ticket, err := New(testConfig()).Admit(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	defer ticket.End()
	if first, second := Claim(ctx), Claim(ctx); first != ticket || second != nil {
		t.Errorf("claims return %p and %p, want %p and nil", first, second, ticket)
	}
}
