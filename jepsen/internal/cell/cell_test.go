package cell

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faults"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/ledger"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
)

// record returns a history in which elements are added to a set during the given rounds of a fault, with a final read.
func record(t *testing.T, elements, rounds int, read []string) []history.Op {
	t.Helper()
	var file bytes.Buffer
	var now time.Duration
	r := history.NewRecorder(&file, func() time.Duration { now += time.Millisecond; return now })
	w := r.Worker()
	fault := check.NemesisFault{Fault: "leader-killed"}
	for i := range max(elements, rounds) {
		if i < rounds {
			r.Nemesis(history.Invoke, check.NemesisInject, fault)
			r.Nemesis(history.OK, check.NemesisInject, fault)
		}
		if i < elements {
			w.Call(history.What{F: check.SetAdd, Value: fmt.Sprint(i)}).Wrote(history.Reply{}, nil)
		}
		if i < rounds {
			r.Nemesis(history.Invoke, check.NemesisHeal, fault)
			r.Nemesis(history.OK, check.NemesisHeal, fault)
		}
	}
	w.Call(history.What{F: check.SetRead}).Answered(history.Reply{Value: check.SetAnswer{Elements: read, Final: true}}, nil)
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	ops, err := history.Read(&file, "h")
	if err != nil {
		t.Fatal(err)
	}
	return ops
}

func numbers(n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprint(i))
	}
	return all
}

func TestWhatIsSaidOfACell(t *testing.T) {
	for name, c := range map[string]struct {
		ops   []history.Op
		wrong error
		want  ledger.Verdict
		why   string
	}{
		"enough":           {record(t, 5000, 10, numbers(5000)), nil, ledger.Passed, ""},
		"few operations":   {record(t, 100, 10, numbers(100)), nil, ledger.TooLittle, "101 of 5000 operations"},
		"few faults":       {record(t, 5000, 9, numbers(5000)), nil, ledger.TooLittle, "9 of 10 faults"},
		"a lost element":   {record(t, 5000, 10, numbers(4999)), nil, ledger.Anomaly, "set/lost"},
		"no cluster again": {record(t, 5000, 10, numbers(5000)), errors.New("not whole"), ledger.Anomaly, "not whole"},
		"no fault":         {record(t, 5000, 10, numbers(5000)), fmt.Errorf("n1: %w", faults.ErrNotInForce), ledger.Unknown, "not in force"},
		"both":             {record(t, 5000, 10, numbers(4999)), fmt.Errorf("n1: %w", faults.ErrNotInForce), ledger.Anomaly, "set/lost"},
		"nothing":          {nil, nil, ledger.Unknown, "nothing to judge by"},
	} {
		t.Run(name, func(t *testing.T) {
			var got ledger.Cell
			judge(&got, c.ops, Config{}, c.wrong)
			if got.Verdict != c.want || !strings.Contains(got.Why, c.why) || (got.Why == "") != (c.why == "") {
				t.Errorf("got %q, %q, want %q, %q", got.Verdict, got.Why, c.want, c.why)
			}
		})
	}
}

func TestAWorkloadThatDidNothingIsMissed(t *testing.T) {
	var got ledger.Cell
	judge(&got, record(t, 5000, 10, numbers(5000)), Config{Checkers: []string{"archive", "set"}}, nil)
	if got.Verdict != ledger.TooLittle || got.Why != "0 of 20 operations for archive" {
		t.Errorf("got %q, %q", got.Verdict, got.Why)
	}
}

func TestASkippedWorkloadIsNotMissed(t *testing.T) {
	p := &execution{config: Config{Checkers: []string{"call", "set"}}, cell: &ledger.Cell{}}
	p.skip([]string{"call"})
	judge(p.cell, record(t, 5000, 10, numbers(5000)), p.config, nil)
	if p.cell.Verdict != ledger.Passed || strings.Join(p.cell.Workloads, ",") != "set" {
		t.Errorf("got %q, %q with the workloads %v; want a pass with set alone", p.cell.Verdict, p.cell.Why, p.cell.Workloads)
	}
}

func TestWhatIsKept(t *testing.T) {
	ops := record(t, 3, 1, []string{"0"})
	r := Report{Cell: ledger.Cell{Fault: "leader-killed"}}
	r.Verdicts = judge(&r.Cell, ops, Config{}, nil)
	dir := t.TempDir()
	if err := keep(dir, r, ops, errors.New("and <b>more</b>")); err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(dir, "timeline.html"))
	if err != nil || !bytes.Contains(page, []byte("and &lt;b&gt;more")) {
		t.Errorf("the timeline does not say what the run met: %v", err)
	}
	text, err := os.ReadFile(filepath.Join(dir, "verdicts.json"))
	var verdicts []check.Verdict
	if err := errors.Join(err, json.Unmarshal(text, &verdicts)); err != nil || len(verdicts) != 2 {
		t.Errorf("%d verdicts, %v", len(verdicts), err)
	}
}

