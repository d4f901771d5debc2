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

// The minimum for a cell to count: client calls that a checker evaluated, and faults that were proven to be in force.
const (
	LeastOperations = 5000
	LeastFaults     = 10
	// LeastOfEach is the minimum number of operations of each workload.
	LeastOfEach = 20
)

// Verdict is the result of a cell.
type Verdict string

const (
	// Passed means that the cell violated no guarantee, and did enough work to count.
	Passed Verdict = "no anomaly"
	// TooLittle means that the cell found no anomaly, but did too little work to count.
	TooLittle Verdict = "too little"
	// Anomaly means that a guarantee was violated, or that the cluster did not recover.
	Anomaly Verdict = "anomaly"
	// Unknown means that the history could not be checked.
	Unknown Verdict = "unknown"
	// NotTested means that the machine cannot run the cell.
	NotTested Verdict = "not tested"
)

// Run is the result of one command. Each run has its own file.
type Run struct {
	// Commit is the commit of the server and the harness, with "-dirty" if there were uncommitted changes.
	Commit string `json:"commit"`
	// Release is the release that Commit is or leads to, such as "0.5.0". [Write] fills it in if it is empty.
	Release string `json:"release,omitempty"`
	// Server is a prefix of the binary's SHA-256, see [Program]. Runs of the same binary add up, whatever the commit.
	Server string `json:"server,omitempty"`
	// Machine describes the hardware. [Write] fills it in if it is empty.
	Machine string `json:"machine,omitempty"`
	// Form is the command: matrix, soak, seeded.
	Form string `json:"form"`
	// Together is how many cells ran at a time, where that was more than one.
	Together int `json:"together,omitempty"`
	// Beside describes any heavy concurrent load on the machine. It is added by editing the file.
	Beside string    `json:"beside,omitempty"`
	Began  time.Time `json:"began"`
	// Ended is when its last cell, seed or seeded bug was finished.
	Ended  time.Time `json:"ended,omitzero"`
	Cells  []Cell    `json:"cells,omitempty"`
	Seeded []Seeded  `json:"seeded,omitempty"`
	// Simulated has the results of the form sim.
	Simulated *Simulated `json:"simulated,omitempty"`
}

// Simulated sums up simulations: clusters that run in virtual time, one per seed.
type Simulated struct {
	First uint64 `json:"first_seed"`
	Seeds uint64 `json:"seeds"`
	// Hours is the virtual time. Busy is the part in which clients and faults pause no longer than in a real cluster,
	// or 0 if it was not measured.
	Hours      float64 `json:"virtual_hours"`
	Busy       float64 `json:"busy_hours,omitempty"`
	Operations int     `json:"operations"`
	Faults     int     `json:"faults"`
	Anomalies  int     `json:"anomalies"`
}

// Unused returns the first seed, starting at from, that no simulation of a binary has used.
func (l Ledger) Unused(server string, from uint64) uint64 {
	for _, r := range l.Runs {
		if s := r.Simulated; s != nil && r.Server == server {
			from = max(from, s.First+s.Seeds)
		}
	}
	return from
}

