package embedding

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPromptsTakeAQuarterOfTheCoresAndAtMostOne(t *testing.T) {
	for cores, want := range map[int]time.Duration{1: 4 * time.Second, 2: 2 * time.Second, 4: time.Second, 64: time.Second} {
		synctest.Test(t, func(t *testing.T) {
			p := pacer{cores: func() int { return cores }}
			began := time.Now()
			for range 10 {
				started := time.Now()
				time.Sleep(100 * time.Millisecond)
				p.charge(started)
				p.rest(t.Context(), nil)
			}
			if got := time.Since(began); got != want {
				t.Errorf("on %d cores a second of work took %v, want %v", cores, got, want)
			}
		})
	}
}

func TestIdleTimeIsThatOfTheMachineAndOfTheProcess(t *testing.T) {
	for name, c := range map[string]struct {
		cores     int
		idle, own float64
		want      bool
	}{
		"only prompts":           {cores: 2, idle: 1.5, own: 0.5, want: true},
		"requests":               {cores: 2, idle: 0.8, own: 1.2},
		"other programs":         {cores: 2, idle: 0.1, own: 0.1},
		"an exhausted quota":     {cores: 2, idle: 60, own: 2},
		"two of many cores free": {cores: 32, idle: 3, own: 29, want: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			booted := time.Now().Add(-time.Hour)
			p := pacer{cores: func() int { return c.cores }, read: func() cpuTimes {
				up := float64(time.Since(booted))
				return cpuTimes{idle: time.Duration(c.idle * up), own: time.Duration(c.own * up)}
			}}
			if p.hasIdleTime() {
				t.Errorf("%s: the mean since the boot counts", name)
			}
			time.Sleep(pollInterval)
			if got := p.hasIdleTime(); got != c.want {
				t.Errorf("%s: got %t", name, got)
			}
		})
	}
}

func TestCPUTimesAreReadFromProc(t *testing.T) {
	const machine = "cpu  45801 0 10515 300 20 0 446 2108 0 0\ncpu0 22190 0 4828 7 4 0 99 1055 0 0\n"
	const process = "17 (a) b) S 1 17 17 0 -1 4194560 900 0 3 0 150 50 7 7 20 0 9 0 100\n"
	if got, want := parseCPUTimes(machine, process), (cpuTimes{idle: 3200 * time.Millisecond, own: 2 * time.Second}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
	for _, files := range [][2]string{{"", process}, {machine, ""}, {machine, "17 (a) S 1"}} {
		if got := parseCPUTimes(files[0], files[1]); got != (cpuTimes{}) {
			t.Errorf("%q: got %v", files, got)
		}
	}
}

func TestAPassGivesWayOnlyToRequestsThatNeedItsCore(t *testing.T) {
	for _, c := range []struct {
		cores, calls int
		lasts, want  time.Duration
	}{
		{cores: 2, calls: 1, lasts: 10 * time.Millisecond, want: 10 * time.Millisecond},
		{cores: 2, calls: 1, lasts: time.Hour, want: maxGivingWay},
		{cores: 1, calls: 0, lasts: time.Hour},
		{cores: 8, calls: 6, lasts: time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			end := time.Now().Add(c.lasts)
			p := pacer{cores: func() int { return c.cores }, calls: func() int {
				if time.Now().Before(end) {
					return c.calls
				}
				return 0
			}}
			if got := p.giveWay(maxGivingWay); got != c.want {
				t.Errorf("%+v: waited %v", c, got)
			}
		})
	}
}
