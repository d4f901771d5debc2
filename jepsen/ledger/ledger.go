// Package ledger is the results archive of the fault-injection tests: the files in jepsen/results, and RESULTS.md.
//
// RESULTS.md is generated from the files. A cell (one test run) that did too little work is excluded from the totals,
// except for its seconds of write availability. The archive's size is bounded: it keeps the runs of the latest full
// pass and of the newest build, and reduces all others to totals. The package does not run tests.
package ledger

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
)

// What a cell must have to count: calls of clients that a checker judged, and faults that were proven to be in force.
const (
	LeastOperations = 5000
	LeastFaults     = 10
	// LeastOfEach is how many of the operations every workload must have had.
	LeastOfEach = 20
)

// Verdict is what came of a cell.
type Verdict string

const (
	// Passed cells kept every promise, and did enough to say so.
	Passed Verdict = "no anomaly"
	// TooLittle was done to say anything, although nothing was wrong.
	TooLittle Verdict = "too little"
	// Anomaly is a promise that was broken, or a cluster that did not get well.
	Anomaly Verdict = "anomaly"
	// Unknown is a history that could not be judged.
	Unknown Verdict = "unknown"
	// NotTested is what this machine cannot do.
	NotTested Verdict = "not tested"
)

// Run is what one command did. Each has a file of its own.
type Run struct {
	// Commit is that of the server and of the harness, with "-dirty" where files were changed.
	Commit string `json:"commit"`
	// Release is the release that Commit is or leads to, such as "0.5.0". [Write] fills it in if it is empty.
	Release string `json:"release,omitempty"`
	// Server is the beginning of the SHA-256 of the program, see [Program]. Runs of the same one add up, whatever the commit.
	Server string `json:"server,omitempty"`
	// Machine describes the hardware. [Write] fills it in if it is empty.
	Machine string `json:"machine,omitempty"`
	// Form is the command: matrix, soak, seeded.
	Form string `json:"form"`
	// Together is how many cells ran at a time, where that was more than one.
	Together int `json:"together,omitempty"`
	// Beside is what else the machine did meanwhile, where that was much. It is written by people.
	Beside string    `json:"beside,omitempty"`
	Began  time.Time `json:"began"`
	// Ended is when its last cell, seed or seeded bug was finished.
	Ended  time.Time `json:"ended,omitzero"`
	Cells  []Cell    `json:"cells,omitempty"`
	Seeded []Seeded  `json:"seeded,omitempty"`
	// Simulated is what clusters in virtual time did, for the form sim.
	Simulated *Simulated `json:"simulated,omitempty"`
}

// Simulated are clusters in virtual time, a seed each.
type Simulated struct {
	First uint64 `json:"first_seed"`
	Seeds uint64 `json:"seeds"`
	// Hours are of virtual time, Busy those in which clients and faults rest no longer than in a real cluster; 0 where nobody has counted them.
	Hours      float64 `json:"virtual_hours"`
	Busy       float64 `json:"busy_hours,omitempty"`
	Operations int     `json:"operations"`
	Faults     int     `json:"faults"`
	Anomalies  int     `json:"anomalies"`
}

// Unused is the first seed from one on that no simulation of a program has had.
func (l Ledger) Unused(server string, from uint64) uint64 {
	for _, r := range l.Runs {
		if s := r.Simulated; s != nil && r.Server == server {
			from = max(from, s.First+s.Seeds)
		}
	}
	return from
}

// Cell is one cluster under one load and one fault, again and again.
type Cell struct {
	// ID is the row of the fault in the list of faults, Fault its name.
	ID    string `json:"id"`
	Fault string `json:"fault"`
	// Workloads are those that ran; empty for all.
	Workloads []string `json:"workloads,omitempty"`
	Seed      uint64   `json:"seed"`
	Nodes     int      `json:"nodes,omitempty"`
	Seconds   float64  `json:"seconds,omitempty"`
	// Operations are calls of clients that a checker judged, Faults those that were proven to be in force, Meanwhile the writes that were
	// acknowledged while one was.
	Operations int `json:"operations,omitempty"`
	Faults     int `json:"faults,omitempty"`
	Meanwhile  int `json:"meanwhile,omitempty"`
	// Judged are the operations by checker: each workload has one.
	Judged map[string]int `json:"judged,omitempty"`
	// NoMajority says that the fault leaves none, so that nothing can be written meanwhile.
	NoMajority bool `json:"no_majority,omitempty"`
	// Windows are the seconds in which a majority was connected and no election was due, Written those of them with an acknowledged write.
	Windows int `json:"windows,omitempty"`
	Written int `json:"written,omitempty"`
	// AllWindows and AllWritten are the same for every second under load, elections included. Older files lack them.
	AllWindows int `json:"all_windows,omitempty"`
	AllWritten int `json:"all_written,omitempty"`
	// Gaps are the longest times in which nobody could write, in milliseconds: one for each round.
	Gaps []int64 `json:"gaps_ms,omitempty"`
	// Before and After are what the nodes held together, before the first fault and after the last.
	Before  Vitals  `json:"before,omitzero"`
	After   Vitals  `json:"after,omitzero"`
	Verdict Verdict `json:"verdict"`
	Why     string  `json:"why,omitempty"`
	// Settled says what an anomaly or an unknown verdict turned out to be, Bug that it was one of the product. They are written by people.
	Settled string `json:"settled,omitempty"`
	Bug     bool   `json:"bug,omitempty"`
}

