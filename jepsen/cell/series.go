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
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/ledger"
)

// Series runs cells.
type Series struct {
	// Form, Commit and Server are for the ledger, which is a folder; empty for none. It is written after each cell.
	Form, Commit, Server, Ledger string
	// Together is how many run at a time, one when 0. Several share the machine: what they say of times says little.
	Together int
	// Until is when the last cell should have ended, judging by those before; one that takes longer is no longer hurt then. Zero for no bound.
	Until time.Time
	// Out is told of each cell that has ended.
	Out io.Writer
	// Run is the function Run.
	Run func(context.Context, Config) (Report, error)

	// machine is locked for reading by a cell that shares the machine, and for writing by one that runs alone.
	machine sync.RWMutex
	mu      sync.Mutex
	did     ledger.Run
	passed  bool
	slowest time.Duration
}

// All runs the cells, as many as there is time for. It returns what they did, and whether nothing was wrong with any.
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

// take is the next cell, if there is one and time for it.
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
	s.did.Cells, s.did.Ended = append(s.did.Cells, report.Cell), time.Now().UTC().Truncate(time.Second)
	if _, err := fmt.Fprintf(s.Out, "%-26s seed %-4d %v%s\n", config.Fault.Name, config.Seed, report, s.gaps(report.Cell)); err != nil {
		return fmt.Errorf("print the result of a cell: %w", err)
	}
	return s.enter(s.did)
}

// gaps says how long nobody could write, of a cell that had the machine for itself.
func (s *Series) gaps(c ledger.Cell) string {
	if s.Together > 1 || c.Fault == ledger.None || len(c.Gaps) == 0 {
		return ""
	}
	median, p99, longest := ledger.Percentiles(c.Gaps)
	return fmt.Sprintf("\n  nobody could write for %d ms in the median of %d times, %d at p99, %d at most", median, len(c.Gaps), p99, longest)
}

// enter puts what was done so far into the ledger.
func (s *Series) enter(did ledger.Run) error {
	if s.Ledger == "" {
		return nil
	}
	if err := ledger.Write(s.Ledger, did); err != nil {
		return err
	}
	return ledger.WritePage(s.Ledger)
}

// Wrong says whether a promise was broken or nobody can say.
func (r Report) Wrong() bool { return r.Verdict == ledger.Anomaly || r.Verdict == ledger.Unknown }

// String is the rest of the line of a cell.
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
