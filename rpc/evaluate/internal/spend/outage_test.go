package spend

import (
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

func TestRetriesOutlastALimitPerMinute(t *testing.T) {
	type refusal = outbound.StatusError
	failing := health{failures: persistentFailures}
	for name, c := range map[string]struct {
		failure error
		health  health
		seconds float64
	}{
		"success":           {nil, health{}, 0},
		"rate limit":        {&refusal{Status: 429}, failing, 91.75},
		"short Retry-After": {&refusal{Status: 429, RetryAfter: time.Second}, health{}, 93},
		"long Retry-After":  {&refusal{Status: 429, RetryAfter: time.Minute}, health{}, 240},
		"held back":         {outbound.ErrOpen, health{}, 91.75},
		"no credit":         {&refusal{Status: 429, Code: "insufficient_quota"}, health{}, 0},
		"unavailable":       {&refusal{Status: 503}, health{}, 91.75},
		"still unavailable": {&refusal{Status: 503}, failing, 3.75},
		"server error":      {&refusal{Status: 500}, health{}, 0.75},
		"timeout":           {context.DeadlineExceeded, health{}, 0},
		"the runner waits":  {&refusal{Status: 429}, health{expectsOutages: true}, 0},
	} {
		var history retries
		var waited time.Duration
		for range 100 {
			pause, repeat := history.next(Result{Failure: c.failure}, c.health)
			if !repeat {
				break
			}
			waited += pause
		}
		if waited.Seconds() != c.seconds {
			t.Errorf("%s: waits %s, want %g seconds", name, waited, c.seconds)
		}
	}
}

func TestAWaitIsReportedAndCanBeStopped(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	stop()
	var steps []string
	c := NewCaller(nil, Options{OnProgress: func(step string, _ Totals) { steps = append(steps, step) }})
	c.Progress("item 2")
	c.wait(ctx, time.Hour, io.EOF)
	if want := []string{"item 2", "item 2, waiting 1h0m0s because the endpoint is busy", "item 2"}; !slices.Equal(steps, want) {
		t.Errorf("got %q, want %q", steps, want)
	}
}