func TestReasonsNameNoPlaceOfThisMachine(t *testing.T) {
	if got, want := short("open "+filepath.Join(t.TempDir(), "n1")+":\n no  such file"), "open … no such file"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := short(strings.Repeat("é", maxWhy)); len(got) > maxWhy+len("…") {
		t.Errorf("%d bytes, want %d at most", len(got), maxWhy)
	}
}

// Cells run until one would miss the deadline, and each is in the ledger before the next one starts.
func TestASeries(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "results")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	verdicts := []ledger.Verdict{ledger.Passed, ledger.NotTested, ledger.Anomaly, ledger.TooLittle}
	s := &Series{Form: "matrix", Commit: "c", Ledger: dir, Out: &out}
	s.Run = func(_ context.Context, c Config) (Report, error) {
		l, err := ledger.Read(dir)
		if err != nil {
			t.Fatal(err)
		}
		if c.Seed > 0 && len(l.Runs[0].Cells) != int(c.Seed) {
			t.Errorf("%d cells are in the ledger when cell %d begins", len(l.Runs[0].Cells), c.Seed)
		}
		if int(c.Seed) == len(verdicts)-1 {
			s.Until = time.Now()
		}
		return Report{Cell: ledger.Cell{Fault: "x", Seed: c.Seed, Verdict: verdicts[c.Seed]}, Folder: "f"}, nil
	}
	did, passed, err := s.All(t.Context(), func(yield func(Config) bool) {
		for seed := uint64(0); yield(Config{Seed: seed}); seed++ {
		}
	})
	if err != nil || passed || len(did.Cells) != len(verdicts) {
		t.Errorf("%d cells, passed %v, %v", len(did.Cells), passed, err)
	}
	if n := strings.Count(out.String(), "look at f"); n != len(verdicts) {
		t.Errorf("%d folders are named in\n%s", n, out.String())
	}
	if _, err := os.Stat(filepath.Join(dir, "..", "RESULTS.md")); err != nil {
		t.Error(err)
	}
}

func TestACellWithFUSEDisksRunsAlone(t *testing.T) {
	var running, overlaps atomic.Int64
	shared := make(chan struct{})
	s := &Series{Together: 3, Out: io.Discard, Run: func(_ context.Context, c Config) (Report, error) {
		running.Add(1)
		defer running.Add(-1)
		switch c.Seed {
		case 1: // these two cells wait for each other, so they must overlap
			shared <- struct{}{}
		case 2:
			<-shared
		}
		for range 100 {
			runtime.Gosched()
			if (c.Fault.Exclusive || c.Fault.Needs.Has(faults.Power)) && running.Load() > 1 {
				overlaps.Add(1)
			}
		}
		return Report{}, nil
	}}
	_, _, err := s.All(t.Context(), slices.Values([]Config{{Seed: 1}, {Seed: 2}}))
	if err != nil {
		t.Fatal(err)
	}
	mixed := slices.Repeat([]Config{{}, {Fault: faults.Fault{Needs: faults.Power}}, {}, {Fault: faults.Fault{Exclusive: true}}}, 100)
	did, _, err := s.All(t.Context(), slices.Values(mixed))
	if err != nil || len(did.Cells) != len(mixed) || overlaps.Load() > 0 {
		t.Errorf("%d of %d cells ran, with %d overlaps: %v", len(did.Cells), len(mixed), overlaps.Load(), err)
	}
}

func TestASeriesEndsWhenTheHarnessIsBroken(t *testing.T) {
	broken := errors.New("no folder")
	s := &Series{Out: &bytes.Buffer{}, Run: func(context.Context, Config) (Report, error) { return Report{}, broken }}
	if _, passed, err := s.All(t.Context(), slices.Values(make([]Config, 3))); passed || !errors.Is(err, broken) {
		t.Errorf("passed %v, %v", passed, err)
	}
}

