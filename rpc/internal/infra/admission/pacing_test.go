package admission

import (
	"testing"
	"time"
)

func TestReadersArePacedOnlyAmongManySmallCalls(t *testing.T) {
	c := New(Config{MaxCalls: 10 * busyCalls, RequestTimeout: time.Hour})
	s := &GRPCServer{controller: c}
	admit := func(streaming bool) *Ticket {
		_, ticket, err := c.Admit(t.Context(), streaming)
		if err != nil {
			t.Fatal(err)
		}
		return ticket
	}
	wantYields := func(state string, want int) {
		t.Helper()
		yields := 0
		for range 3 * callsPerYield {
			if s.shouldYield() {
				yields++
			}
		}
		if yields != want {
			t.Errorf("%s: %d yields, want %d", state, yields, want)
		}
	}

	for range busyCalls - 1 {
		t.Cleanup(admit(true).End)
		t.Cleanup(admit(false).End)
	}
	wantYields("open streams and few unary calls", 0)

	last := admit(false)
	wantYields("many unary calls", 3)

	batch := claimProcessor(c.processors, &work{ctx: t.Context()}, time.Hour)
	wantYields("a batch computes", 0)
	batch.pause()
	wantYields("the batch waits", 3)

	last.End()
	wantYields("a call has ended", 0)
}

// Pacing raises the p95 of a server that keeps up, and lowers that of a saturated one.
func TestPacingBeginsBetweenModerateLoadAndSaturation(t *testing.T) {
	for calls, want := range map[int64]bool{64: false, 256: true} {
		s := &GRPCServer{controller: New(Config{})}
		s.controller.unaryCalls.Store(calls)
		paced := false
		for range callsPerYield {
			if s.shouldYield() {
				paced = true
			}
		}
		if paced != want {
			t.Errorf("%d calls in flight: paced is %v, want %v", calls, paced, want)
		}
	}
}
