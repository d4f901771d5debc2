package background

import (
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// minIdlePercent is the idle time below which work at the low priority would starve.
	minIdlePercent = 10
	// idlePeriod is longer than a flush, which may take all idle time while it runs.
	idlePeriod = 3 * time.Second
)

// cpuTimes are sums of clock ticks since the machine started. They are zero if they are unknown.
type cpuTimes struct{ idle, total int64 }

// An idleMeter measures the idle time when it is asked, at most once in an idlePeriod.
type idleMeter struct {
	clock func() time.Time
	read  func() cpuTimes
	// onChange receives each new result of isEnough, whose first is false.
	onChange func(isEnough bool)

	mu       sync.Mutex
	measured time.Time
	last     cpuTimes
	enough   bool
}

// isEnough reports whether there was time to spare between the last two measurements.
func (m *idleMeter) isEnough() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.clock().Sub(m.measured) >= idlePeriod {
		now := m.read()
		spare, total := now.idle-m.last.idle, now.total-m.last.total
		isKnown := m.last.total > 0 && total > 0
		enough := isKnown && 100*spare >= minIdlePercent*total
		if enough != m.enough {
			m.enough = enough
			m.onChange(enough)
		}
		m.measured = m.clock()
		m.last = now
	}
	return m.enough
}

// The columns of a processor's line in /proc/stat, after its name (proc_stat(5)). The later ones repeat time of guests.
const (
	idleColumn   = 3
	ioWaitColumn = 4
	timeColumns  = 8
)

// parseCPUTimes sums the times of the processors that the process may use.
func parseCPUTimes(stat string, mayUse func(cpu int) bool) (sum cpuTimes) {
	for line := range strings.Lines(stat) {
		name, columns, _ := strings.Cut(line, " ")
		cpu, err := strconv.Atoi(strings.TrimPrefix(name, "cpu"))
		if err != nil || !mayUse(cpu) {
			continue
		}
		for i, column := range strings.Fields(columns) {
			ticks, err := strconv.ParseInt(column, 10, 64)
			if err != nil {
				return cpuTimes{}
			}
			if i == idleColumn || i == ioWaitColumn {
				sum.idle += ticks
			}
			if i < timeColumns {
				sum.total += ticks
			}
		}
	}
	return sum
}