// Vitals are what processes hold of a machine.
type Vitals struct {
	Goroutines  int `json:"goroutines"`
	Descriptors int `json:"descriptors"`
	// Resident is memory in bytes.
	Resident int64 `json:"resident"`
}

// newest returns the program that was tested or simulated last, or "" if there is none.
func (l Ledger) newest() string {
	for _, r := range slices.Backward(l.Runs) {
		if r.Server != "" && r.Form != NoiseForm {
			return r.Server
		}
	}
	return ""
}

// Tried says how often a program was tried under a fault with a seed and all workloads, and whether one of those cells counts.
func (l Ledger) Tried(server, fault string, seed uint64) (times int, counts bool) {
	for _, r := range l.Runs {
		for _, c := range r.Cells {
			if r.Server == server && r.Form == matrixForm && c.Fault == fault && c.Seed == seed && len(c.Workloads) == 0 {
				times++
				counts = counts || c.Verdict == Passed
			}
		}
	}
	return times, counts
}

func (c Cell) failed() bool { return c.Verdict == Anomaly || c.Verdict == Unknown }

// unexplained reports whether the cell failed and the cause has not been recorded.
func (c Cell) unexplained() bool { return c.failed() && c.Settled == "" }

// stands says that the verdict is about the program: nobody has found that the harness was wrong.
func (c Cell) stands() bool { return c.Settled == "" || c.Bug }

// Against are the cells in which something was wrong with a program, however often they have passed since; but for those that turned out to be of the harness.
func (l Ledger) Against(server string) (wrong []Cell) {
	for _, r := range l.Runs {
		for _, c := range r.Cells {
			if r.Server == server && c.failed() && c.stands() {
				wrong = append(wrong, c)
			}
		}
	}
	return wrong
}

// NoiseForm is a run of cells whose servers have pauses between their statements. It is not of the released program, and says nothing of times.
const NoiseForm = "noise"

// hasValidTiming reports whether the cells had the machine to themselves, and no pauses in their servers' code.
func (r Run) hasValidTiming() bool {
	ranAlone := r.Together <= 1 && r.Beside == ""
	return ranAlone && r.Form != NoiseForm
}

// matrixForm is the command that runs every fault with a seed, runForm that of one cell.
const matrixForm, runForm = "matrix", "run"

// Program names a program by what is in its file.
func Program(file string) (string, error) {
	f, err := os.Open(file)
	if err != nil {
		return "", fmt.Errorf("name the program: %w", err)
	}
	sum := sha256.New()
	_, err = io.Copy(sum, f)
	if err := errors.Join(err, f.Close()); err != nil {
		return "", fmt.Errorf("name the program: %w", err)
	}
	return hex.EncodeToString(sum.Sum(nil))[:12], nil
}

// Commit names the sources that the working folder holds, "unknown" where git does not tell.
func Commit(ctx context.Context) string {
	name, err := exec.CommandContext(ctx, "git", "describe", "--always", "--dirty", "--abbrev=10", "--exclude=*").Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(name))
}

// Add sums nodes up.
func (v Vitals) Add(other Vitals) Vitals {
	return Vitals{v.Goroutines + other.Goroutines, v.Descriptors + other.Descriptors, v.Resident + other.Resident}
}

// Seeded is a program that was broken on purpose.
type Seeded struct {
	Bug  string `json:"bug"`
	What string `json:"what"`
	// Caught says whether the harness noticed, By which checkers and rules, in which cell.
	Caught bool     `json:"caught"`
	By     []string `json:"by,omitempty"`
	Fault  string   `json:"fault,omitempty"`
	// Seeds were tried, the last of them found it, after so many Seconds of all of them.
	Seeds   int     `json:"seeds"`
	Seconds float64 `json:"seconds"`
}

// Lacks says why a cell in which nothing was wrong does not count; empty when it does.
func (c Cell) Lacks() string {
	var lacks []string
	if c.Operations < LeastOperations {
		lacks = append(lacks, fmt.Sprintf("%d of %d operations", c.Operations, LeastOperations))
	}
	if c.Faults < LeastFaults && c.Fault != None {
		lacks = append(lacks, fmt.Sprintf("%d of %d faults", c.Faults, LeastFaults))
	}
	for _, checker := range slices.Sorted(maps.Keys(c.Judged)) {
		if n := c.Judged[checker]; n < LeastOfEach {
			lacks = append(lacks, fmt.Sprintf("%d of %d operations for %s", n, LeastOfEach, checker))
		}
	}
	if c.Meanwhile == 0 && !c.NoMajority && c.Fault != None {
		lacks = append(lacks, "no write while a fault was in force")
	}
	return strings.Join(lacks, ", ")
}

