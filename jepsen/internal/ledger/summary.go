package ledger

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// summaryFile holds the [summary] of the runs whose files have been removed.
const summaryFile = "sums.json"

// idleAfter is how long after its last write a run is taken to have ended. A running command rewrites its whole file
// after each cell, seed or bug, so a run that was summed up too early would be counted twice.
const idleAfter = time.Hour

// A summary is everything that the page needs from runs other than the latest full pass: the totals of the simulation,
// and the most recent result of each other kind. It does not grow with the number of runs.
type summary struct {
	Simulation simulationTotals              `json:"simulation"`
	Soak       latest[soakResult]            `json:"soak,omitzero"`
	Gaps       map[string]latest[gapsResult] `json:"gaps,omitempty"`   // by fault
	Seeded     map[string]latest[Seeded]     `json:"seeded,omitempty"` // by bug
}

// latest is a result together with the run that produced it.
type latest[T any] struct {
	Began   time.Time `json:"began"`
	Server  string    `json:"server,omitempty"`
	Release string    `json:"release,omitempty"`
	Machine string    `json:"machine,omitempty"`
	Result  T         `json:"result"`
}

func resultOf[T any](r Run, result T) latest[T] {
	return latest[T]{Began: r.Began, Server: r.Server, Release: r.Release, Machine: r.Machine, Result: result}
}

// keepLatest stores a result unless the map has one from a later run.
func keepLatest[T any](in map[string]latest[T], key string, result latest[T]) {
	if !result.Began.Before(in[key].Began) {
		in[key] = result
	}
}

// totals add up cells. Operations, Faults and Meanwhile come only from the cells that count.
type totals struct {
	Cells      int
	Counted    int
	Operations int
	Faults     int
	Meanwhile  int
	Windows    int
	Written    int
	// Milliseconds is an integer so that the sum does not depend on the order of addition.
	Milliseconds int64
	// Anomalies and Unknown are failures without an explanation. Settled are those with one, and Bugs those of the
	// settled ones that the product caused.
	Anomalies int
	Unknown   int
	Settled   int
	Bugs      int
}

func totalsOf(runs []Run) totals {
	var t totals
	for _, r := range runs {
		for _, c := range r.Cells {
			t.add(r, c)
		}
	}
	return t
}

// summed reports whether a cell belongs in totals. A single run with only some workloads measures one figure.
func summed(r Run, c Cell) bool {
	return c.Verdict != NotTested && (r.Form != runForm || len(c.Workloads) == 0)
}

func (t *totals) add(r Run, c Cell) {
	if !summed(r, c) {
		return
	}
	t.Cells++
	t.Milliseconds += int64(math.Round(c.Seconds * 1000))
	switch {
	case c.Settled != "":
		t.Settled++
		if c.Bug {
			t.Bugs++
		}
	case c.Verdict == Anomaly:
		t.Anomalies++
	case c.Verdict == Unknown:
		t.Unknown++
	}
	// Availability is meaningless for a cell that shared the processors or failed.
	if r.hasValidTiming() && !c.failed() {
		t.Windows += c.Windows
		t.Written += c.Written
	}
	if c.Verdict == Passed {
		t.Counted++
		t.Operations += c.Operations
		t.Faults += c.Faults
		t.Meanwhile += c.Meanwhile
	}
}

type simulationTotals struct {
	Seeds      int `json:"seeds"`
	Seconds    int `json:"virtual_seconds"`
	Operations int `json:"operations"`
	Faults     int `json:"faults"`
	Anomalies  int `json:"anomalies"`
}

type soakResult struct {
	Soaked
	Beside string `json:"beside,omitempty"`
}

// gapsResult are the percentiles of [Cell.Gaps], in milliseconds.
type gapsResult struct {
	Rounds  int   `json:"rounds"`
	Median  int64 `json:"median_ms"`
	P99     int64 `json:"p99_ms"`
	Longest int64 `json:"longest_ms"`
}

