package jobs

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
)

func TestAStepThatPanicsIsNoHotLoopAndLogsOneStack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 9500*time.Millisecond)
		defer cancel()
		var log strings.Builder
		failures := 0
		Loop{
			Step:     func(context.Context) (bool, error) { panic("Ada") },
			Interval: time.Hour, Reschedule: func(time.Duration, error) time.Duration { return 0 },
			Logger: hclog.New(&hclog.LoggerOptions{Output: &log}),
			OnResult: func(err error) {
				if errors.Is(err, panics.ErrPanic) {
					failures++
				}
			},
		}.Run(ctx)
		if failures != 10 || strings.Count(log.String(), "stack=") != 1 || strings.Contains(log.String(), "Ada") {
			t.Errorf("%d failures, want 10; the log is %s", failures, &log)
		}
	})
}

func TestAWorkerRestartsWithABackoffAndThenCountsAsRecovered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		results := make(chan string, 10)
		report := func(err error) { results <- fmt.Sprint(time.Since(began), " ", err != nil, "; ") }
		runs := 0
		Supervise(t.Context(), hclog.NewNullLogger(), report, func(context.Context) {
			runs++
			if runs <= 3 {
				panic("planted")
			}
			time.Sleep(time.Hour)
		})
		got := ""
		for len(results) > 0 {
			got += <-results
		}
		if want := "0s true; 1s true; 3s true; 1m7s false; "; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestADeliveryThatPanicsComesAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var repaired atomic.Bool
		var got notes
		w := newTown(t, 1, func(_ int, events []Event) error {
			if !repaired.Load() {
				panic("planted")
			}
			got.take(events)
			return nil
		}, "job")
		w.members[0].lead(1)
		w.write(0)
		time.Sleep(10 * time.Second)
		if s := w.status(0); !errors.Is(s.Failed, panics.ErrPanic) || s.Tries != 4 {
			t.Errorf("the status is %+v", s)
		}
		w.members[0].Settle("job") // it blocks if the step has kept its semaphore
		repaired.Store(true)
		time.Sleep(lastPause)
		got.inOrder(t, 1)
	})
}
