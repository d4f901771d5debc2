package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faults"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/cell"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/composite"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/ledger"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/noise"
)

// options are shared by all commands that run cells. A cell is one test run: a cluster, its workloads and a fault.
type options struct {
	flags               *flag.FlagSet
	cell                cell.Config
	ledger              string
	workloads, selected string
	verbose, noisy      bool
	within              time.Duration
	together            int
}

func newOptions(name string) *options {
	o := &options{flags: flag.NewFlagSet(name, flag.ContinueOnError)}
	o.flags.SetOutput(io.Discard)
	o.flags.StringVar(&o.cell.Binary, "binary", "", "")
	o.flags.StringVar(&o.cell.Dir, "dir", filepath.Join(os.TempDir(), "memory-graph-jepsen"), "")
	o.flags.DurationVar(&o.cell.Duration, "duration", 35*time.Second, "")
	o.flags.DurationVar(&o.cell.Pace, "pace", 5*time.Millisecond, "")
	o.flags.DurationVar(&o.cell.Hold, "hold", 0, "")
	o.flags.Uint64Var(&o.cell.Seed, "seed", 1, "")
	o.flags.StringVar(&o.workloads, "workloads", "", "")
	o.flags.StringVar(&o.ledger, "ledger", "", "")
	o.flags.BoolVar(&o.cell.Secure, "secure", false, "")
	o.flags.BoolVar(&o.verbose, "v", false, "")
	return o
}

// parse parses a command line, creates the working directory, and builds the server unless one is given.
func (o *options) parse(ctx context.Context, args []string, errs io.Writer) (done func() error, err error) {
	if err := o.flags.Parse(args); err != nil {
		return nil, fmt.Errorf("%s: %w: %w", o.flags.Name(), err, errUsage)
	}
	if o.flags.NArg() > 0 {
		return nil, fmt.Errorf("%s: %q is too much: %w", o.flags.Name(), o.flags.Arg(0), errUsage)
	}
	if o.noisy && o.workloads == "" { // archival takes many steps, and would rarely finish between two elections
		o.workloads = strings.Join(slices.DeleteFunc(composite.Names(), func(name string) bool { return name == "archive" }), ",")
	}
	if o.workloads != "" {
		o.cell.Workloads = strings.Split(o.workloads, ",")
	}
	for _, name := range o.cell.Workloads {
		if !slices.Contains(composite.Names(), name) {
			return nil, fmt.Errorf("%s: there is no workload %q; there are %s: %w", o.flags.Name(), name, strings.Join(composite.Names(), ", "), errUsage)
		}
	}
	o.cell.Checkers = o.cell.Workloads
	if o.workloads == "" {
		o.cell.Checkers = composite.Names()
	}
	o.cell.Open = open
	o.cell.Vault = o.workloads == "" || slices.Contains(o.cell.Workloads, "archive")
	if o.verbose {
		o.cell.Logf = func(format string, args ...any) { _, _ = fmt.Fprintf(errs, "\n  "+format, args...) }
	}
	if err := errors.Join(os.MkdirAll(o.cell.Dir, 0o700), os.MkdirAll(cmp.Or(o.ledger, o.cell.Dir), 0o700)); err != nil {
		return nil, fmt.Errorf("%s: %w", o.flags.Name(), err)
	}
	if o.noisy && o.cell.Binary != "" {
		return nil, fmt.Errorf("%s: -noise builds a server of its own, so there is no -binary: %w", o.flags.Name(), errUsage)
	}
	if o.cell.Binary != "" {
		return func() error { return nil }, nil
	}
	built, err := os.MkdirTemp(o.cell.Dir, "server-")
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.flags.Name(), err)
	}
	if o.noisy {
		o.cell.Binary = filepath.Join(built, "memory-graph")
		err = noise.Build(ctx, o.cell.Binary)
	} else {
		o.cell.Binary, err = cluster.Binary(ctx, built)
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(built))
	}
	return func() error { return os.RemoveAll(built) }, nil
}

