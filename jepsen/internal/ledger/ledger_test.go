package ledger

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

var update = flag.Bool("update", false, "write what the tests want")

// TestThePageIsWhatTheLedgerGives: nobody writes RESULTS.md by hand, or forgets to make it anew.
func TestThePageIsWhatTheLedgerGives(t *testing.T) {
	const dir = "../../results"
	if *update {
		if err := WritePage(dir); err != nil {
			t.Fatal(err)
		}
	}
	l, err := Read(dir)
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../RESULTS.md")
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(l.Page(), string(page)); diff != "" {
		t.Errorf("go test ./jepsen/internal/ledger -update makes it anew (-ledger +RESULTS.md):\n%s", diff)
	}
}

// full is a cell that counts.
func full(fault string) Cell {
	return Cell{
		ID: "N1", Fault: fault, Seed: 7, Nodes: 3, Seconds: 36, Operations: 12345, Faults: 11, Meanwhile: 900, Windows: 30, Written: 30, Gaps: []int64{1234, 5, 70},
		Verdict: Passed,
	}
}

// soaked are the cells of a soak whose processes hold some more after each.
func soaked(cells int, more int64) (all []Cell) {
	for n := range int64(cells) {
		c := full("lasting")
		c.ID, c.Seconds, c.After = "N21", 400, Vitals{Goroutines: 900 + int(n*more), Descriptors: 200, Resident: 300<<20 + n*more<<20}
		c.AllWindows, c.AllWritten = 100, 97
		all = append(all, c)
	}
	return all
}

func TestWhatHasGrown(t *testing.T) {
	for _, c := range []struct {
		minutes, cells int
		more           int64
		late           int
		want           string
	}{
		{30, 9, 0, 0, ""}, {30, 9, 3, 0, "goroutines have risen 8 times in a row"}, {30, 5, 0, 0, "too short to tell"}, {29, 9, 0, 0, "too short to tell"},
		{30, 9, 40, 0, "goroutines have risen 8 times in a row, goroutines have grown from 1020 to 1140, bytes of memory have grown from 440401920 to 566231040"},
		{30, 9, 0, 1, "only 269 of 270 seconds have a write"},
	} {
		r := Run{Ended: time.Time{}.Add(time.Duration(c.minutes) * time.Minute), Cells: soaked(c.cells, c.more)}
		r.Cells[0].Written -= c.late
		if got := r.Soaked().Wrong(); got != c.want {
			t.Errorf("%d cells, %d more each: got %q, want %q", c.cells, c.more, got, c.want)
		}
	}
}

