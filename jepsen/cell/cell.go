// Package cell executes one test run (a cell of the workload × fault matrix). It starts a cluster of real processes,
// records a workload's history while injecting one fault repeatedly, and checks that history.
//
// A run that fails or cannot be checked leaves one directory with all of its diagnostics; everything else is cleaned
// up. Faults and workloads are defined in other packages.
package cell

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faults"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/ledger"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/workload"
)

// Config says what to run.
type Config struct {
	// Binary is the server.
	Binary string
	// Dir is where the cell makes its folder, which is there afterwards when it failed, or when Keep is set.
	Dir  string
	Keep bool
	// Disks are folders on other disks for the data of the nodes, which is not kept then; nil for none.
	Disks []string
	// Fault is done again and again; Quiet for none.
	Fault faults.Fault
	// Open makes the load, which records into the history.
	Open func(context.Context, *faults.Rig, *history.Recorder, Config) (faults.Load, error)
	// Workloads are those of the load, nil for all. Checkers must have had something to judge; each workload has one of its name.
	Workloads, Checkers []string
	// Vault says that they need a vault for archives.
	Vault bool
	Seed  uint64
	// Stage is the cluster to run on, nil for one of the cell's own.
	Stage *Stage
	// Pace is the least time between the beginnings of two calls of a client.
	Pace time.Duration
	// Plenty is how many answers are enough, so that clients may rest; 0 for never.
	Plenty int
	// Duration is how long the cluster is hurt at least. It goes on until there were enough faults and operations, for ten times
	// that at most.
	Duration time.Duration
	// Until is when it must no longer be hurt, though it then does too little; zero for no bound.
	Until time.Time
	// Rounds is how many faults are enough, as many as a cell must have when 0. Every is the least time from one to the next.
	Rounds int
	Every  time.Duration
	// Hold is how long a fault is in force at least, 0 for a second.
	Hold time.Duration
	// Nodes is how many there are; 0 leaves it to the fault.
	Nodes int
	// Secure runs nodes and clients with TLS, an API key and encryption at rest.
	Secure bool
	// Args are more arguments of every node.
	Args []string
	// Limits are those of the checkers.
	Limits check.Limits
	// Logf tells what happens; it may be nil.
	Logf func(format string, args ...any)
}

// Report is what came of a cell.
type Report struct {
	ledger.Cell
	Verdicts []check.Verdict
	// Folder has what there is to look at; empty when nothing was kept.
	Folder string
}

// Quiet is the fault that does nothing.
func Quiet() faults.Fault {
	return faults.Fault{Name: ledger.None, Hurt: func(ctx context.Context, r *faults.Rig) (time.Duration, error) {
		return 0, errors.Join(workload.Pause(ctx, time.Second), r.Whole(ctx))
	}}
}

// Run runs a cell. The error is about the harness: what is wrong with the cluster is in the report.
func Run(ctx context.Context, config Config) (Report, error) {
	r := Report{Cell: ledger.Cell{ID: config.Fault.ID, Fault: config.Fault.Name, Workloads: config.Workloads, Seed: config.Seed}}
	if err := config.Fault.Needs.Missing(); err != nil {
		r.Verdict, r.Why = ledger.NotTested, short(err.Error())
		return r, nil
	}
	folder, err := os.MkdirTemp(config.Dir, fmt.Sprintf("%s-%d-", config.Fault.Name, config.Seed))
	if err != nil {
		return r, fmt.Errorf("folder of a cell: %w", err)
	}
	p := &play{config: config, folder: folder, cell: &r.Cell}
	wrong := p.run(ctx)
	if err := errors.Join(ctx.Err(), p.broken); err != nil {
		return r, fmt.Errorf("%w: look at %s", errors.Join(err, wrong), folder)
	}
	ops, err := history.ReadFile(p.historyFile())
	if err != nil {
		return r, err
	}
	r.Verdicts = judge(&r.Cell, ops, p.config, wrong)
	if config.Stage != nil {
		config.Stage.spoilt = r.Wrong()
	}
	if r.Verdict == ledger.Passed && !config.Keep {
		if config.Stage != nil && r.Written < r.Windows { // a soak may fail for the sum of such seconds, and somebody has to find out why
			return r, nil
		}
		return r, os.RemoveAll(folder)
	}
	r.Folder = folder
	return r, keep(folder, r, ops, wrong)
}

// play is a cell that runs.
type play struct {
	config Config
	folder string
	cell   *ledger.Cell
	// broken is what went wrong with the harness.
	broken error
}

func (p *play) historyFile() string { return filepath.Join(p.folder, "history.jsonl") }

// run records a history and returns what was wrong with the cluster.
func (p *play) run(ctx context.Context) (wrong error) {
	file, err := os.Create(p.historyFile())
	if err != nil {
		p.broken = err
		return nil
	}
	begin, synced := time.Now(), keepSynced(file.Sync)
	recorder := history.NewRecorder(file, func() time.Duration { return time.Since(begin) })
	wrong = p.cluster(ctx, recorder)
	p.cell.Seconds = time.Since(begin).Round(100 * time.Millisecond).Seconds()
	p.broken = errors.Join(p.broken, recorder.Close(), synced(), file.Close())
	return wrong
}

