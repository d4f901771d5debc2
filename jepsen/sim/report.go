package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Report is the result of one or more runs.
type Report struct {
	Seed  uint64
	Nodes int
	// The numbers of acknowledged writes, answered reads and delivered events.
	Writes, Reads, Events int
	// Faults counts the injected faults by kind.
	Faults map[Fault]int
	// The numbers of elections won, snapshots taken, snapshots installed, and nodes that exited by themselves.
	Elections, Snapshots, Installed, Failures int
	VirtualTime                               time.Duration
	// Anomalies holds the first few violated guarantees.
	Anomalies []string
	// Trace is the hash of the trace, if one was requested, and Lines its number of lines.
	Trace string
	Lines int
}

// Operations returns the total of writes, reads and events.
func (r Report) Operations() int { return r.Writes + r.Reads + r.Events }

// FaultCount returns the total number of faults.
func (r Report) FaultCount() int {
	n := 0
	for _, c := range r.Faults {
		n += c
	}
	return n
}

// String returns a one-line summary.
func (r Report) String() string {
	var faults []string
	for _, f := range slices.Sorted(maps.Keys(r.Faults)) {
		faults = append(faults, fmt.Sprintf("%s %d", f, r.Faults[f]))
	}
	return fmt.Sprintf("seed %d: %d nodes, %v, %d writes, %d reads, %d events, %d elections, %d snapshots, %d installed, %d failed; %s",
		r.Seed, r.Nodes, r.VirtualTime.Round(time.Second), r.Writes, r.Reads, r.Events, r.Elections, r.Snapshots, r.Installed, r.Failures, strings.Join(faults, ", "))
}

// Table formats the totals of several runs as a Markdown table.
func (r Report) Table(runs int) string {
	var b strings.Builder
	row := func(name string, value any) { fmt.Fprintf(&b, "| %s | %v |\n", name, value) }
	b.WriteString("| | |\n|---|---|\n")
	row("runs", runs)
	row("virtual hours of a cluster", fmt.Sprintf("%.1f", r.VirtualTime.Hours()))
	row("writes acknowledged", r.Writes)
	row("reads", r.Reads)
	row("events", r.Events)
	row("elections", r.Elections)
	row("snapshots taken", r.Snapshots)
	row("snapshots installed", r.Installed)
	row("nodes that ended by themselves", r.Failures)
	row("faults", r.FaultCount())
	for _, f := range slices.Sorted(maps.Keys(r.Faults)) {
		row("of these "+string(f), r.Faults[f])
	}
	return b.String()
}

// Add adds another run to the totals.
func (r *Report) Add(other Report) {
	r.Writes += other.Writes
	r.Reads += other.Reads
	r.Events += other.Events
	r.Elections += other.Elections
	r.Snapshots += other.Snapshots
	r.Installed += other.Installed
	r.Failures += other.Failures
	r.VirtualTime += other.VirtualTime
	r.Anomalies = append(r.Anomalies, other.Anomalies...)
	if r.Faults == nil {
		r.Faults = map[Fault]int{}
	}
	for f, n := range other.Faults {
		r.Faults[f] += n
	}
}