// clients is the number of clients per workload. More clients, or shorter pauses than the default, leave two processors
// no time for elections.
const clients = 2

func open(ctx context.Context, r *faults.Rig, into *history.Recorder, config cell.Config) (faults.Load, error) {
	largeEvery := 20 * time.Second
	if config.Hold > 0 { // over a link that stays slow, a megabyte delays all writes for seconds
		largeEvery = 0
	}
	load, err := composite.Open(ctx, composite.Config{
		To: r.To, Connect: r.Connect, Addresses: r.Cluster.Addresses, History: into, Seed: config.Seed, Clients: clients, Pace: config.Pace, Plenty: config.Plenty,
		Workloads: config.Workloads, Search: r.Search, LargeEvery: largeEvery,
	})
	if err != nil {
		return nil, err
	}
	return load, nil
}

// series runs cells and records their results in the ledger.
func (o *options) series(ctx context.Context, cells iter.Seq[cell.Config], out io.Writer) (ledger.Run, error) {
	server, err := ledger.Program(o.cell.Binary)
	if err != nil {
		return ledger.Run{}, err
	}
	form := o.flags.Name()
	if o.noisy {
		form = ledger.NoiseForm
	}
	s := cell.Series{Form: form, Commit: ledger.Commit(ctx), Server: server, Ledger: o.ledger, Together: o.together, Out: out, Run: cell.Run}
	if o.within > 0 {
		s.Until = time.Now().Add(o.within)
	}
	did, passed, err := s.All(ctx, cells)
	if err == nil && !passed {
		err = errVerdict
	}
	return did, err
}

// runCell runs one cell.
func runCell(ctx context.Context, args []string, out, errs io.Writer) error {
	o := newOptions("run")
	o.flags.StringVar(&o.selected, "fault", ledger.None, "")
	o.flags.IntVar(&o.cell.Nodes, "nodes", 0, "")
	o.flags.IntVar(&o.cell.Rounds, "rounds", 0, "")
	o.flags.BoolVar(&o.cell.Keep, "keep", false, "")
	o.flags.Func("disks", "", func(list string) error {
		o.cell.Disks = strings.Split(list, ",")
		for _, folder := range o.cell.Disks {
			if _, err := os.ReadDir(folder); err != nil {
				return err
			}
		}
		return nil
	})
	o.flags.BoolVar(&o.noisy, "noise", false, "")
	done, err := o.parse(ctx, args, errs)
	if err != nil {
		return err
	}
	chosen, err := choose(o.selected, o.cell.Seed)
	if err == nil {
		_, err = o.series(ctx, o.each(chosen, 1), out)
	}
	return errors.Join(err, done())
}

// ciFaults are the default cells of `jepsen matrix`: those that found the most bugs, and one of each kind. The longest
// come first, so that the workers finish together, and the exclusive ones last, so that no worker idles before them.
const ciFaults = "follower-wiped,snapshot-bit-flipped,rolling-restart,leader-killed,leader-paused,leader-deaf,leader-isolated,none," +
	"all-killed,overloaded"

