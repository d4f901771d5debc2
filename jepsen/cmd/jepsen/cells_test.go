package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faults"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/cell"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/ledger"
)

// TestACell hurts a real cluster for a moment. Other tests keep the machine busy, so how fast it gets well is not looked at here, and a workload
// that did nothing in that moment leaves its checker nothing to judge by.
func TestACell(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	dir := t.TempDir()
	results := filepath.Join(dir, "results")
	if err := os.Mkdir(results, 0o700); err != nil {
		t.Fatal(err)
	}
	o := newOptions("run")
	done, err := o.parse(t.Context(), []string{"-dir", dir, "-duration", "1s", "-ledger", results}, os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := done(); err != nil {
			t.Error(err)
		}
	})
	o.cell.Keep = true
	o.cell.Limits = check.Limits{Search: time.Minute, Resume: time.Hour, Election: time.Hour, Window: time.Second}
	chosen, err := choose("leader-killed", 1)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	did, err := o.series(t.Context(), o.each(chosen, 1), &out)
	if err != nil && !errors.Is(err, errVerdict) || len(did.Cells) != 1 {
		t.Fatalf("%d cells, %v\n%s", len(did.Cells), err, out.String())
	}
	c := did.Cells[0]
	if c.Verdict != ledger.TooLittle && c.Verdict != ledger.Unknown || c.Faults == 0 || c.Operations == 0 || c.Nodes != 3 || c.Before.Goroutines == 0 || c.After.Descriptors == 0 || c.After.Resident == 0 {
		t.Errorf("the cell says %+v", c)
	}
	for _, name := range []string{"history.jsonl", "timeline.html", "verdicts.json", "nodes/n1/data", "nodes/n1/log"} {
		if found, err := filepath.Glob(filepath.Join(dir, "leader-killed-1-*", filepath.FromSlash(name))); len(found) != 1 {
			t.Errorf("%d of %s were kept, %v", len(found), name, err)
		}
	}
}

func TestFaultsAreChosen(t *testing.T) {
	chosen, err := choose("none,leader-killed,N4,swarm", 1)
	var names []string
	for _, fault := range chosen {
		names = append(names, fault.Name)
	}
	if want := "none leader-killed leader-mute leader-deaf swarm"; err != nil || strings.Join(names, " ") != want {
		t.Errorf("got %q, %v, want %q", names, err, want)
	}
	if _, err := choose(ciFaults, 1); err != nil {
		t.Error(err)
	}
}

// ledgerOf is a folder with a ledger that has these cells of a program.
func ledgerOf(t *testing.T, cells ...ledger.Cell) (dir, binary string) {
	t.Helper()
	top := t.TempDir() // the page is written above the ledger
	dir, binary = filepath.Join(top, "results"), filepath.Join(top, "server")
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(binary, []byte("a program"), 0o600)); err != nil {
		t.Fatal(err)
	}
	program, err := ledger.Program(binary)
	if err != nil {
		t.Fatal(err)
	}
	if err := ledger.Write(dir, ledger.Run{Server: program, Form: "matrix", Began: time.Now().Add(-time.Hour), Cells: cells}); err != nil {
		t.Fatal(err)
	}
	return dir, binary
}

// TestAPassDoesNotGetCleanByTryingAgain, unless somebody has found that the harness was wrong.
func TestAPassDoesNotGetCleanByTryingAgain(t *testing.T) {
	for _, c := range []struct {
		before ledger.Cell
		want   int
	}{
		{ledger.Cell{Verdict: ledger.Anomaly}, 1},
		{ledger.Cell{Verdict: ledger.Unknown}, 1},
		{ledger.Cell{Verdict: ledger.Anomaly, Settled: "a write was lost", Bug: true}, 1},
		{ledger.Cell{Verdict: ledger.Anomaly, Settled: "the load was wrong"}, 0},
		{ledger.Cell{Verdict: ledger.TooLittle}, 0},
	} {
		c.before.Fault, c.before.Seed = "leader-killed", 1
		dir, binary := ledgerOf(t, c.before, ledger.Cell{Fault: "leader-killed", Seed: 1, Verdict: ledger.Passed})
		code, _, errs := call(t, "matrix", "-faults", "leader-killed", "-missing", "-binary", binary, "-ledger", dir, "-dir", t.TempDir())
		if code != c.want || strings.Contains(errs, "leader-killed with seed 1") != (c.want == 1) {
			t.Errorf("after %+v: exit code %d, %q", c.before, code, errs)
		}
	}
}