// with returns the summary with runs added. Runs with distinct start times may be added in any order.
func (s summary) with(runs []Run) summary {
	s.Gaps = cloneOrMake(s.Gaps)
	s.Seeded = cloneOrMake(s.Seeded)
	for _, r := range runs {
		if sim := r.Simulated; sim != nil {
			s.Simulation.Seeds += int(sim.Seeds)
			s.Simulation.Seconds += int(math.Round(sim.Hours * 3600))
			s.Simulation.Operations += sim.Operations
			s.Simulation.Faults += sim.Faults
			s.Simulation.Anomalies += sim.Anomalies
		}
		for _, bug := range r.Seeded {
			keepLatest(s.Seeded, bug.Bug, resultOf(r, bug))
		}
		for fault, gaps := range r.gaps() {
			median, p99, longest := Percentiles(gaps)
			keepLatest(s.Gaps, fault, resultOf(r, gapsResult{len(gaps), median, p99, longest}))
		}
		if r.Form == soakForm && len(r.Cells) > 0 {
			s.addSoak(resultOf(r, soakResult{r.Soaked(), r.Beside}))
		}
	}
	return s
}

func cloneOrMake[V any](m map[string]V) map[string]V {
	clone := make(map[string]V, len(m))
	maps.Copy(clone, m)
	return clone
}

// addSoak keeps the most recent soak, but never replaces a conclusive one by one that was too short.
func (s *summary) addSoak(soak latest[soakResult]) {
	replace := !soak.Began.Before(s.Soak.Began)
	if conclusive := soak.Result.conclusive(); conclusive != s.Soak.Result.conclusive() {
		replace = conclusive
	}
	if replace {
		s.Soak = soak
	}
}

// gaps returns the write pauses by fault, from cells that had the machine to themselves and ran all workloads.
func (r Run) gaps() map[string][]int64 {
	if !r.hasValidTiming() || r.Form == soakForm {
		return nil
	}
	gaps := map[string][]int64{}
	for _, c := range r.Cells {
		faultKeepsMajority := c.Fault != None && !c.NoMajority
		if len(c.Gaps) > 0 && faultKeepsMajority && len(c.Workloads) == 0 {
			gaps[c.Fault] = append(gaps[c.Fault], c.Gaps...)
		}
	}
	return gaps
}

// passServer returns the program with the latest full pass, or the newest program if there is no matrix run at all.
// The ledger does not know the list of faults: a pass is full once it has run as many faults with one seed as any
// pass before it. After removing a fault from the harness, delete its cells from the files of the last pass.
func (l Ledger) passServer() string {
	type pass struct {
		server string
		seed   uint64
	}
	faults := map[pass]map[string]bool{}
	server, most := l.newest(), 0
	for _, r := range l.Runs {
		for _, c := range r.Cells {
			if r.Form != matrixForm || len(c.Workloads) > 0 || c.Verdict == NotTested {
				continue
			}
			p := pass{r.Server, c.Seed}
			if faults[p] == nil {
				faults[p] = map[string]bool{}
			}
			faults[p][c.Fault] = true
			if len(faults[p]) >= most {
				server, most = r.Server, len(faults[p])
			}
		}
	}
	return server
}

// superseded returns the runs that are needed only in summary. The others are the runs of the latest full pass, those
// of the newest program (commands resume from them), those with an unexplained failure, and those still running.
func (l Ledger) superseded(now time.Time) (runs []Run) {
	pass, newest := l.passServer(), l.newest()
	for _, r := range l.Runs {
		current := r.Server != "" && (r.Server == pass || r.Server == newest)
		running := now.Sub(r.Began) < idleAfter || now.Sub(r.Ended) < idleAfter
		if !current && !running && !slices.ContainsFunc(r.Cells, Cell.unexplained) {
			runs = append(runs, r)
		}
	}
	return runs
}

// compact adds the superseded runs of l to the summary file and removes their files. The directory must be locked.
// The files go first, so that a crash in between makes the totals too low rather than too high.
func (l Ledger) compact(dir string, now time.Time) error {
	var removed []Run
	var failed error
	for _, r := range l.superseded(now) {
		failed = os.Remove(filepath.Join(dir, r.fileName()))
		if failed != nil {
			failed = fmt.Errorf("compact the ledger: %w", failed)
			break
		}
		removed = append(removed, r)
	}
	if len(removed) == 0 {
		return failed
	}
	return errors.Join(failed, writeJSON(filepath.Join(dir, summaryFile), l.earlier.with(removed)))
}
