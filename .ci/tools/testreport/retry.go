package main

// This file repeats the packages in which the race detector itself crashed. It can do so when two threads fire
// the timers of one synctest bubble (https://go.dev/issue/78156).

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// An outcome is how the tests of a package ended.
type outcome int

const (
	packagePassed outcome = iota + 1
	packageFailed
	detectorCrashed
)

// failureOf classifies a failed package. A failed test or a data race before the crash is a real failure.
func failureOf(events []event) outcome {
	result := packageFailed
	for _, e := range events {
		switch {
		case strings.Contains(e.Output, "--- FAIL"), strings.Contains(e.Output, "DATA RACE"):
			return packageFailed
		case strings.HasPrefix(e.Output, "ThreadSanitizer: CHECK failed"):
			result = detectorCrashed
		}
	}
	return result
}

// runWithRetry is run. If the detector's crashes were the only failures, it repeats the command once, without the
// packages that passed.
func runWithRetry(cmd *exec.Cmd, r *report) error {
	err := run(cmd, r)
	counts := map[outcome]int{}
	for _, o := range r.outcomes {
		counts[o]++
	}
	if counts[detectorCrashed] == 0 || counts[packageFailed] > 0 {
		return err
	}
	fmt.Fprintln(r.out, "The race detector crashed (https://go.dev/issue/78156). Running the affected packages once more.")
	hasPassed := func(arg string) bool { return r.outcomes[arg] == packagePassed }
	again := exec.Command(cmd.Path, slices.DeleteFunc(slices.Clone(cmd.Args[1:]), hasPassed)...)
	again.Dir = cmd.Dir
	return run(again, r)
}