func TestDescriptorsThatRiseAtEachLookFail(t *testing.T) {
	r := Run{Ended: time.Time{}.Add(leastSoak), Cells: soaked(6, 0)}
	for i := range r.Cells {
		r.Cells[i].After.Descriptors += i
	}
	if got, want := r.Soaked().Wrong(), "descriptors have risen 5 times in a row"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestASoakEndsWhenItWasLookedAtLast: what its processes held after that nobody knows.
func TestASoakEndsWhenItWasLookedAtLast(t *testing.T) {
	r := Run{Ended: time.Time{}.Add(35 * time.Minute), Cells: append(soaked(9, 0), Cell{Seconds: 360})}
	if s := r.Soaked(); s.Took != 29*time.Minute || s.Wrong() != "too short to tell" {
		t.Errorf("a soak of %v: %q", s.Took, s.Wrong())
	}
}

func TestWhatACellLacks(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Cell)
		want   string
	}{
		{"nothing", func(*Cell) {}, ""},
		{"operations", func(c *Cell) { c.Operations = 4999 }, "4999 of 5000 operations"},
		{"faults", func(c *Cell) { c.Faults = 9 }, "9 of 10 faults"},
		{"a workload", func(c *Cell) { c.Judged = map[string]int{"set": 300, "archive": 7} }, "7 of 20 operations for archive"},
		{"writes", func(c *Cell) { c.Meanwhile = 0 }, "no write while a fault was in force"},
		{"a majority", func(c *Cell) { c.Meanwhile, c.NoMajority = 0, true }, ""},
		{"a fault", func(c *Cell) { c.Fault, c.Faults, c.Meanwhile = None, 0, 0 }, ""},
		{"all", func(c *Cell) { *c = Cell{} }, "0 of 5000 operations, 0 of 10 faults, no write while a fault was in force"},
	} {
		cell := full("leader-killed")
		c.change(&cell)
		if got := cell.Lacks(); got != c.want {
			t.Errorf("without %s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestAPage(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "results")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	began := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	thin := full("late")
	thin.ID, thin.Verdict, thin.Operations = "N10", TooLittle, 12
	settled := full("leader-killed")
	settled.Verdict, settled.Why, settled.Settled = Anomaly, "set/lost", "bug 1"
	bug := settled
	bug.ID, bug.Fault, bug.Seed, bug.Bug = "N3", "cut", 7, true
	busy := full("leader-killed")
	busy.Judged = map[string]int{"set": 900, "archive": 43}
	runs := []Run{
		{Commit: "b", Form: "run", Began: began.Add(time.Hour), Cells: []Cell{settled, full("leader-killed")}},
		{Commit: "b", Release: "1.2.3", Server: "0123456789ab", Form: "soak", Beside: "the matrix", Began: began.Add(2 * time.Hour), Ended: began.Add(3 * time.Hour), Cells: soaked(9, 0)},
		{Commit: "a", Release: "1.2.3", Server: "0123456789ab", Form: "matrix", Began: began, Cells: []Cell{
			settled, busy, bug, thin, {ID: "N2", Fault: "clock", Verdict: NotTested, Why: "no | here"},
			{ID: "N3", Fault: "cut", Verdict: Unknown, Seconds: 1}, {ID: "N3", Fault: "cut", Verdict: Anomaly, Seconds: 1},
		}},
		{Server: "0123456789ab", Form: "sim", Began: began, Simulated: &Simulated{First: 1000, Seeds: 7, Hours: 0.35, Busy: 0.2, Operations: 70_000, Faults: 90}},
		{Commit: "a", Form: "seeded", Began: began.Add(time.Minute), Seeded: []Seeded{
			{Bug: "S10", What: "forgets <keys>", Caught: true, By: []string{"once/twice"}, Fault: "leader-killed", Seeds: 1, Seconds: 44},
			{Bug: "S2", What: "no barrier", Seeds: 3, Seconds: 130},
			{Bug: "S3", What: "loses writes", Caught: true, By: []string{"a/1", "a/2", "b/1", "b/2", "c/1"}, Seeds: 1},
			{Bug: "S4", What: "keeps its id", Caught: true, By: []string{"round 1 of wiped: n3 has its old id"}, Seeds: 1},
		}},
	}
	for _, r := range runs {
		r.Machine = "2 × Test"
		for range 2 { // a run that goes on is written again
			if err := Write(dir, r); err != nil {
				t.Fatal(err)
			}
		}
	}
	bugs := `[{"what":"It fell.","cause":"c","fix":"f","commit":"abc","by":"a test","command":"go test"}]`
	if err := os.WriteFile(filepath.Join(dir, record), []byte(bugs), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := WritePage(dir); err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(dir, "..", "RESULTS.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, got, _ := strings.Cut(string(page), "## Latest pass")
	const golden = "testdata/page.md"
	if *update {
		if err := os.WriteFile(golden, []byte(got), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// TestWhatIsMissing: runs of one program add up, and a cell that proved too little is made again.
func TestWhatIsMissing(t *testing.T) {
	thin := full("late")
	thin.Verdict = TooLittle
	l := Ledger{Runs: []Run{{Server: "a", Form: "matrix", Cells: []Cell{full("cut"), thin}}, {Server: "b", Form: "matrix", Cells: []Cell{full("late")}}, {Server: "a", Form: "soak", Cells: []Cell{full("late")}}}}
	for _, c := range []struct {
		fault  string
		seed   uint64
		times  int
		counts bool
	}{{"cut", 7, 1, true}, {"late", 7, 1, false}, {"cut", 8, 0, false}} {
		if times, counts := l.Tried("a", c.fault, c.seed); times != c.times || counts != c.counts {
			t.Errorf("%s with seed %d: tried %d times, counts: %t", c.fault, c.seed, times, counts)
		}
	}
}

func TestSimulationsGoOnWithNewSeeds(t *testing.T) {
	l := Ledger{Runs: []Run{{Server: "a", Simulated: &Simulated{First: 1000, Seeds: 7}}, {Server: "b", Simulated: &Simulated{First: 5000, Seeds: 7}}, {Server: "a"}}}
	if a, c := l.Unused("a", 1000), l.Unused("c", 1000); a != 1007 || c != 1000 {
		t.Errorf("a goes on with %d, c with %d", a, c)
	}
}

func TestNothingWasRun(t *testing.T) {
	if page := (Ledger{}).Page(); !strings.Contains(page, "No cell has run yet.") || strings.Contains(page, "no anomaly in") {
		t.Errorf("an empty ledger says\n%s", page)
	}
}

func TestWhatIsNoLedger(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "x.json"), []byte(`{"colour":1}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(dir); err == nil || !strings.Contains(err.Error(), "x.json") || !strings.Contains(err.Error(), "colour") {
		t.Errorf("%v, want it to name the file and the field", err)
	}
	if err := Write(filepath.Join(dir, "none"), Run{}); err == nil {
		t.Error("a run was written into a folder that is not there")
	}
}

func TestNumbers(t *testing.T) {
	for n, want := range map[int]string{0: "0", 999: "999", 1000: "1,000", 1234567: "1,234,567"} {
		if got := number(n); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// TestRunsWriteThePageAtOnce: a simulation runs beside a soak, and an error here would end either.
func TestRunsWriteThePageAtOnce(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "results")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	var runs sync.WaitGroup
	for range 8 {
		runs.Go(func() {
			for range 50 {
				if err := WritePage(dir); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	runs.Wait()
}

func TestASoakGoesOnUntilItCanTell(t *testing.T) {
	for _, c := range []struct {
		asked, took time.Duration
		cells       int
		want        bool
	}{
		{30 * time.Minute, 29 * time.Minute, 9, true},
		{30 * time.Minute, 40 * time.Minute, 5, true},
		{30 * time.Minute, 30 * time.Minute, 6, false},
		{time.Hour, 40 * time.Minute, 6, true},
		{time.Minute, 4 * time.Minute, 1, false}, // more cells would not make it tell
	} {
		if got := SoakGoesOn(c.asked, c.took, c.cells); got != c.want {
			t.Errorf("asked for %v, after %v and %d cells: got %v, want %v", c.asked, c.took, c.cells, got, c.want)
		}
	}
}
