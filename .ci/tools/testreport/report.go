package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// An event is a line of `go test -json`.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// missingData matches the message with which samples.Published skips a test.
var missingData = regexp.MustCompile(`\.go:\d+: (.+) does not exist \(set MEMORY_GRAPH_DATA\)`)

// A report holds the events of each package until the package ends.
type report struct {
	out, durations io.Writer
	running        map[string][]event
	outcomes       map[string]outcome
}

func newReport(out, durations io.Writer) *report {
	return &report{out: out, durations: durations, running: map[string][]event{}, outcomes: map[string]outcome{}}
}

func (r *report) add(line []byte) {
	var e event
	if json.Unmarshal(line, &e) != nil {
		e = event{Output: string(line)}
	}
	if e.Package == "" { // a message of the compiler or the go command
		fmt.Fprint(r.out, e.Output)
		return
	}
	events := append(r.running[e.Package], e)
	r.running[e.Package] = events
	if e.Test != "" {
		return
	}
	switch e.Action {
	case "pass":
		r.outcomes[e.Package] = packagePassed
		r.printSummary(events)
	case "fail":
		r.outcomes[e.Package] = failureOf(events)
		r.printFailures(events)
	default:
		return
	}
	r.printMissingData(events)
	r.writeDurations(e.Package, events)
	delete(r.running, e.Package)
}

// printSummary prints the last line of a package's output.
func (r *report) printSummary(events []event) {
	for _, e := range slices.Backward(events) {
		if e.Output != "" {
			fmt.Fprint(r.out, e.Output)
			return
		}
	}
}

// printFailures prints all output except that of the tests that passed or were skipped. After a panic or a timeout,
// a test has no verdict.
func (r *report) printFailures(events []event) {
	passed := map[string]bool{}
	for _, e := range events {
		if e.Action == "pass" || e.Action == "skip" {
			passed[e.Test] = true
		}
	}
	for _, e := range events {
		if !passed[e.Test] && !strings.HasPrefix(e.Output, "=== ") {
			fmt.Fprint(r.out, e.Output)
		}
	}
}

func (r *report) printMissingData(events []event) {
	for _, e := range events {
		// The tests of package samples ask for missing files on purpose.
		if m := missingData.FindStringSubmatch(e.Output); m != nil && !strings.HasSuffix(e.Package, "/samples") {
			fmt.Fprintf(r.out, "SKIP %s: needs %s\n", e.Test, m[1])
		}
	}
}

// writeDurations writes a line for each top-level test. go test leaves parallel subtests out of their parent's time, so
// a test counts as at least as slow as its slowest subtest.
func (r *report) writeDurations(pkg string, events []event) {
	seconds := map[string]float64{}
	for _, e := range events {
		if test, _, _ := strings.Cut(e.Test, "/"); test != "" {
			seconds[test] = max(seconds[test], e.Elapsed)
		}
	}
	for _, test := range slices.Sorted(maps.Keys(seconds)) {
		fmt.Fprintf(r.durations, "%7.1f s  %s  %s\n", seconds[test], pkg, test)
	}
}
