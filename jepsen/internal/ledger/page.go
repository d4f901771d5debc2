package ledger

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

const preamble = `# Fault-injection results

This page is generated from the files in [results](results), and a test keeps the two in agreement.
[Consistency](../docs/reference/consistency.md) lists the guarantees under test; [README.md](README.md) explains how to run the
tests and [what each fault does](README.md#the-faults).

A *cell* is one test run: a cluster of real processes on one machine runs all workloads while one fault is injected
repeatedly. A cell *counts* if the checkers found nothing in at least %s operations, at least %d faults were verified
to be active, and writes were acknowledged during the faults that leave a majority. A *pass* is one cell for every
fault, with one seed. These are tests, not proofs: a bug that did not show in this many operations may still exist.
`

// Page renders the ledger as Markdown. It does not depend on which superseded runs have been compacted.
func (l Ledger) Page() string {
	p := page{Ledger: l, all: l.earlier.with(l.Runs), server: l.passServer()}
	for _, r := range l.Runs {
		if r.Server == p.server && len(r.Cells) > 0 {
			p.pass = append(p.pass, r)
		}
	}
	p.printf(preamble, number(LeastOperations), LeastFaults)
	p.latestPass()
	p.failures()
	p.bugs()
	p.matrix()
	p.gaps()
	p.soak()
	p.simulated()
	p.seeded()
	return p.text.String()
}

// page is a ledger being rendered.
type page struct {
	Ledger
	all summary
	// server is the program with the latest full pass, and pass are its runs.
	server string
	pass   []Run
	text   strings.Builder
}

func (p *page) printf(format string, args ...any) { fmt.Fprintf(&p.text, format, args...) }

// latestPass states the result of the latest full pass.
func (p *page) latestPass() {
	p.printf("\n## Latest pass\n\n")
	pass := totalsOf(p.pass)
	if pass.Cells == 0 {
		p.printf("No cell has run yet.\n")
		return
	}
	p.printf("The latest fully tested version%s: %s.\n", p.passRelease(),
		pass.verdict("**no anomaly in "+number(pass.Operations)+" operations**"))
	if p.newest() != p.server {
		p.printf("Another version has been tested since, but has no full pass yet.\n")
	}
	p.totalsTable(pass)
	p.printf("\nThe last row covers only cells that ran alone, and only seconds with a connected majority and no election due.\n" +
		"The latest fully tested version can be older than this checkout. The [matrix](#fault-matrix) has a row for each fault.\n")
}

func (p *page) totalsTable(t totals) {
	p.printf("\n| | |\n|---|--:|\n")
	p.printf("| cells that count | %s of %s |\n", number(t.Counted), number(t.Cells))
	p.printf("| operations checked | %s |\n", number(t.Operations))
	p.printf("| faults verified to be active | %s |\n", number(t.Faults))
	p.printf("| writes acknowledged during a fault | %s |\n", number(t.Meanwhile))
	p.printf("| cluster hours | %.1f |\n", float64(t.Milliseconds)/3.6e6)
	p.printf("| seconds with an acknowledged write | %s |\n", share(t.Written, t.Windows))
}

// passRelease names the release and the commit of the latest full pass in parentheses, if they are recorded.
func (p *page) passRelease() string {
	for _, r := range p.pass {
		if r.Release != "" {
			return fmt.Sprintf(" (%s, at commit %s)", r.Release, r.Commit)
		}
	}
	return ""
}

// verdict describes several cells; passed is the text for when none has an unexplained failure.
func (t totals) verdict(passed string) string {
	var parts []string
	if t.Anomalies > 0 {
		parts = append(parts, fmt.Sprintf("**ANOMALY in %d of %d cells**", t.Anomalies, t.Cells))
	}
	if t.Unknown > 0 {
		parts = append(parts, fmt.Sprintf("**unknown in %d of %d cells**", t.Unknown, t.Cells))
	}
	if len(parts) == 0 && t.Counted > 0 {
		parts = append(parts, passed)
	}
	if len(parts) == 0 {
		parts = append(parts, "too little to say")
	}
	if t.Bugs > 0 {
		parts = append(parts, "**"+cells(t.Bugs)+" failed because of a [bug in the product](#bugs-found)**")
	}
	if others := t.Settled - t.Bugs; others > 0 {
		parts = append(parts, cells(others)+" failed for reasons attributed to the harness or the machine")
	}
	return strings.Join(parts, "; ")
}

func cells(n int) string {
	if n == 1 {
		return "1 cell"
	}
	return number(n) + " cells"
}

// failures lists the failed cells of the latest full pass, and the unexplained ones of any version.
func (p *page) failures() {
	var rows []string
	for _, r := range p.Runs {
		for _, c := range r.Cells {
			if c.unexplained() || c.failed() && r.Server == p.server {
				rows = append(rows, fmt.Sprintf("| %s | %d | %s | %s | %s |\n", cell(c.Fault), c.Seed,
					p.version(r.Server, r.Began), c.Verdict, cell(cmp.Or(c.Settled, "**unexplained**: "+c.Why))))
			}
		}
	}
	if len(rows) > 0 {
		p.printf("\n## Failed cells\n\n| fault | seed | version | verdict | explanation |\n|---|--:|---|---|---|\n%s",
			strings.Join(rows, ""))
	}
}