// keepSynced syncs a file each second, until that fails or it is stopped. Left to itself the kernel writes half a minute of a history at once, 30 MB, and the
// nodes, which share the disk, wait for that.
func keepSynced(sync func() error) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		var err error
		for err == nil && workload.Pause(ctx, time.Second) == nil {
			err = sync()
		}
		ended <- err
	}()
	return func() error {
		cancel()
		return <-ended
	}
}

// cluster hurts one and compares what is left.
func (p *play) cluster(ctx context.Context, recorder *history.Recorder) (wrong error) {
	stage := p.config.Stage
	if stage == nil {
		stage = &Stage{Dir: p.folder}
		defer func() { p.broken = errors.Join(p.broken, stage.Close()) }()
	}
	rig, err := stage.ready(ctx, p.config, recorder)
	if err != nil {
		return err
	}
	p.cell.Nodes = len(rig.Cluster.Nodes)
	if load, ok := rig.Load.(interface{ Skipped() []string }); ok && len(load.Skipped()) > 0 {
		p.skip(load.Skipped())
	}
	if p.cell.Before, err = vitals(ctx, rig); err != nil {
		return err
	}
	working, stop := context.WithCancel(ctx) // clients of a cluster that does not get well would wait for it
	defer stop()
	rig.Work(working)
	defer func() { p.broken = errors.Join(p.broken, rig.Keep()) }()
	if err := p.hurt(ctx, rig); err != nil {
		return errors.Join(err, rig.Load.Failed())
	}
	if err := rig.Settle(ctx); err != nil {
		return err
	}
	p.cell.After, err = vitals(ctx, rig)
	return err
}

// skip leaves out workloads that the cluster cannot run. The ledger lists the others, so the cell is no part of a full pass.
func (p *play) skip(workloads []string) {
	p.config.Checkers = slices.DeleteFunc(slices.Clone(p.config.Checkers), func(name string) bool { return slices.Contains(workloads, name) })
	p.cell.Workloads = p.config.Checkers
	if p.config.Logf != nil {
		p.config.Logf("skipped workloads that this release or feature level lacks: %v", workloads)
	}
}

const (
	// mostTimes limits how far a cell extends its duration to reach enough faults and operations. The slowest fault is
	// removed-unheard: ten rounds take about five minutes on a shared machine.
	mostTimes = 10
	// So many faults follow each other closely. Then the cluster is left alone for one in calmShare of the time at least: only what lies longer
	// after a fault than an election may take says how available a cluster is.
	atAStretch, calmShare = 5, 6
)

func (p *play) hurt(ctx context.Context, rig *faults.Rig) error {
	rounds := cmp.Or(p.config.Rounds, ledger.LeastFaults)
	begin, within := time.Now(), mostTimes*p.config.Duration*time.Duration(rounds)/ledger.LeastFaults
	if !p.config.Until.IsZero() {
		within = min(within, time.Until(p.config.Until))
	}
	stretch := atAStretch
	for round := 1; ; round++ {
		next := time.Now().Add(p.config.Every)
		gap, err := p.config.Fault.Hurt(ctx, rig)
		if err != nil {
			return fmt.Errorf("round %d of %s: %w", round, p.config.Fault.Name, err)
		}
		p.cell.Gaps = append(p.cell.Gaps, gap.Milliseconds())
		did := max(round, rig.Proven())
		if err := workload.Pause(ctx, time.Until(next)); err != nil {
			return err
		}
		if did < stretch && time.Since(begin) < within {
			continue
		}
		stretch = did + atAStretch
		due := time.Duration(did) * p.config.Duration / ledger.LeastFaults
		if err := workload.Pause(ctx, max(due-time.Since(begin), p.config.Duration/calmShare)); err != nil {
			return err
		}
		took, counts := time.Since(begin), rig.Load.Counts()
		enough := did >= rounds && counts.Writes+counts.Reads >= ledger.LeastOperations
		if took >= p.config.Duration && enough || took >= within {
			return nil
		}
	}
}

// vitals are those of all nodes together.
func vitals(ctx context.Context, rig *faults.Rig) (sum ledger.Vitals, err error) {
	for _, node := range rig.Cluster.Nodes {
		v, err := rig.Cluster.Vitals(ctx, node)
		if err != nil {
			return sum, err
		}
		sum = sum.Add(ledger.Vitals{Goroutines: v.Goroutines, Descriptors: v.Descriptors, Resident: v.Resident})
	}
	return sum, nil
}

// enoughWindows is from how long on the share of seconds with a write is judged in the cell itself.
const enoughWindows = 15 * time.Minute

// limits are those of the checkers, when no others were given. A short cell has some thirty seconds that must have a write, and one that a busy
// machine slept through is not the server's: the share that is promised is that of a soak.
func (c Config) limits() check.Limits {
	limits := cmp.Or(c.Limits, check.DefaultLimits())
	if c.Limits == (check.Limits{}) && c.Duration < enoughWindows {
		limits.Share = 0.8
	}
	return limits
}