// TestWhatTheLedgerHasIsNotRunAgain, as long as the program is the same.
func TestWhatTheLedgerHasIsNotRunAgain(t *testing.T) {
	dir, binary := ledgerOf(t, ledger.Cell{Fault: "leader-killed", Seed: 1, Verdict: ledger.Passed}, ledger.Cell{Fault: "none", Seed: 1, Verdict: ledger.TooLittle})
	o := newOptions("matrix")
	o.cell.Binary, o.ledger = binary, dir
	chosen, err := choose("none,leader-killed", 1)
	if err != nil {
		t.Fatal(err)
	}
	left, err := o.missing(slices.Collect(o.each(chosen, 2)))
	var names []string
	for _, c := range left {
		names = append(names, fmt.Sprint(c.Fault.Name, c.Seed))
	}
	if want := "none2 leader-killed2 none1"; err != nil || strings.Join(names, " ") != want {
		t.Errorf("left are %q, %v, want %q", names, err, want)
	}
}

// TestAMatrixMustShowSomething: a cluster that nobody hurt stands for no fault, and one cell not for many.
func TestAMatrixMustShowSomething(t *testing.T) {
	quiet, hurt := ledger.Cell{Fault: ledger.None, Verdict: ledger.Passed}, ledger.Cell{Fault: "cut", Verdict: ledger.Passed}
	thin, skipped := ledger.Cell{Fault: "cut", Verdict: ledger.TooLittle}, ledger.Cell{Fault: "cut", Verdict: ledger.NotTested}
	for _, c := range []struct {
		name string
		did  []ledger.Cell
		// late are more cells with a fault, for which there was no time.
		late int
		want string
	}{
		{"nothing", nil, 0, ""},
		{"no fault was asked for", []ledger.Cell{quiet}, 0, ""},
		{"half", []ledger.Cell{quiet, hurt, thin}, 0, ""},
		{"no fault", []ledger.Cell{quiet, thin}, 0, "0 of 1"},
		{"one of three", []ledger.Cell{quiet, hurt, thin, thin}, 0, "1 of 3"},
		{"no time", []ledger.Cell{quiet, hurt}, 2, "1 of 3"},
		{"nothing that this machine can do", []ledger.Cell{quiet, skipped}, 0, "0 of 0"},
		{"another machine", []ledger.Cell{quiet, hurt, skipped, skipped}, 0, ""},
	} {
		var wanted []cell.Config
		for _, d := range c.did {
			wanted = append(wanted, cell.Config{Fault: faults.Fault{Name: d.Fault}})
		}
		for range c.late {
			wanted = append(wanted, cell.Config{Fault: faults.Fault{Name: "late"}})
		}
		if got := tooFew(wanted, c.did); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestAPassIsWholeOrFails(t *testing.T) {
	counts, thin, skipped := ledger.Cell{Verdict: ledger.Passed}, ledger.Cell{Verdict: ledger.TooLittle}, ledger.Cell{Verdict: ledger.NotTested}
	for _, c := range []struct {
		name   string
		lacked int
		did    []ledger.Cell
		root   bool
		want   string
	}{
		{"whole before", 0, nil, true, ""},
		{"whole now", 2, []ledger.Cell{counts, counts}, true, ""},
		{"too little, and no time", 4, []ledger.Cell{counts, counts, thin}, true, "2 cells"},
		{"skipped as root", 2, []ledger.Cell{counts, skipped}, true, "1 cells"},
		{"skipped as another", 2, []ledger.Cell{counts, skipped}, false, ""},
	} {
		if got := stillMissing(c.lacked, c.did, c.root); (got == "") != (c.want == "") || !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestWrongCells(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct{ args, want string }{
		{"run -fault earthquake -binary x", `no fault "earthquake"`},
		{"matrix -faults earthquake -binary x", `no fault "earthquake"`},
		{"run -workloads dance", `no workload "dance"`},
		{"run -fault leader-killed+earthquake -binary x", `no fault "earthquake"`},
		{"run -fault N1+leader-deaf -binary x", "two can be in force at once"},
		{"run -disks nowhere -binary x", "-disks: open nowhere"},
		{"soak now", `"now" is too much`},
		{"matrix -colour red", "colour"},
		{"run -noise -binary x", "no -binary"},
		{"seeded -bugs S0", `no bug "S0"`},
		{"seeded -binary x", "no -binary"},
	} {
		code, out, errs := call(t, append(strings.Fields(c.args), "-dir", dir)...)
		if code != 2 || out != "" || !strings.Contains(errs, c.want) {
			t.Errorf("%s: exit code %d, %q, %q, want %q", c.args, code, out, errs, c.want)
		}
	}
}
