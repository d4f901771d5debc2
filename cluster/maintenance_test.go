package cluster

import (
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

func TestACorrectedClockTrimsNoEventEarly(t *testing.T) {
	for age, wantAfterAnHour := range map[time.Duration]uint64{time.Minute: 2, math.MaxInt64: 3} {
		synctest.Test(t, func(t *testing.T) {
			var ahead atomic.Int64
			c := testConfig(t)
			c.Timing = LAN()
			c.TickInterval = time.Second
			c.Retention = fsm.Retention{Age: age}
			c.Clock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
			n := start(t, c)
			propose(t, n, createSession(t, sessionID(0)))
			ahead.Store(int64(2 * 365 * 24 * time.Hour))
			propose(t, n, createSession(t, sessionID(1)))
			ahead.Store(0)
			time.Sleep(30 * time.Second)
			if got := n.Machine().Store().System().EventRows; got != 2 {
				t.Errorf("retention of %v: %d of 2 events are left after 30 s", age, got)
			}
			time.Sleep(time.Hour)
			propose(t, n, createSession(t, sessionID(2)))
			time.Sleep(3 * time.Second)
			if got := n.Machine().Store().System().EventRows; got != wantAfterAnHour {
				t.Errorf("retention of %v: %d events are left after an hour, want %d", age, got, wantAfterAnHour)
			}
		})
	}
}
