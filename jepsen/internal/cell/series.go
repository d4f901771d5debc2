package cell

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faults"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/ledger"
)

// Series runs cells.
type Series struct {
	// Form, Commit and Server describe the run in the ledger. Ledger is its directory, or empty for none; it is written
	// after each cell.
	Form, Commit, Server, Ledger string
	// Together is the number of concurrent cells; 1 when 0. Concurrent cells share the machine, so their timings mean
	// little.
	Together int
	// Until is the deadline; zero for none. A cell starts only if it would end in time at the pace of the slowest so
	// far, and stops injecting faults at the deadline.
	Until time.Time
	// Out receives the result of each finished cell.
	Out io.Writer
	// Run runs one cell. It is normally the package's Run.
	Run func(context.Context, Config) (Report, error)

	// machine is locked for reading by a cell that shares the machine, and for writing by one that runs alone.
	machine sync.RWMutex
	mu      sync.Mutex
	did     ledger.Run
	passed  bool
	slowest time.Duration
}

// All runs as many cells as there is time for. It returns their results, and whether none of them is Wrong.
func (s *Series) All(ctx context.Context, cells iter.Seq[Config]) (did ledger.Run, passed bool, err error) {
	s.did = ledger.Run{Commit: s.Commit, Server: s.Server, Form: s.Form, Together: s.Together, Began: time.Now().UTC().Truncate(time.Second)}
	s.passed = true
	next, stop := iter.Pull(cells)
	defer stop()
	errs := make([]error, max(1, s.Together))
	var working sync.WaitGroup
	for i := range errs {
		working.Go(func() {
			for errs[i] == nil {
				config, more := s.take(next)
				if !more {
					return
				}
				errs[i] = s.one(ctx, config)
			}
		})
	}
	working.Wait()
	err = errors.Join(errs...)
	return s.did, s.passed && err == nil, err
}

// take returns the next cell, if there is one and time for it.
func (s *Series) take(next func() (Config, bool)) (config Config, more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.Until.IsZero() && time.Now().Add(s.slowest).After(s.Until) {
		return config, false
	}
	config, more = next()
	config.Until = s.Until
	return config, more
}

// one runs a cell and records its result.
//
// A cell runs alone if its fault is exclusive, or if it has FUSE disks.
// This process answers each of their reads and writes, and a restart makes thousands
// in sequence: behind the clients of other cells, that takes longer than writes may take to resume.
func (s *Series) one(ctx context.Context, config Config) error {
	machine := s.machine.RLocker()
	if config.Fault.Exclusive || config.Fault.Needs.Has(faults.Power) {
		machine = &s.machine
	}
	machine.Lock()
	defer machine.Unlock()
	began := time.Now()
	report, err := s.Run(ctx, config)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.Until = began // stops the other workers after their current cells
		return fmt.Errorf("under %s, seed %d: %w", config.Fault.Name, config.Seed, err)
	}
	s.slowest = max(s.slowest, time.Since(began))
	s.passed = s.passed && !report.Wrong()
	s.did.Cells = append(s.did.Cells, report.Cell)
	s.did.Ended = time.Now().UTC().Truncate(time.Second)
	if _, err := fmt.Fprintf(s.Out, "%-26s seed %-4d %v%s\n", config.Fault.Name, config.Seed, report, s.gaps(report.Cell)); err != nil {
		return fmt.Errorf("print the result of a cell: %w", err)
	}
	return s.enter(s.did)
}

// gaps formats how long writes were unavailable, for a cell that ran alone.
func (s *Series) gaps(c ledger.Cell) string {
	if s.Together > 1 || c.Fault == ledger.None || len(c.Gaps) == 0 {
		return ""
	}
	median, p99, longest := ledger.Percentiles(c.Gaps)
	return fmt.Sprintf("\n  nobody could write for %d ms in the median of %d times, %d at p99, %d at most", median, len(c.Gaps), p99, longest)
}

// enter writes the results so far to the ledger.
func (s *Series) enter(did ledger.Run) error {
	if s.Ledger == "" {
		return nil
	}
	if err := ledger.Write(s.Ledger, did); err != nil {
		return err
	}
	return ledger.WritePage(s.Ledger)
}

// Wrong reports whether a guarantee was violated or the result is unknown.
func (r Report) Wrong() bool { return r.Verdict == ledger.Anomaly || r.Verdict == ledger.Unknown }

// String formats the result, for the cell's line of output.
func (r Report) String() string {
	line := string(r.Verdict)
	if r.Verdict != ledger.NotTested {
		line = fmt.Sprintf("%4.0f s  %6d operations  %3d faults  %s", r.Seconds, r.Operations, r.Faults, r.Verdict)
	}
	if r.Why != "" {
		line += ": " + r.Why
	}
	if r.Folder != "" {
		line += "\n  look at " + r.Folder
	}
	return line
}
