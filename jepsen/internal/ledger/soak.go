package ledger

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// soakForm is the command that runs all its cells on one cluster, without restarting the processes.
const soakForm = "soak"

// The targets of a soak: the share of seconds with a write, and the allowed growth in resource usage from its second
// third to its last.
const (
	leastShare = 0.999
	// mostGrowth is a fraction of the earlier usage; the slack is added to it.
	mostGrowth = 0.05
	// The minimum number of cells per third, and the minimum total time. With less, growth is indistinguishable from
	// noise.
	leastCells, leastSoak = 2, 30 * time.Minute
)

var slack = Vitals{Goroutines: 10, Descriptors: 10, Resident: 32 << 20}

// SoakGoesOn reports whether a soak needs another cell, given the cells and the time so far. If the requested time is
// long enough to be conclusive, it gets the necessary cells, however slow the machine is.
func SoakGoesOn(asked, took time.Duration, cells int) bool {
	needsCells := asked >= leastSoak && cells < 3*leastCells
	return took < asked || needsCells
}

// Soaked is the result of a soak.
type Soaked struct {
	Server string
	// Took is the age of the processes at the end of the last cell after which their resource usage was sampled.
	Took                                 time.Duration
	Operations, Faults, Windows, Written int
	// AllWindows and AllWritten include elections, as in [Cell].
	AllWindows, AllWritten int
	// Steady names the resources, goroutines or descriptors, that rose from each sample to the next.
	Steady string
	// Then and Now are the lowest fault-free resource usage in the second and in the last third. Both are zero if the
	// soak was too short.
	Then, Now Vitals
}

// Soaked sums up the cells of a soak.
func (r Run) Soaked() Soaked {
	s := Soaked{Server: r.Server, Took: r.Ended.Sub(r.Began)}
	var calm []Cell         // the cells that ran to completion
	var blind time.Duration // the time after those cells
	for _, c := range r.Cells {
		if c.After != (Vitals{}) {
			calm = append(calm, c)
			blind = 0
		} else {
			blind += time.Duration(c.Seconds * float64(time.Second))
		}
		s.Operations += c.Operations
		s.Faults += c.Faults
		s.Windows += c.Windows
		s.Written += c.Written
		s.AllWindows += c.AllWindows
		s.AllWritten += c.AllWritten
	}
	s.Took -= blind
	if third := len(calm) / 3; third >= leastCells {
		s.Then = least(calm[third : 2*third])
		s.Now = least(calm[2*third:])
		s.Steady = strings.Join(steady(calm), ", ")
	}
	return s
}

// steady names the resources that rose from each sample to the next. Noise rarely does that six times in a row.
func steady(calm []Cell) (risen []string) {
	look := func(what string, of func(Vitals) int) {
		for i := range len(calm) - 1 {
			if of(calm[i].After) >= of(calm[i+1].After) {
				return
			}
		}
		risen = append(risen, fmt.Sprintf("%s have risen %d times in a row", what, len(calm)-1))
	}
	look("goroutines", func(v Vitals) int { return v.Goroutines })
	look("descriptors", func(v Vitals) int { return v.Descriptors })
	return risen
}

func least(cells []Cell) Vitals {
	v := cells[0].After
	for _, c := range cells[1:] {
		v = Vitals{min(v.Goroutines, c.After.Goroutines), min(v.Descriptors, c.After.Descriptors), min(v.Resident, c.After.Resident)}
	}
	return v
}

// conclusive reports whether the soak was long enough to distinguish growth from noise.
func (s Soaked) conclusive() bool { return s.Then != (Vitals{}) && s.Took >= leastSoak }

// Wrong returns the targets that a soak missed, or "".
func (s Soaked) Wrong() string {
	if !s.conclusive() {
		return "too short to tell"
	}
	var wrong []string
	if s.Steady != "" {
		wrong = append(wrong, s.Steady)
	}
	if float64(s.Written) < leastShare*float64(s.Windows) {
		wrong = append(wrong, fmt.Sprintf("only %d of %d seconds have a write", s.Written, s.Windows))
	}
	grown := func(what string, then, now, slack int64) {
		if float64(now) > float64(then)*(1+mostGrowth)+float64(slack) {
			wrong = append(wrong, fmt.Sprintf("%s have grown from %d to %d", what, then, now))
		}
	}
	grown("goroutines", int64(s.Then.Goroutines), int64(s.Now.Goroutines), int64(slack.Goroutines))
	grown("descriptors", int64(s.Then.Descriptors), int64(s.Now.Descriptors), int64(slack.Descriptors))
	grown("bytes of memory", s.Then.Resident, s.Now.Resident, slack.Resident)
	return strings.Join(wrong, ", ")
}

// String returns a one-line summary.
func (s Soaked) String() string {
	return fmt.Sprintf("%v, %s operations, %d faults, %d of %d seconds with a write, %d of %d with elections counted; "+
		"goroutines %d, then %d; descriptors %d, then %d; memory %d MiB, then %d: %s",
		s.Took.Round(time.Second), number(s.Operations), s.Faults, s.Written, s.Windows, s.AllWritten, s.AllWindows,
		s.Then.Goroutines, s.Now.Goroutines, s.Then.Descriptors, s.Now.Descriptors,
		s.Then.Resident>>20, s.Now.Resident>>20, cmp.Or(s.Wrong(), "nothing has grown"))
}

// Percentiles returns the 50th, 99th and 100th percentiles of a non-empty list.
func Percentiles(of []int64) (median, p99, longest int64) {
	sorted := slices.Sorted(slices.Values(of))
	at := func(percent int) int64 { return sorted[(len(sorted)*percent+99)/100-1] }
	return at(50), at(99), at(100)
}
