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

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faults"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/ledger"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
)

// Config describes a cell.
type Config struct {
	// Binary is the server.
	Binary string
	// Dir is the parent of the cell's directory, which is kept if the cell fails or Keep is set.
	Dir  string
	Keep bool
	// Disks lists directories on other disks for the nodes' data, which is then not kept; nil for none.
	Disks []string
	// Fault is injected repeatedly; use Quiet for none.
	Fault faults.Fault
	// Open opens the load, which records into the history.
	Open func(context.Context, *faults.Rig, *history.Recorder, Config) (faults.Load, error)
	// Workloads names the workloads to run; nil for all. Checkers names the checkers that must have had operations to
	// check; each workload has one of the same name.
	Workloads, Checkers []string
	// Vault is true if the workloads need a vault for archives.
	Vault bool
	Seed  uint64
	// Stage is the cluster to run on; nil starts a new one.
	Stage *Stage
	// Pace is the minimum time between the starts of two calls of a client.
	Pace time.Duration
	// Plenty is the number of answers after which clients slow down; 0 for never.
	Plenty int
	// Duration is the minimum time for which faults are injected. The run continues until it has enough faults and
	// operations, for at most ten times as long.
	Duration time.Duration
	// Until is the deadline for injecting faults, even if there were too few; zero for none.
	Until time.Time
	// Rounds is the number of faults required; 0 for the ledger's minimum. Every is the minimum time from one to the next.
	Rounds int
	Every  time.Duration
	// Hold is the minimum duration of a fault; 0 for one second.
	Hold time.Duration
	// Nodes is the cluster size; 0 leaves it to the fault.
	Nodes int
	// Secure runs nodes and clients with TLS, an API key and encryption at rest.
	Secure bool
	// Args are extra arguments for every node.
	Args []string
	// Limits configures the checkers.
	Limits check.Limits
	// Logf logs progress; it may be nil.
	Logf func(format string, args ...any)
}

// Report is the result of a cell.
type Report struct {
	ledger.Cell
	Verdicts []check.Verdict
	// Folder is the directory with the diagnostics; empty if nothing was kept.
	Folder string
}

// Quiet is the fault that does nothing.
func Quiet() faults.Fault {
	return faults.Fault{Name: ledger.None, Hurt: func(ctx context.Context, r *faults.Rig) (time.Duration, error) {
		return 0, errors.Join(workload.Pause(ctx, time.Second), r.Whole(ctx))
	}}
}

// Run runs a cell. It returns an error only if the harness fails; failures of the cluster are in the report.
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
	p := &execution{config: config, folder: folder, cell: &r.Cell}
	clusterErr := p.run(ctx)
	if err := errors.Join(ctx.Err(), p.harnessErr); err != nil {
		return r, fmt.Errorf("%w: look at %s", errors.Join(err, clusterErr), folder)
	}
	ops, err := history.ReadFile(p.historyFile())
	if err != nil {
		return r, err
	}
	r.Verdicts = judge(&r.Cell, ops, p.config, clusterErr)
	if config.Stage != nil {
		config.Stage.failed = r.Wrong()
	}
	if r.Verdict == ledger.Passed && !config.Keep {
		// A soak may fail for the sum of seconds without a write, so keep the evidence.
		if config.Stage != nil && r.Written < r.Windows {
			return r, nil
		}
		return r, os.RemoveAll(folder)
	}
	r.Folder = folder
	return r, keep(folder, r, ops, clusterErr)
}

// An execution is a running cell.
type execution struct {
	config Config
	folder string
	cell   *ledger.Cell
	// harnessErr is the failure of the harness itself, if any.
	harnessErr error
}

func (p *execution) historyFile() string { return filepath.Join(p.folder, "history.jsonl") }

// run records a history and returns the cluster's failure, if any.
func (p *execution) run(ctx context.Context) (clusterErr error) {
	file, err := os.Create(p.historyFile())
	if err != nil {
		p.harnessErr = err
		return nil
	}
	begin := time.Now()
	synced := keepSynced(file.Sync)
	recorder := history.NewRecorder(file, func() time.Duration { return time.Since(begin) })
	clusterErr = p.cluster(ctx, recorder)
	p.cell.Seconds = time.Since(begin).Round(100 * time.Millisecond).Seconds()
	p.harnessErr = errors.Join(p.harnessErr, recorder.Close(), synced(), file.Close())
	return clusterErr
}

// keepSynced syncs a file every second, until that fails or it is stopped. Otherwise the kernel writes back half a
// minute of history (30 MB) at once, which stalls the nodes that share the disk.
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

// cluster injects faults into a cluster under load, and then verifies its data.
func (p *execution) cluster(ctx context.Context, recorder *history.Recorder) (clusterErr error) {
	stage := p.config.Stage
	if stage == nil {
		stage = &Stage{Dir: p.folder}
		defer func() { p.harnessErr = errors.Join(p.harnessErr, stage.Close()) }()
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
	working, stop := context.WithCancel(ctx) // clients would wait forever for a cluster that does not recover
	defer stop()
	rig.Work(working)
	defer func() { p.harnessErr = errors.Join(p.harnessErr, rig.Keep()) }()
	if err := p.injectFaults(ctx, rig); err != nil {
		return errors.Join(err, rig.Load.Failed())
	}
	if err := rig.Settle(ctx); err != nil {
		return err
	}
	p.cell.After, err = vitals(ctx, rig)
	return err
}

// skip leaves out workloads that the cluster cannot run. The ledger lists the others, so the cell does not count toward
// a full pass.
func (p *execution) skip(workloads []string) {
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
	// Faults come in bursts of burstSize. A quiet period of at least Duration/quietShare follows each burst, because
	// availability is measured only once the time allowed for an election has passed since a fault.
	burstSize, quietShare = 5, 6
)

func (p *execution) injectFaults(ctx context.Context, rig *faults.Rig) error {
	rounds := cmp.Or(p.config.Rounds, ledger.LeastFaults)
	begin := time.Now()
	within := mostTimes * p.config.Duration * time.Duration(rounds) / ledger.LeastFaults
	if !p.config.Until.IsZero() {
		within = min(within, time.Until(p.config.Until))
	}
	burstEnd := burstSize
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
		if did < burstEnd && time.Since(begin) < within {
			continue
		}
		burstEnd = did + burstSize
		due := time.Duration(did) * p.config.Duration / ledger.LeastFaults
		if err := workload.Pause(ctx, max(due-time.Since(begin), p.config.Duration/quietShare)); err != nil {
			return err
		}
		took := time.Since(begin)
		counts := rig.Load.Counts()
		enough := did >= rounds && counts.Writes+counts.Reads >= ledger.LeastOperations
		complete := took >= p.config.Duration && enough
		if complete || took >= within {
			return nil
		}
	}
}

// vitals sums the resource usage of all nodes.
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

// enoughWindows is the duration from which a cell must itself reach the full share of seconds with a write.
const enoughWindows = 15 * time.Minute

// limits returns the checkers' limits, or defaults if none were given. A short cell has only about thirty seconds that
// need a write, and a busy machine can lose one through no fault of the server. So the promised share applies only to a
// soak.
func (c Config) limits() check.Limits {
	limits := cmp.Or(c.Limits, check.DefaultLimits())
	if c.Limits == (check.Limits{}) && c.Duration < enoughWindows {
		limits.Share = 0.8
	}
	return limits
}