// matrix runs one cell after the other.
func matrix(ctx context.Context, args []string, out, errs io.Writer) error {
	o := newOptions("matrix")
	o.flags.StringVar(&o.selected, "faults", ciFaults, "")
	seeds := o.flags.Int("seeds", 1, "")
	missing := o.flags.Bool("missing", false, "")
	o.flags.BoolVar(&o.noisy, "noise", false, "")
	o.flags.DurationVar(&o.within, "for", 0, "")
	o.flags.IntVar(&o.together, "together", 0, "")
	done, err := o.parse(ctx, args, errs)
	if err != nil {
		return err
	}
	chosen, err := choose(o.selected, o.cell.Seed)
	if err != nil {
		return errors.Join(err, done())
	}
	if o.together > 1 { // work beyond a cell's minimum would take CPU time from the others
		o.cell.Plenty = 2 * ledger.LeastOperations
	}
	cells := slices.Collect(o.each(chosen, *seeds))
	if *missing && o.ledger == "" {
		return errors.Join(fmt.Errorf("matrix: -missing needs a -ledger: %w", errUsage), done())
	}
	if *missing {
		if cells, err = o.missing(cells); err != nil {
			return errors.Join(err, done())
		}
	}
	did, err := o.series(ctx, slices.Values(cells), out)
	if left := len(cells) - len(did.Cells); left > 0 && ctx.Err() == nil {
		_, _ = fmt.Fprintf(errs, "jepsen: %d cells had no time\n", left)
	}
	few := tooFew(cells, did.Cells)
	if *missing {
		wrong, unread := o.wrongBefore()
		few, err = cmp.Or(wrong, stillMissing(len(cells), did.Cells, isRoot()), few), errors.Join(err, unread)
	}
	if err == nil && few != "" {
		_, _ = fmt.Fprintln(errs, "jepsen: "+few)
		err = errVerdict
	}
	return errors.Join(err, done())
}

// tooFew returns why a run without anomalies is inconclusive, or "". At least half of the cells with a fault that this
// machine supports must count, or half of all cells if no fault was requested.
func tooFew(wanted []cell.Config, did []ledger.Cell) string {
	quiet := !slices.ContainsFunc(wanted, func(c cell.Config) bool { return c.Fault.Name != ledger.None })
	possible, counted := 0, 0
	for _, c := range wanted {
		if quiet || c.Fault.Name != ledger.None {
			possible++
		}
	}
	for _, c := range did {
		switch {
		case c.Verdict == ledger.NotTested:
			possible--
		case c.Verdict == ledger.Passed && (quiet || c.Fault != ledger.None):
			counted++
		}
	}
	noneCounted := counted == 0 && len(wanted) > 0
	if 2*counted < possible || noneCounted {
		return fmt.Sprintf("only %d of %d cells count, so too little was shown", counted, possible)
	}
	return ""
}

// stillMissing reports how many of the cells that a pass lacked still do not count, or "" if none. Faults that the
// machine does not support are excused, except for root, who can install what they need.
func stillMissing(lacked int, did []ledger.Cell, root bool) string {
	for _, c := range did {
		isExcused := c.Verdict == ledger.NotTested && !root
		if c.Verdict == ledger.Passed || isExcused {
			lacked--
		}
	}
	if lacked == 0 {
		return ""
	}
	return fmt.Sprintf("%d cells do not count yet: the same command goes on with them", lacked)
}

func isRoot() bool { return os.Geteuid() == 0 }

// leg is the duration of each cell in a soak. It is bounded because the checked history must fit into memory.
const leg = 2 * time.Minute

// soak injects faults that kill no process into one cluster, until the time is up and enough cells have run. It then
// checks the resource usage of the processes.
func soak(ctx context.Context, args []string, out, errs io.Writer) error {
	o := newOptions("soak")
	o.cell.Duration = leg
	asked := o.flags.Duration("for", time.Hour, "")
	o.flags.DurationVar(&o.cell.Every, "every", 15*time.Second, "")
	done, err := o.parse(ctx, args, errs)
	if err != nil {
		return err
	}
	stage := &cell.Stage{}
	if stage.Dir, err = os.MkdirTemp(o.cell.Dir, "soak-"); err != nil {
		return errors.Join(fmt.Errorf("soak: %w", err), done())
	}
	o.cell.Stage = stage
	o.cell.Dir = stage.Dir
	fault, err := faults.Lasting(o.cell.Seed)
	if err != nil {
		return errors.Join(err, done())
	}
	did, err := o.series(ctx, func(yield func(cell.Config) bool) {
		began := time.Now()
		for cells := 0; !stage.Spoilt() && ledger.SoakGoesOn(*asked, time.Since(began), cells); cells++ {
			config := o.cell
			config.Seed = o.cell.Seed + uint64(cells)
			config.Fault = fault
			if !yield(config) {
				return
			}
		}
	}, out)
	if err == nil {
		soaked := did.Soaked()
		_, err = fmt.Fprintln(out, soaked)
		if soaked.Wrong() != "" {
			err = errors.Join(err, errVerdict)
		}
	}
	if err = errors.Join(err, stage.Close(), done()); err != nil {
		_, _ = fmt.Fprintf(errs, "jepsen: look at %s\n", stage.Dir)
		return err
	}
	return os.RemoveAll(stage.Dir)
}

