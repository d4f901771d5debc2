package admission

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// withOneProcessor runs a test on a controller that gives turns to four batches, of which one may compute.
func withOneProcessor(t *testing.T, test func(t *testing.T, c *Controller)) {
	synctest.Test(t, func(t *testing.T) {
		c := newWorkController(256 << 20)
		c.batches.capacity = 4 * fullBatchCost
		t.Cleanup(func() {
			synctest.Wait()
			if c.processors.running != 0 || len(c.processors.tenants) != 0 {
				t.Errorf("after all calls, %d processors are held", c.processors.running/fullBatchCost)
			}
		})
		test(t, c)
	})
}

// timeTurn returns how long a call takes.
func timeTurn(t *testing.T, c *Controller, tenant string, bytes int, handle func(context.Context)) time.Duration {
	start := time.Now()
	if err := inTurn(t.Context(), c, tenant, bytes, handle); err != nil {
		t.Error(err)
	}
	return time.Since(start)
}

// holdProcessor starts a batch of tenant a that computes until the test ends.
func holdProcessor(t *testing.T, c *Controller) {
	go timeTurn(t, c, "a", testBatchBytes, func(ctx context.Context) { <-ctx.Done() })
	synctest.Wait()
}

func TestBatchesComputeInTurnAndWaitTogether(t *testing.T) {
	const compute, commit = 10 * time.Millisecond, 100 * time.Millisecond
	withOneProcessor(t, func(t *testing.T, c *Controller) {
		var computing atomic.Int32
		handle := func(ctx context.Context) {
			for range 3 {
				if n := computing.Add(1); n > 1 {
					t.Errorf("%d batches compute at once", n)
				}
				time.Sleep(compute)
				computing.Add(-1)
				resume := Yield(ctx)
				time.Sleep(commit)
				resume()
			}
		}
		start := time.Now()
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() { timeTurn(t, c, "a", testBatchBytes, handle) })
		}
		all.Wait()
		if got, want := time.Since(start), 3*compute+3*(compute+commit); got != want {
			t.Errorf("four batches took %v, want %v", got, want)
		}
	})
}

func TestWhatWaitsWhileABatchNeverYields(t *testing.T) {
	yieldOften := func(ctx context.Context) {
		for range 100 {
			Yield(ctx)()
		}
	}
	withOneProcessor(t, func(t *testing.T, c *Controller) {
		holdProcessor(t, c)
		if got := timeTurn(t, c, "a", SmallBatchBytes, yieldOften); got != 0 {
			t.Errorf("a small write waited %v", got)
		}
		if got := timeTurn(t, c, "b", testBatchBytes, yieldOften); got != 0 {
			t.Errorf("another tenant waited %v", got)
		}
		if got := timeTurn(t, c, "a", testBatchBytes, yieldOften); got != maxProcessorWait {
			t.Errorf("a batch waited %v in total, want %v", got, maxProcessorWait)
		}
	})
}

func TestACancelledBatchStopsWaitingForAProcessor(t *testing.T) {
	withOneProcessor(t, func(t *testing.T, c *Controller) {
		holdProcessor(t, c)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		start := time.Now()
		err := inTurn(ctx, c, "a", testBatchBytes, func(context.Context) { t.Error("the batch ran") })
		if took := time.Since(start); err == nil || took != time.Millisecond {
			t.Errorf("got %v after %v", err, took)
		}
	})
}

func TestYieldsMayNestOverlapAndOutliveTheCall(t *testing.T) {
	withOneProcessor(t, func(t *testing.T, c *Controller) {
		var resumeLate func()
		timeTurn(t, c, "a", testBatchBytes, func(ctx context.Context) {
			resume := Yield(ctx)
			Yield(ctx)()
			if c.processors.running != 0 {
				t.Error("an inner resume took a processor")
			}
			go timeTurn(t, c, "a", testBatchBytes, func(context.Context) { time.Sleep(time.Second) })
			synctest.Wait()
			go resume()
			synctest.Wait()
			resumeLate = Yield(ctx)
			time.Sleep(2 * time.Second)
		})
		resumeLate()
	})
}