// Cell is one test run: a cluster under one load, with one fault injected repeatedly.
type Cell struct {
	// ID is the row of the fault in the list of faults, Fault its name.
	ID    string `json:"id"`
	Fault string `json:"fault"`
	// Workloads are those that ran; empty for all.
	Workloads []string `json:"workloads,omitempty"`
	Seed      uint64   `json:"seed"`
	Nodes     int      `json:"nodes,omitempty"`
	Seconds   float64  `json:"seconds,omitempty"`
	// Operations counts the client calls that a checker evaluated, Faults the faults that were proven to be in force,
	// and Meanwhile the writes that were acknowledged during a fault.
	Operations int `json:"operations,omitempty"`
	Faults     int `json:"faults,omitempty"`
	Meanwhile  int `json:"meanwhile,omitempty"`
	// Judged counts the operations by checker; each workload has one checker.
	Judged map[string]int `json:"judged,omitempty"`
	// NoMajority means that the fault leaves no majority, so no write can commit during it.
	NoMajority bool `json:"no_majority,omitempty"`
	// Windows counts the seconds in which a majority was connected and no election was due. Written counts those of
	// them with an acknowledged write.
	Windows int `json:"windows,omitempty"`
	Written int `json:"written,omitempty"`
	// AllWindows and AllWritten are the same for every second under load, elections included. Older files lack them.
	AllWindows int `json:"all_windows,omitempty"`
	AllWritten int `json:"all_written,omitempty"`
	// Gaps has the longest time without a successful write in each round, in milliseconds.
	Gaps []int64 `json:"gaps_ms,omitempty"`
	// Before and After are the total resource usage of the nodes, before the first fault and after the last.
	Before  Vitals  `json:"before,omitzero"`
	After   Vitals  `json:"after,omitzero"`
	Verdict Verdict `json:"verdict"`
	Why     string  `json:"why,omitempty"`
	// Settled explains an anomaly or an unknown verdict, and Bug is set if the product caused it. Both are added by
	// editing the file.
	Settled string `json:"settled,omitempty"`
	Bug     bool   `json:"bug,omitempty"`
}

// Vitals are the resource usage of processes.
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

// Tried returns how many cells tested a binary with a fault, a seed and all workloads, and whether one of them counts.
func (l Ledger) Tried(server, fault string, seed uint64) (times int, counts bool) {
	for _, r := range l.Runs {
		if r.Server != server || r.Form != matrixForm {
			continue
		}
		for _, c := range r.Cells {
			if c.Fault == fault && c.Seed == seed && len(c.Workloads) == 0 {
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

// stands reports whether the verdict applies to the server, that is, it has not been traced to the harness.
func (c Cell) stands() bool { return c.Settled == "" || c.Bug }

// Against returns the cells that failed with a binary, even if they have passed since. It omits those that were traced
// to the harness.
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

// NoiseForm is a run on servers with pauses injected between statements. It does not test the released binary, and its
// timings are meaningless.
const NoiseForm = "noise"

// hasValidTiming reports whether the cells had the machine to themselves, and no pauses in their servers' code.
func (r Run) hasValidTiming() bool {
	ranAlone := r.Together <= 1 && r.Beside == ""
	return ranAlone && r.Form != NoiseForm
}

// matrixForm is the command that runs every fault with a seed, and runForm the one that runs a single cell.
const matrixForm, runForm = "matrix", "run"

// Program returns the id of a binary, a hash of its content.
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

// Commit returns the commit of the working directory, or "unknown" if git cannot determine it.
func Commit(ctx context.Context) string {
	name, err := exec.CommandContext(ctx, "git", "describe", "--always", "--dirty", "--abbrev=10", "--exclude=*").Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(name))
}

// Add returns the sum of two Vitals.
func (v Vitals) Add(other Vitals) Vitals {
	return Vitals{v.Goroutines + other.Goroutines, v.Descriptors + other.Descriptors, v.Resident + other.Resident}
}

// Seeded is the result of testing a server with a seeded bug.
type Seeded struct {
	Bug  string `json:"bug"`
	What string `json:"what"`
	// Caught reports whether the harness detected it, and By with which checkers and rules, in which cell.
	Caught bool     `json:"caught"`
	By     []string `json:"by,omitempty"`
	Fault  string   `json:"fault,omitempty"`
	// Seeds is the number of seeds tried, of which the last detected the bug. Seconds is their total time.
	Seeds   int     `json:"seeds"`
	Seconds float64 `json:"seconds"`
}

// Lacks returns why a cell without an anomaly does not count, or "" if it counts.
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

// Bug is a bug that was found in the product: an entry of the track record.
type Bug struct {
	// What is the symptom that a user would have seen, and Cause the reason.
	What  string `json:"what"`
	Cause string `json:"cause"`
	Fix   string `json:"fix"`
	// Commit is the commit that fixed it.
	Commit string `json:"commit"`
	// By says what found it. Command reproduces it in a tree without the fix, or runs its regression test.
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

// replace writes a file atomically, even if several runs write it at once.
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