// each yields a cell for each fault and seed: all faults with one seed, then with the next.
func (o *options) each(chosen []faults.Fault, seeds int) iter.Seq[cell.Config] {
	return func(yield func(cell.Config) bool) {
		for n := range seeds {
			for _, fault := range chosen {
				config := o.cell
				config.Seed = o.cell.Seed + uint64(n)
				config.Fault = fault
				if fault.Name == swarm { // the seed selects its faults
					config.Fault = faults.Swarm(config.Seed)
				}
				if !yield(config) {
					return
				}
			}
		}
	}
}

// known returns the ledger, and the id of the server binary in it.
func (o *options) known() (known ledger.Ledger, server string, err error) {
	if server, err = ledger.Program(o.cell.Binary); err == nil {
		known, err = ledger.Read(o.ledger)
	}
	return known, server, err
}

// wrongBefore describes the failures that the ledger has for this binary, or returns "". Rerunning a pass does not
// clear them.
func (o *options) wrongBefore() (string, error) {
	known, server, err := o.known()
	wrong := known.Against(server)
	if len(wrong) == 0 {
		return "", err
	}
	return fmt.Sprintf(`%s with seed %d had the verdict %q on this program: mend the server, or write into the cell's "settled" in %s why it was the harness`,
		wrong[0].Fault, wrong[0].Seed, wrong[0].Verdict, o.ledger), err
}

// missing returns the cells that the ledger lacks for this binary, the least tried first.
func (o *options) missing(cells []cell.Config) (left []cell.Config, err error) {
	known, server, err := o.known()
	if err != nil {
		return nil, err
	}
	tried := func(c cell.Config) int { n, _ := known.Tried(server, c.Fault.Name, c.Seed); return n }
	for _, c := range cells {
		n, counts := known.Tried(server, c.Fault.Name, c.Seed)
		if counts {
			continue
		}
		if n == 0 || isRoot() || c.Fault.Needs.Missing() == nil {
			left = append(left, c)
		}
	}
	slices.SortStableFunc(left, func(a, b cell.Config) int { return cmp.Compare(tried(a), tried(b)) })
	return left, nil
}

// swarm is the name for randomly chosen faults, two at a time where they can be combined.
const swarm = "swarm"

// choose selects faults by name or kind. It also accepts the names for all faults, for no fault and for a swarm.
func choose(names string, seed uint64) (chosen []faults.Fault, err error) {
	for name := range strings.SplitSeq(names, ",") {
		switch name {
		case ledger.None:
			chosen = append(chosen, cell.Quiet())
		case "all":
			chosen = append(chosen, faults.All()...)
		case swarm:
			chosen = append(chosen, faults.Swarm(seed))
		default:
			found, err := faults.Named(strings.Split(name, "+")...)
			if err != nil {
				return nil, fmt.Errorf("%w: %w", err, errUsage)
			}
			if strings.Contains(name, "+") {
				if len(found) != 2 {
					return nil, fmt.Errorf("%q are %d faults, and two can be in force at once: %w", name, len(found), errUsage)
				}
				found = []faults.Fault{faults.Together(found[0], found[1])}
			}
			chosen = append(chosen, found...)
		}
	}
	return chosen, nil
}
