package jobs

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

// runScript runs a loop with one step for each character: '.' is done, '+' has more, and a letter fails with that text.
// It returns the second of each step, the reported results in the same notation, and the number of log lines.
func runScript(t *testing.T, l Loop, script string) (seconds, results string, logged int) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		var log strings.Builder
		var times []float64
		began := time.Now()
		l.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
		l.OnResult = func(err error) {
			if err == nil {
				results += "."
			} else {
				results += err.Error()
			}
		}
		l.Step = func(context.Context) (bool, error) {
			if len(times) == len(script) {
				cancel()
				return false, ctx.Err()
			}
			c := script[len(times)]
			times = append(times, time.Since(began).Seconds())
			if c == '.' || c == '+' {
				return c == '+', nil
			}
			return false, errors.New(string(c))
		}
		l.Run(ctx)
		seconds = fmt.Sprint(times)
		logged = strings.Count(log.String(), "\n")
	})
	return seconds, results, logged
}

func TestALoopSchedulesItsSteps(t *testing.T) {
	const s = time.Second
	ready := make(chan struct{})
	close(ready)
	changed := func() <-chan struct{} { return ready }
	hurryOnA := func(planned time.Duration, err error) time.Duration {
		if err != nil && err.Error() == "a" {
			return s
		}
		return planned
	}
	for _, c := range []struct {
		name         string
		loop         Loop
		script, want string
	}{
		{"delay and interval", Loop{Delay: 3 * s, Interval: 10 * s}, ".++..", "[3 13 13 13 23]"},
		{"no interval", Loop{Backoff: s}, "a..", "[0 1]"},
		{"constant backoff", Loop{Interval: 2 * s}, "aaa", "[0 2 4]"},
		{"backoff doubles and resets", Loop{Interval: 10 * s, Backoff: s, MaxBackoff: 3 * s}, "aaaa.a.", "[0 1 3 6 9 19 20]"},
		{"wake does not end a backoff", Loop{Interval: 5 * s, Wake: ready, Changed: changed}, ".a..", "[0 0 5 5]"},
		{"changes are debounced", Loop{Interval: 9 * s, Changed: changed, Debounce: s}, "...", "[0 1 2]"},
		{"wake ends a debounce", Loop{Interval: 9 * s, Changed: changed, Debounce: s, Wake: ready}, "......", "[0 0 0 0 0 0]"},
		{"skipped backoff does not grow", Loop{Interval: s, MaxBackoff: 99 * s, Reschedule: hurryOnA}, "aaabb.", "[0 1 2 3 5 9]"},
	} {
		if got, _, _ := runScript(t, c.loop, c.script); got != c.want {
			t.Errorf("%s: steps at %s, want %s", c.name, got, c.want)
		}
	}
}

func TestALoopReportsEveryFailureAndLogsRepeatsOnceAMinute(t *testing.T) {
	loop := Loop{Interval: 20 * time.Second, Recovered: func(more bool) bool { return !more }}
	for _, c := range []struct {
		script, results string
		logged          int
	}{{"aaa", "aaa", 1}, {"aaaa", "aaaa", 2}, {"ab", "ab", 2}, {"a.a", "a.a", 2}, {"a+a", "aa", 1}} {
		if _, results, logged := runScript(t, loop, c.script); results != c.results || logged != c.logged {
			t.Errorf("%s: results %q and %d log lines, want %q and %d", c.script, results, logged, c.results, c.logged)
		}
	}
}

func TestALoopLogsEachLongerBackoff(t *testing.T) {
	loop := Loop{Interval: time.Minute, Backoff: time.Second, MaxBackoff: 4 * time.Second}
	if _, _, logged := runScript(t, loop, "aaaaa"); logged != 3 {
		t.Errorf("got %d log lines, want one each for 1, 2 and 4 s", logged)
	}
}
