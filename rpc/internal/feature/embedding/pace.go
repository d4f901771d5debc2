package embedding

// Embedding a prompt costs far more than recording it. After an import of 10,000 chats, the job would take a core from
// requests for many minutes. This file limits that work to a quarter of the cores, and stops it while they are busy.

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"
)

const (
	// promptShare is the most that prompts take of the cores. They never take more than one.
	promptShare = 0.25
	// There is idle time if two conditions hold. The machine had minIdleCores idle. And this process left half of its
	// cores unused, or enoughUnusedCores if that is less, which keeps requests from queueing under a CPU quota too.
	minIdleCores      = 0.2
	enoughUnusedCores = 2
	// The idle time is measured over a period of minPeriod to maxPeriod.
	minPeriod = 250 * time.Millisecond
	maxPeriod = 5 * time.Second
	// The embedding of a prompt pauses for requests, in steps of givingWayStep. A new memory waits for that prompt, so
	// the pauses add up to at most maxGivingWay.
	givingWayStep = 2 * time.Millisecond
	maxGivingWay  = 250 * time.Millisecond
	// clockTick is the unit of times in /proc (USER_HZ).
	clockTick = 10 * time.Millisecond
)

// cpuTimes are sums over all cores: the idle time of the machine, and the CPU time of this process.
type cpuTimes struct{ idle, own time.Duration }

// A pacer schedules the work on prompts. One goroutine uses it.
type pacer struct {
	// cores returns how many this process may use.
	cores func() int
	// read returns zero if the times are unknown. The machine then counts as idle.
	read func() cpuTimes
	// calls, if not nil, returns the number of requests in flight.
	calls func() int

	// resumeAt is the end of the rest after the last work.
	resumeAt time.Time
	// last was read at measuredAt, and wasIdle describes the period before that.
	last       cpuTimes
	measuredAt time.Time
	wasIdle    bool
}

// hasIdleTime reports whether the machine had idle time just now. After a long break, the first call only starts to measure.
func (p *pacer) hasIdleTime() bool {
	period := time.Since(p.measuredAt)
	if period < minPeriod {
		return p.wasIdle
	}
	now := p.read()
	cores := float64(p.cores())
	idle := float64(now.idle-p.last.idle) / float64(period)
	unused := cores - float64(now.own-p.last.own)/float64(period)
	isEnough := idle >= minIdleCores && unused >= min(cores/2, enoughUnusedCores)
	isUnknown := now.idle == 0
	p.wasIdle = isUnknown || period <= maxPeriod && isEnough
	p.last = now
	p.measuredAt = time.Now()
	return p.wasIdle
}

// giveWay waits, for at most a limit, while the requests in flight need all cores but one. It returns how long it waited.
// A request uses a second core for its commit, its client or the indexes.
func (p *pacer) giveWay(limit time.Duration) time.Duration {
	started := time.Now()
	for p.calls != nil && p.calls() >= max(p.cores()-1, 1) && time.Since(started) < limit {
		time.Sleep(givingWayStep)
	}
	return time.Since(started)
}

// charge postpones further work after some has just ended, so that it takes no more than its share of the cores.
func (p *pacer) charge(started time.Time) {
	share := min(promptShare*float64(p.cores()), 1)
	due := time.Duration(float64(time.Since(started)) / share)
	if p.resumeAt.Before(started) {
		p.resumeAt = started
	}
	p.resumeAt = p.resumeAt.Add(due)
}

// rest waits until more work is allowed. It returns false at once if there is more urgent work, or ctx is done.
func (p *pacer) rest(ctx context.Context, urgent <-chan struct{}) bool {
	select {
	case <-time.After(time.Until(p.resumeAt)):
		return len(urgent) == 0 && ctx.Err() == nil
	case <-urgent:
	case <-ctx.Done():
	}
	return false
}

// readCPUTimes returns zero on systems other than Linux.
func readCPUTimes() cpuTimes {
	machine, err := os.ReadFile("/proc/stat")
	if err != nil {
		return cpuTimes{}
	}
	process, err := os.ReadFile("/proc/self/stat")
	if err != nil {
		return cpuTimes{}
	}
	return parseCPUTimes(string(machine), string(process))
}

// parseCPUTimes reads the formats of proc_stat(5) and proc_pid_stat(5).
func parseCPUTimes(machine, process string) cpuTimes {
	const fieldsBeforeUserTime = 11
	var other, idle, ioWait, user, system int64
	if _, err := fmt.Sscanf(machine, "cpu %d %d %d %d %d", &other, &other, &other, &idle, &ioWait); err != nil {
		return cpuTimes{}
	}
	afterName := strings.Fields(process[strings.LastIndex(process, ")")+1:])
	times := afterName[min(fieldsBeforeUserTime, len(afterName)):]
	if _, err := fmt.Sscan(strings.Join(times, " "), &user, &system); err != nil {
		return cpuTimes{}
	}
	return cpuTimes{idle: time.Duration(idle+ioWait) * clockTick, own: time.Duration(user+system) * clockTick}
}