// None is the name of the cell without a fault.
const None = "none"

// Bug is one that was found in the product: the track record.
type Bug struct {
	// What a user would have met, and Cause why.
	What  string `json:"what"`
	Cause string `json:"cause"`
	Fix   string `json:"fix"`
	// Commit is the one that mended it.
	Commit string `json:"commit"`
	// By is who found it, and Command finds it again in a tree without the fix, or holds it there.
	By      string `json:"by"`
	Command string `json:"command"`
}

// record is the file with the track record.
const record = "found.json"

// Ledger is the content of a results directory.
type Ledger struct {
	// Runs are those that still have a file, in the order in which they began.
	Runs []Run
	Bugs []Bug
	// earlier sums up the runs whose files have been removed.
	earlier summary
}

// Read reads a results directory.
func Read(dir string) (l Ledger, err error) {
	err = locked(dir, func() error {
		l, err = readLocked(dir)
		return err
	})
	return l, err
}

func readLocked(dir string) (Ledger, error) {
	var l Ledger
	names, err := filepath.Glob(filepath.Join(dir, "*.json"))
	if err != nil {
		return l, fmt.Errorf("read the ledger: %w", err)
	}
	for _, name := range names {
		switch filepath.Base(name) {
		case record:
			err = readFile(name, &l.Bugs)
		case summaryFile:
			err = readFile(name, &l.earlier)
		default:
			var r Run
			err = readFile(name, &r)
			l.Runs = append(l.Runs, r)
		}
		if err != nil {
			return l, err
		}
	}
	slices.SortStableFunc(l.Runs, func(a, b Run) int { return a.Began.Compare(b.Began) })
	return l, nil
}

func readFile(name string, into any) error {
	f, err := os.Open(name)
	if err != nil {
		return fmt.Errorf("read the ledger: %w", err)
	}
	d := json.NewDecoder(f)
	d.DisallowUnknownFields()
	if err := errors.Join(d.Decode(into), f.Close()); err != nil {
		return fmt.Errorf("read the ledger: %s: %w", filepath.Base(name), err)
	}
	return nil
}

// Write stores a run in a results directory, replacing the run's earlier file: a command calls it after each cell.
func Write(dir string, r Run) error {
	if r.Machine == "" {
		r.Machine = thisMachine()
	}
	if r.Release == "" {
		r.Release = releaseOf(r.Commit)
	}
	return writeJSON(filepath.Join(dir, r.fileName()), r)
}

// releaseOf returns the version that a commit states, or "" if git does not have the commit.
func releaseOf(commit string) string {
	file := strings.TrimSuffix(commit, "-dirty") + ":cmd/memory-graph/VERSION"
	version, err := exec.Command("git", "cat-file", "blob", "--", file).Output()
	if err != nil || commit == "" {
		return ""
	}
	return strings.TrimSpace(string(version))
}

func (r Run) fileName() string {
	return r.Began.UTC().Format("2006-01-02-150405") + "-" + r.Form + ".json"
}

// thisMachine returns the number of processors and their model.
func thisMachine() string {
	model := runtime.GOARCH
	info, _ := os.ReadFile("/proc/cpuinfo") // only Linux has it
	for line := range strings.Lines(string(info)) {
		if key, value, _ := strings.Cut(line, ":"); strings.TrimSpace(key) == "model name" {
			model = strings.TrimSpace(value)
			break
		}
	}
	return fmt.Sprintf("%d × %s", runtime.NumCPU(), model)
}

// deepLineBreak matches the line breaks of tab-indented JSON below its second level.
var deepLineBreak = regexp.MustCompile(`\n\t{3,}|\n\t\t([}\]])`)

// writeJSON writes a value with one line for each second-level element, such as a cell.
func writeJSON(name string, value any) error {
	text, err := json.MarshalIndent(value, "", "\t")
	if err != nil {
		return fmt.Errorf("write the ledger: %w", err)
	}
	return replace(name, append(deepLineBreak.ReplaceAll(text, []byte("$1")), '\n'))
}

// WritePage regenerates RESULTS.md in the parent of a results directory. It also removes the files of superseded runs
// and adds them to sums.json, which does not change the page.
func WritePage(dir string) error {
	return locked(dir, func() error {
		l, err := readLocked(dir)
		if err != nil {
			return err
		}
		if err := replace(filepath.Join(dir, "..", "RESULTS.md"), []byte(l.Page())); err != nil {
			return err
		}
		return l.compact(dir, time.Now())
	})
}

// replace writes a file that is there whole or as before, also when several runs do it at once.
func replace(name string, text []byte) error {
	draft, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".*.new")
	if err != nil {
		return fmt.Errorf("write the ledger: %w", err)
	}
	_, err = draft.Write(text)
	if err = errors.Join(err, draft.Close()); err == nil {
		err = os.Rename(draft.Name(), name)
	}
	if err != nil {
		return fmt.Errorf("write the ledger: %w", errors.Join(err, os.Remove(draft.Name())))
	}
	return nil
}
