package background

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyTheProcessorsOfTheCPUSetCount(t *testing.T) {
	const stat = "cpu  300 0 0 110 5 0 0 9 70 0\ncpu0 100 0 0 100 5 0 0 0 70 0\ncpu1 200 0 0 10 0 0 0 9 0 0\nintr 5 1 2\n"
	for cpu, want := range []cpuTimes{{idle: 105, total: 205}, {idle: 10, total: 219}, {}} {
		if got := parseCPUTimes(stat, func(n int) bool { return n == cpu }); got != want {
			t.Errorf("processor %d: got %+v, want %+v", cpu, got, want)
		}
	}
}

func TestABusyMachineHasNoTimeToSpare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var now cpuTimes
		var reported bool
		m := idleMeter{clock: time.Now, read: func() cpuTimes { return now }, onChange: func(isEnough bool) { reported = isEnough }}
		for _, step := range []struct {
			name  string
			times cpuTimes
			want  bool
		}{
			{"the first measurement", cpuTimes{idle: 9000, total: 10_000}, false},
			{"10 % idle", cpuTimes{idle: 9010, total: 10_100}, true},
			{"9 % idle", cpuTimes{idle: 9019, total: 10_200}, false},
			{"idle again", cpuTimes{idle: 9100, total: 10_300}, true},
			{"unreadable", cpuTimes{}, false},
			{"readable again", cpuTimes{idle: 9200, total: 10_500}, false},
		} {
			now = step.times
			if got := m.isEnough(); got != step.want || reported != step.want {
				t.Errorf("%s: got %t, and %t was reported", step.name, got, reported)
			}
			<-time.After(idlePeriod)
		}
	})
}