// version places a run's program relative to the one with the latest full pass.
func (p *page) version(server string, began time.Time) string {
	switch {
	case server == p.server:
		return "latest"
	case len(p.pass) > 0 && began.Before(p.pass[0].Began):
		return "earlier"
	}
	return "later"
}

// A matrixRow adds up the cells of one fault.
type matrixRow struct {
	totals
	id, fault string
	// notTested is why a cell could not run.
	notTested string
	// fewest is the lowest number of operations that any checker had in a cell that counts.
	fewest  int
	checker string
}

func (row *matrixRow) add(r Run, c Cell) {
	row.totals.add(r, c)
	if c.Verdict == NotTested {
		row.notTested = c.Why
	}
	if !summed(r, c) || c.Verdict != Passed {
		return
	}
	for _, checker := range slices.Sorted(maps.Keys(c.Judged)) {
		if n := c.Judged[checker]; row.checker == "" || n < row.fewest {
			row.fewest = n
			row.checker = checker
		}
	}
}

func (p *page) matrix() {
	rows := map[string]*matrixRow{}
	machines := map[string]bool{}
	together := 1
	for _, r := range p.pass {
		machines[machineOf(r.Machine)] = true
		together = max(together, r.Together)
		for _, c := range r.Cells {
			if rows[c.Fault] == nil {
				rows[c.Fault] = &matrixRow{id: c.ID, fault: c.Fault}
			}
			rows[c.Fault].add(r, c)
		}
	}
	if len(rows) == 0 {
		return
	}
	p.printf("\n## Fault matrix\n\n`make jepsen-long` on the latest fully tested version%s.\nHardware: %s, running up to %s at a time.\n",
		p.passRelease(), strings.Join(slices.Sorted(maps.Keys(machines)), " and "), cells(together))
	p.printf(`"Least checked" is the workload with the fewest operations in any one cell.

| | fault | cells that count | operations | least checked | faults | writes during faults | verdict |
|---|---|--:|--:|---|--:|--:|---|
`)
	for _, row := range slices.SortedFunc(maps.Values(rows), func(a, b *matrixRow) int {
		return cmp.Or(cmp.Compare(rank(a.id), rank(b.id)), cmp.Compare(a.fault, b.fault))
	}) {
		verdict, fewest := row.verdict("no anomaly"), ""
		if row.Cells == 0 && row.notTested != "" {
			verdict = "not tested: " + row.notTested
		}
		if row.checker != "" {
			fewest = row.checker + ": " + number(row.fewest)
		}
		p.printf("| %s | %s | %d of %d | %s | %s | %s | %s | %s |\n", row.id, cell(row.fault), row.Counted, row.Cells,
			number(row.Operations), fewest, number(row.Faults), number(row.Meanwhile), cell(verdict))
	}
}

func (p *page) gaps() {
	if len(p.all.Gaps) == 0 {
		return
	}
	p.printf("\n## Write pauses\n\n" +
		"The longest interval between two acknowledged writes around each fault, in the most recent run that had the machine to\n" +
		"itself. The three nodes share one disk, and share the processors with all workloads, including archival and erasure.\n" +
		"`rolling-restart` is a planned restart: one round stops (SIGTERM) and starts each node in turn, and its pause is the\n" +
		"longest of the three. [README.md](README.md#run) has the commands.\n\n" +
		"| fault | rounds | median | p99 | longest | version | hardware |\n|---|--:|--:|--:|--:|---|---|\n")
	for _, fault := range slices.Sorted(maps.Keys(p.all.Gaps)) {
		g := p.all.Gaps[fault]
		p.printf("| %s | %d | %d ms | %d ms | %d ms | %s | %s |\n", cell(fault), g.Result.Rounds, g.Result.Median, g.Result.P99,
			g.Result.Longest, cmp.Or(g.Release, p.version(g.Server, g.Began)), machineOf(g.Machine))
	}
}