// A hunt ends with the first cell that detects an anomaly.
func TestAHunt(t *testing.T) {
	found := check.Verdict{Checker: "set", Found: map[string]int{"lost": 2}}
	for name, c := range map[string]struct {
		last Report
		want []string
	}{
		"a rule":  {Report{Cell: ledger.Cell{Nodes: 3, Verdict: ledger.Anomaly}, Verdicts: []check.Verdict{found}}, []string{"set/lost"}},
		"the run": {Report{Cell: ledger.Cell{Nodes: 3, Verdict: ledger.Anomaly, Why: "not whole"}}, []string{"not whole"}},
		"nothing": {Report{Cell: ledger.Cell{Verdict: ledger.Unknown}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := &Series{Out: &bytes.Buffer{}, Run: func(_ context.Context, config Config) (Report, error) {
				if config.Seed == 1 {
					return c.last, nil
				}
				return Report{Cell: ledger.Cell{Verdict: ledger.Passed}}, nil
			}}
			got, err := s.Hunt(t.Context(), slices.Values([]Config{{Seed: 0}, {Seed: 1}, {Seed: 2}}))
			seeds := 2
			if c.want == nil {
				seeds = 3
			}
			if err != nil || got.Caught != (c.want != nil) || !slices.Equal(got.By, c.want) || got.Seeds != seeds {
				t.Errorf("got %+v, %v, want %v after %d cells", got, err, c.want, seeds)
			}
		})
	}
}

// A server that does not start, or a fault that the machine does not support, is no evidence of a bug.
func TestAHuntNeedsAClusterThatWorks(t *testing.T) {
	s := &Series{Out: &bytes.Buffer{}, Run: func(_ context.Context, config Config) (Report, error) {
		return Report{Cell: ledger.Cell{Verdict: []ledger.Verdict{ledger.NotTested, ledger.Anomaly}[config.Seed], Why: "it does not start"}}, nil
	}}
	if got, err := s.Hunt(t.Context(), slices.Values([]Config{{Seed: 0}})); got.Seeds != 0 || err != nil {
		t.Errorf("a fault that cannot be done: %+v, %v", got, err)
	}
	if got, err := s.Hunt(t.Context(), slices.Values([]Config{{Seed: 1}})); got.Caught || err == nil || !strings.Contains(err.Error(), "it does not start") {
		t.Errorf("a server that does not start: %+v, %v", got, err)
	}
}

// counted is a fake load that only reports its counts.
type counted struct {
	faults.Load
	writes int
}

func (c counted) Counts() workload.Counts { return workload.Counts{Writes: c.writes} }

// Availability can be measured only in periods without faults.
func TestACellLeavesTheClusterAlone(t *testing.T) {
	const duration, calm = 36 * time.Second, 6 * time.Second
	for name, c := range map[string]struct {
		fault  time.Duration
		writes int
		rounds int
		took   time.Duration
		// until is the time available; 0 for unlimited.
		until time.Duration
	}{
		"quick":           {time.Second, ledger.LeastOperations, 10, duration, 0},
		"slow":            {8 * time.Second, ledger.LeastOperations, 10, 92 * time.Second, 0},
		"a lazy load":     {time.Second, 1, 100, mostTimes * duration, 0},
		"as slow as lazy": {29 * time.Second, 1, 12, 366 * time.Second, 0},
		"too late":        {8 * time.Second, 1, 7, 68 * time.Second, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var rounds int
				var alone time.Duration
				began := time.Now()
				last := began
				p := &execution{cell: &ledger.Cell{}, config: Config{Duration: duration, Fault: faults.Fault{
					Hurt: func(context.Context, *faults.Rig) (time.Duration, error) {
						rounds++
						alone = max(alone, time.Since(last))
						time.Sleep(c.fault)
						last = time.Now()
						return time.Second, nil
					},
				}}}
				if c.until > 0 {
					p.config.Until = began.Add(c.until)
				}
				if err := p.injectFaults(t.Context(), &faults.Rig{Load: counted{writes: c.writes}}); err != nil {
					t.Fatal(err)
				}
				if alone = max(alone, time.Since(last)); alone < calm {
					t.Errorf("the cluster was never left alone for longer than %v, want %v", alone, calm)
				}
				if took := time.Since(began); rounds != c.rounds || took != c.took {
					t.Errorf("%d faults in %v, want %d in %v", rounds, took, c.rounds, c.took)
				}
			})
		})
	}
}

func TestAHistoryIsSyncedEachSecondUntilThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failure := errors.New("the disk is gone")
		for after, want := range map[time.Duration]error{2500 * time.Millisecond: nil, time.Minute: failure} {
			syncs := 0
			stop := keepSynced(func() error {
				if syncs++; syncs == 3 {
					return failure
				}
				return nil
			})
			time.Sleep(after)
			if err := stop(); err != want || syncs != min(3, int(after/time.Second)) {
				t.Errorf("after %v: %d syncs: %v", after, syncs, err)
			}
		}
	})
}
