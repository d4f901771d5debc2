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
