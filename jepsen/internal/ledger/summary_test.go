package ledger

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// resultsWith writes runs into a new results directory.
func resultsWith(t *testing.T, runs ...Run) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "results")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, r := range runs {
		if err := Write(dir, r); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func mustRead(t *testing.T, dir string) Ledger {
	t.Helper()
	l, err := Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// TestSupersededRunsAreReducedToSums also checks that concurrent compactions count each run once.
func TestSupersededRunsAreReducedToSums(t *testing.T) {
	now := time.Now().UTC().Truncate(time.Second)
	day := func(n int) time.Time { return now.AddDate(0, 0, n-20) }
	unexplained, explained := full("cut"), full("cut")
	unexplained.Verdict, explained.Verdict, explained.Settled = Anomaly, Anomaly, "the harness"
	pass := []Cell{full("cut"), full("late")}
	dir := resultsWith(t,
		Run{Commit: "old pass", Server: "a", Form: "matrix", Began: day(1), Cells: append(pass, explained)},
		Run{Commit: "old soak", Server: "a", Form: "soak", Began: day(2), Ended: day(3), Cells: soaked(9, 0)},
		Run{Commit: "old simulation", Server: "a", Form: "sim", Began: day(4), Simulated: &Simulated{Seeds: 7, Hours: 0.35}},
		Run{Commit: "seeded", Form: "seeded", Began: day(5), Seeded: []Seeded{{Bug: "S1", Caught: true}}},
		Run{Commit: "unexplained", Server: "a", Form: "run", Began: day(6), Cells: []Cell{unexplained}},
		Run{Commit: "running", Server: "a", Form: "soak", Began: day(7), Ended: now, Cells: soaked(1, 0)},
		Run{Commit: "latest pass", Server: "b", Form: "matrix", Began: day(8), Cells: pass},
		Run{Commit: "abandoned pass", Server: "c", Form: "matrix", Began: day(9), Cells: pass[:1]},
		Run{Commit: "newest program", Server: "d", Form: "matrix", Began: day(10), Cells: pass[:1]},
	)
	before := mustRead(t, dir).Page()
	var commands sync.WaitGroup
	for range 4 {
		commands.Go(func() {
			if err := WritePage(dir); err != nil {
				t.Error(err)
			}
		})
	}
	commands.Wait()

	l := mustRead(t, dir)
	var kept []string
	for _, r := range l.Runs {
		kept = append(kept, r.Commit)
	}
	if diff := cmp.Diff([]string{"unexplained", "running", "latest pass", "newest program"}, kept); diff != "" {
		t.Errorf("runs that keep their file (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(before, l.Page()); diff != "" {
		t.Errorf("compaction changed the page (-before +after):\n%s", diff)
	}
	if !strings.Contains(before, "| verdict | no growth |") {
		t.Errorf("a short soak replaced the conclusive one:\n%s", before)
	}
}

func TestTimingComesOnlyFromCellsThatRanAlone(t *testing.T) {
	for name, test := range map[string]struct {
		run             Run
		seconds, pauses int
	}{
		"alone":             {run: Run{Form: matrixForm}, seconds: 30, pauses: 3},
		"beside other work": {run: Run{Form: matrixForm, Beside: "a build"}},
		"with other cells":  {run: Run{Form: matrixForm, Together: 3}},
		"with noise":        {run: Run{Form: NoiseForm}},
	} {
		t.Run(name, func(t *testing.T) {
			test.run.Cells = []Cell{full("cut")}
			runs := []Run{test.run}
			got := totalsOf(runs)
			if got.Windows != test.seconds {
				t.Errorf("%d seconds count for availability, want %d", got.Windows, test.seconds)
			}
			pauses := summary{}.with(runs).Gaps["cut"].Result.Rounds
			if pauses != test.pauses {
				t.Errorf("%d write pauses count, want %d", pauses, test.pauses)
			}
			if got.Counted != 1 {
				t.Errorf("%d cells count for correctness, want 1", got.Counted)
			}
		})
	}
}

func TestANewFullPassReplacesTheLastOne(t *testing.T) {
	began := time.Now().AddDate(0, 0, -10)
	var runs []Run
	for i, server := range []string{"a", "b", "c"} {
		runs = append(runs, Run{Server: server, Form: "matrix", Began: began.AddDate(0, 0, i), Cells: []Cell{full("cut"), full("late")}})
	}
	dir := resultsWith(t)
	for _, r := range runs {
		if err := Write(dir, r); err != nil {
			t.Fatal(err)
		}
		if err := WritePage(dir); err != nil {
			t.Fatal(err)
		}
		l := mustRead(t, dir)
		if len(l.Runs) != 1 || l.Runs[0].Server != r.Server {
			t.Errorf("after the pass of %s: %d runs have a file, want only that pass", r.Server, len(l.Runs))
		}
	}
}

func TestARunRecordsTheReleaseOfItsCommit(t *testing.T) {
	version, err := exec.Command("git", "show", "HEAD:cmd/memory-graph/VERSION").Output()
	if err != nil {
		t.Skip("needs a git checkout")
	}
	release := strings.TrimSpace(string(version))
	for commit, want := range map[string]string{"HEAD": release, "HEAD-dirty": release, "unknown": "", "": ""} {
		l, err := Read(resultsWith(t, Run{Commit: commit, Form: "matrix"}))
		if err != nil {
			t.Fatal(err)
		}
		if got := l.Runs[0].Release; got != want {
			t.Errorf("commit %q has the release %q, want %q", commit, got, want)
		}
	}
}
