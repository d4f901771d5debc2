package admission

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const testBatchBytes = 700 << 10

func newWorkController(budget int64) *Controller {
	c := New(Config{MaxCalls: 1000, MaxBatches: 2, RequestBudget: budget, RequestTimeout: 30 * time.Second, StallTimeout: time.Minute})
	c.processors.capacity = fullBatchCost // on any machine
	return c
}

// inTurn makes a call that runs handle in its turn.
func inTurn(ctx context.Context, c *Controller, tenant string, bytes int, handle func(context.Context)) error {
	ctx, ticket, err := c.Admit(ctx, false)
	if err != nil {
		return err
	}
	defer ticket.End()
	ctx, done := ticket.Schedule(ctx, tenant, Batch)
	defer done()
	if err = ticket.AwaitTurn(ctx, bytes); err == nil {
		handle(ctx)
	}
	return err
}

type simulation struct {
	mu      sync.Mutex
	served  map[string]int
	slowest time.Duration
	// peakBytes is the highest use of the budget after the first seconds.
	peakBytes int64
}

// simulate runs senders for 100 virtual seconds against one core that can serve 500 batches in that time. A batch makes
// four requests to the log, and needs the core before and during each.
func simulate(t *testing.T, budget int64, roundTrip time.Duration, senders map[string]int) *simulation {
	s := &simulation{served: map[string]int{}}
	synctest.Test(t, func(t *testing.T) {
		c, core, begin := newWorkController(budget), make(chan struct{}, 1), time.Now()
		compute := func() {
			core <- struct{}{}
			time.Sleep(25 * time.Millisecond)
			<-core
		}
		handle := func(ctx context.Context) {
			for range 4 {
				compute()
				resume := Yield(ctx)
				start := time.Now()
				time.Sleep(roundTrip)
				compute()
				ObserveRoundTrip(ctx, time.Since(start))
				resume()
			}
		}
		var all sync.WaitGroup
		for tenant, count := range senders {
			for range count {
				all.Go(func() {
					for time.Since(begin) < 100*time.Second {
						start := time.Now()
						if inTurn(t.Context(), c, tenant, testBatchBytes, handle) != nil {
							time.Sleep(time.Second)
							continue
						}
						s.mu.Lock()
						s.served[tenant]++
						s.slowest = max(s.slowest, time.Since(start))
						s.mu.Unlock()
					}
				})
			}
		}
		time.Sleep(10 * time.Second)
		for time.Since(begin) < 100*time.Second {
			synctest.Wait() // a request that is being refused holds its bytes for an instant
			s.peakBytes = max(s.peakBytes, c.Usage().Bytes)
			time.Sleep(25 * time.Millisecond)
		}
		all.Wait()
		if c.Usage() != (Usage{}) || c.batches.running != 0 || len(c.batches.tenants) != 0 {
			t.Errorf("after all calls, the usage is %+v and %d tenants are queued", c.Usage(), len(c.batches.tenants))
		}
	})
	return s
}

func TestOverloadKeepsThroughputDelayAndMemory(t *testing.T) {
	for _, budget := range []int64{32 << 20, 1 << 30} {
		for _, roundTrip := range []time.Duration{0, 200 * time.Millisecond} {
			s := simulate(t, budget, roundTrip, map[string]int{"a": 100})
			if s.served["a"] < 450 || s.slowest > 5*time.Second || s.peakBytes > 30*testBatchBytes {
				t.Errorf("budget %d, round trip %v: served %d of 500, the slowest in %v, with %d bytes",
					budget, roundTrip, s.served["a"], s.slowest, s.peakBytes)
			}
		}
	}
}

func TestTenantsShareTheCapacity(t *testing.T) {
	senders := map[string]int{"a": 200, "b": 3, "c": 3}
	s := simulate(t, 256<<20, 0, senders)
	for tenant := range senders {
		if s.served[tenant] < 140 {
			t.Errorf("served %v, want about a third of 500 for %s", s.served, tenant)
		}
	}
}

func TestWhatWaitsWhileOneTenantHoldsAllTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newWorkController(256 << 20)
		for range 2 {
			go func() { _ = inTurn(t.Context(), c, "a", testBatchBytes, func(ctx context.Context) { <-ctx.Done() }) }()
		}
		synctest.Wait()
		try := func(ctx context.Context, tenant string, bytes int, want error, after time.Duration) {
			t.Helper()
			start := time.Now()
			err := inTurn(ctx, c, tenant, bytes, func(context.Context) {})
			if took := time.Since(start).Round(time.Second); !errors.Is(err, want) || took != after {
				t.Errorf("got %v after %v, want %v after %v", err, took, want, after)
			}
		}
		try(t.Context(), "a", SmallBatchBytes, nil, 0)
		try(t.Context(), "b", testBatchBytes, nil, 0)
		try(t.Context(), "a", testBatchBytes, ErrQueueFull, 2*time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		try(ctx, "a", testBatchBytes, ErrQueueFull, 12*time.Second)
		time.AfterFunc(time.Second, cancel)
		try(ctx, "a", testBatchBytes, context.Canceled, time.Second)
		try(ctx, "b", testBatchBytes, context.Canceled, 0)
	})
}