func (p *page) soak() {
	soak := p.all.Soak
	if soak.Began.IsZero() {
		return
	}
	s, hardware := soak.Result, machineOf(soak.Machine)
	if s.Beside != "" {
		hardware += ", shared with " + cell(s.Beside)
	}
	p.printf("\n## Soak test\n\n" +
		"`make jepsen-soak` keeps one cluster running under random faults, up to two at a time, that end no process. A second\n" +
		"counts unless a majority was missing or a fault began or ended in the three seconds before it. Resources are summed\n" +
		"over the nodes whenever the load pauses; the table compares the minimum of the middle third with that of the last.\n\n" +
		"With elections counted, every second under load counts, with or without a majority. Both shares come from a test on one\n" +
		"machine. **They are no record of uptime in production.**\n\n" +
		"| | |\n|---|---|\n")
	p.printf("| version | %s |\n| hardware | %s |\n", cmp.Or(soak.Release, p.version(soak.Server, soak.Began)), hardware)
	p.printf("| duration | %.0f minutes |\n| operations | %s |\n| faults | %d |\n", s.Took.Minutes(), number(s.Operations), s.Faults)
	p.printf("| seconds with an acknowledged write | %s |\n", share(s.Written, s.Windows))
	p.printf("| the same, with elections counted | %s |\n", share(s.AllWritten, s.AllWindows))
	if s.Then != (Vitals{}) {
		p.printf("| goroutines | %d, then %d |\n", s.Then.Goroutines, s.Now.Goroutines)
		p.printf("| file descriptors | %d, then %d |\n", s.Then.Descriptors, s.Now.Descriptors)
		p.printf("| resident memory | %d MiB, then %d MiB |\n", s.Then.Resident>>20, s.Now.Resident>>20)
	}
	p.printf("| verdict | %s |\n", cmp.Or(s.Wrong(), "no growth"))
}

func (p *page) simulated() {
	s := p.all.Simulation
	if s.Seeds == 0 {
		return
	}
	p.printf("\n## Simulation\n\n" +
		"`make sim` runs whole nodes in one process and in virtual time, with faults chosen by a seed. The figures are totals\n" +
		"over all versions. Every second seed stretches the same work over sixty times as long, with WAN timing, and those seeds\n" +
		"account for most of the hours. Each seed runs the self-checking clients and two of eight workloads; `replica` and\n" +
		"`archive` never run. The simulation misses a lot: it found none of [bugs](#bugs-found) 9 to 13 in 259 seeds on a\n" +
		"version that had them.\n\n" +
		"| seeds | virtual hours | operations | faults | anomalies |\n|--:|--:|--:|--:|--:|\n")
	p.printf("| %s | %.1f | %s | %s | %d |\n", number(s.Seeds), float64(s.Seconds)/3600, number(s.Operations), number(s.Faults), s.Anomalies)
}

func (p *page) seeded() {
	if len(p.all.Seeded) == 0 {
		return
	}
	p.printf("\n## Seeded bugs\n\n" +
		"`make jepsen-seeded` builds servers with one deliberate bug each, to show that the harness detects it. Each row is the\n" +
		"most recent recorded attempt, which may be on an earlier version. These runs favour detection: they have the machine to\n" +
		"themselves, their clients pause a third as long as in `make jepsen`, and the fault is chosen for the bug.\n\n" +
		"| | bug | detected by | fault | seeds | after |\n|---|---|---|---|--:|--:|\n")
	for _, id := range slices.SortedFunc(maps.Keys(p.all.Seeded), func(a, b string) int { return cmp.Compare(rank(a), rank(b)) }) {
		s := p.all.Seeded[id].Result
		p.printf("| %s | %s | %s | %s | %d | %.0f s |\n", s.Bug, cell(s.What), cell(detectedBy(s)), cell(s.Fault), s.Seeds, s.Seconds)
	}
}

// detectedBy names the first checks that detected a seeded bug. A fault that checks its own effect reports an error
// instead of a check's name.
func detectedBy(s Seeded) string {
	const maxListed = 3
	if !s.Caught {
		return "**nothing**"
	}
	var names []string
	for _, name := range s.By[:min(len(s.By), maxListed)] {
		if strings.HasPrefix(name, "round ") {
			name = "the fault's own check"
		}
		names = append(names, name)
	}
	listed := strings.Join(slices.Compact(names), ", ")
	if len(s.By) > maxListed {
		return fmt.Sprintf("%s and %d more", listed, len(s.By)-maxListed)
	}
	return listed
}

func (p *page) bugs() {
	if len(p.Bugs) == 0 {
		return
	}
	p.printf("\n## Bugs found\n\nAll of these are fixed. Each regression test fails without its fix.\n\n" +
		"| | symptom | found by | cause | fix | regression test |\n|--:|---|---|---|---|---|\n")
	for i, bug := range p.Bugs {
		p.printf("| %d | %s | %s | %s | %s | `%s` |\n", i+1, cell(bug.What), cell(bug.By), cell(bug.Cause), cell(bug.Fix), bug.Command)
	}
}

func machineOf(recorded string) string { return cell(cmp.Or(recorded, "not recorded")) }

// rank orders N2 before N10.
func rank(id string) int {
	n, err := strconv.Atoi(strings.TrimLeft(id, "NS"))
	if err != nil {
		return 0
	}
	return n
}

// share formats a percentage. It truncates, so that only the whole is 100 %.
func share(part, whole int) string {
	if whole == 0 {
		return "not counted"
	}
	return fmt.Sprintf("%.2f %% of %s", float64(part*10000/whole)/100, number(whole))
}

// cell escapes text for a cell of a Markdown table.
func cell(text string) string {
	return strings.NewReplacer("|", `\|`, "\n", " ", "<", "&lt;").Replace(text)
}

// number formats an integer with thousands separators.
func number(n int) string {
	text := strconv.Itoa(n)
	for at := len(text) - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}
