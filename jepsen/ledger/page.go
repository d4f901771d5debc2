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

const preamble = `# What jepsen found

Made of the files in [results](results) by the commands that write them; a test holds that it says what they say. What is promised, and which checker would notice:
[CONSISTENCY.md](../docs/CONSISTENCY.md). How to run, read and repeat: [README.md](README.md).

A cell is one cluster of real processes under all workloads that there were by then while one fault is done to it again and again; [README.md](README.md#the-faults) says what each does. It
counts when at least %s operations were judged, at least %d faults were proven to be in force, and writes were acknowledged meanwhile, where a majority was left. A settled cell is one in
which something was wrong, and somebody has found out what. What was not found in so many operations may still be there.
`

// Page is the ledger for people, as Markdown.
func (l Ledger) Page() string {
	var b strings.Builder
	fmt.Fprintf(&b, preamble, number(LeastOperations), LeastFaults)
	l.sums(&b)
	l.matrix(&b)
	l.gaps(&b)
	l.passes(&b)
	l.soaks(&b)
	l.simulated(&b)
	l.seeded(&b)
	l.record(&b)
	return b.String()
}

// sum is what several cells did.
type sum struct {
	id, fault                            string
	cells, counted, operations           int
	faults, meanwhile                    int
	windows, written                     int
	anomalies, unknown, settled, skipped int
	took                                 time.Duration
	commits                              map[string]bool
	why                                  string
	settlements                          []string
	// judged are the fewest operations of each checker in a cell that counts.
	judged map[string]int
}

func (s *sum) add(r Run, c Cell) {
	if r.Form == runForm && len(c.Workloads) > 0 { // it was for one figure
		return
	}
	if c.Verdict == NotTested {
		s.skipped++
		s.why = c.Why
		return
	}
	s.cells++
	s.commits[r.Commit] = true
	s.took += time.Duration(c.Seconds * float64(time.Second))
	switch {
	case c.Settled != "":
		s.settled++
		if !slices.Contains(s.settlements, c.Settled) {
			s.settlements = append(s.settlements, c.Settled)
		}
	case c.Verdict == Anomaly:
		s.anomalies++
	case c.Verdict == Unknown:
		s.unknown++
	}
	if r.tellsOfTimes() && (c.Verdict == Passed || c.Verdict == TooLittle) { // else others had the processors, or nobody knows what was
		s.windows += c.Windows
		s.written += c.Written
	}
	if c.Verdict != Passed {
		return
	}
	s.counted++
	s.operations += c.Operations
	s.faults += c.Faults
	s.meanwhile += c.Meanwhile
	for checker, n := range c.Judged {
		if least, known := s.judged[checker]; !known || n < least {
			s.judged[checker] = n
		}
	}
}

func newSum() *sum { return &sum{commits: map[string]bool{}, judged: map[string]int{}} }

// fewest names the checker that had least to judge in one cell.
func (s *sum) fewest() string {
	if len(s.judged) == 0 {
		return ""
	}
	checker := slices.MinFunc(slices.Sorted(maps.Keys(s.judged)), func(a, b string) int { return cmp.Compare(s.judged[a], s.judged[b]) })
	return fmt.Sprintf("%s: %s", checker, number(s.judged[checker]))
}

func (l Ledger) sums(b *strings.Builder) {
	newest := l.newest()
	all, now := newSum(), newSum()
	for _, r := range l.Runs {
		for _, c := range r.Cells {
			all.add(r, c)
			if r.Server == newest {
				now.add(r, c)
			}
		}
	}
	b.WriteString("\n## Sums\n\n")
	if all.cells == 0 {
		b.WriteString("No cell has run yet.\n")
		return
	}
	all.settlements, now.settlements = []string{"the matrix says what each was"}, []string{"the matrix says what each was"}
	fmt.Fprintf(b, "Of the newest program, %s: %s\n\nOf all programs, in the runs that were entered: %s. Most runs that found a bug of the track record were not entered.\n\n", cmp.Or(newest, "which has no name"),
		now.verdict(fmt.Sprintf("**no anomaly in %s operations**", number(now.operations))), all.verdict(fmt.Sprintf("no other anomaly in %s operations", number(all.operations))))
	b.WriteString("| | newest | all |\n|---|--:|--:|\n")
	for _, row := range []struct {
		name string
		of   func(*sum) any
	}{
		{"cells that count", func(s *sum) any { return fmt.Sprintf("%d of %d", s.counted, s.cells) }},
		{"operations judged", func(s *sum) any { return number(s.operations) }},
		{"faults proven to be in force", func(s *sum) any { return number(s.faults) }},
		{"writes acknowledged while one was", func(s *sum) any { return number(s.meanwhile) }},
		{"hours of clusters", func(s *sum) any { return fmt.Sprintf("%.1f", s.took.Hours()) }},
		{"seconds with an acknowledged write, of those with a majority and no election due, in runs of one cell at a time", func(s *sum) any { return share(s.written, s.windows) }},
		{"commits", func(s *sum) any { return len(s.commits) }},
	} {
		fmt.Fprintf(b, "| %s | %v | %v |\n", row.name, row.of(now), row.of(all))
	}
	b.WriteString("\nIn cells from before commit ff57f58, writes under a fault include those that were on their way when it began: so there are some without a majority.\n")
	fmt.Fprintf(b, "\nBugs of the product that were found, and mended: %d, see the track record.\n", len(l.Bugs))
}

// verdict is what is to be said of several cells, passed when nothing was wrong.
func (s *sum) verdict(passed string) string {
	var said []string
	if s.anomalies > 0 {
		said = append(said, fmt.Sprintf("**ANOMALY in %d of %d cells**", s.anomalies, s.cells))
	}
	if s.unknown > 0 {
		said = append(said, fmt.Sprintf("**unknown in %d of %d cells**", s.unknown, s.cells))
	}
	if s.counted > 0 && len(said) == 0 {
		said = append(said, passed)
	}
	if s.counted == 0 && s.cells > 0 && len(said) == 0 {
		said = append(said, "too little to say")
	}
	if s.settled > 0 {
		said = append(said, fmt.Sprintf("%d settled: %s", s.settled, strings.Join(s.settlements, "; ")))
	}
	if s.cells == 0 && s.skipped > 0 {
		said = append(said, "not tested: "+s.why)
	}
	return strings.Join(said, "; ")
}

func (l Ledger) matrix(b *strings.Builder) {
	rows := map[string]*sum{}
	for _, r := range l.Runs {
		for _, c := range r.Cells {
			row := rows[c.Fault]
			if row == nil {
				row = newSum()
				row.id, row.fault = c.ID, c.Fault
				rows[c.Fault] = row
			}
			row.add(r, c)
		}
	}
	if len(rows) == 0 {
		return
	}
	b.WriteString("\n## Matrix\n\n")
	b.WriteString("All workloads run at once in each cell. Of the one with the fewest operations, the table has the least that it had in a cell.\n\n")
	b.WriteString("| | fault | cells that count | operations | fewest | faults | writes meanwhile | verdict |\n")
	b.WriteString("|---|---|--:|--:|---|--:|--:|---|\n")
	for _, row := range slices.SortedFunc(maps.Values(rows), func(a, b *sum) int {
		return cmp.Or(cmp.Compare(rank(a.id), rank(b.id)), cmp.Compare(a.fault, b.fault))
	}) {
		fmt.Fprintf(b, "| %s | %s | %d of %d | %s | %s | %s | %s | %s |\n", row.id, cell(row.fault), row.counted, row.cells, number(row.operations), row.fewest(),
			number(row.faults), number(row.meanwhile), cell(row.verdict("no anomaly")))
	}
}

// passes tells of each program how many faults it has gone through with a seed.
func (l Ledger) passes(b *strings.Builder) {
	type pass struct {
		server string
		seed   uint64
	}
	var order []pass
	faults := map[string]bool{}
	verdicts, settled := map[pass]map[string]Verdict{}, map[pass]int{}
	for _, r := range l.Runs {
		for _, c := range r.Cells {
			p := pass{r.Server, c.Seed}
			if r.Form != matrixForm {
				continue
			}
			faults[c.Fault] = true
			if r.Server == "" || len(c.Workloads) > 0 {
				continue
			}
			if verdicts[p] == nil {
				verdicts[p], order = map[string]Verdict{}, append(order, p)
			}
			if !c.stands() {
				settled[p]++
			}
			// What was wrong once stays wrong, unless it was the harness; what counts once, counts.
			if was := verdicts[p][c.Fault]; was != Anomaly && was != Unknown && (was != Passed || c.Verdict != TooLittle && c.Verdict != NotTested) && c.stands() {
				verdicts[p][c.Fault] = c.Verdict
			}
		}
	}
	if len(order) == 0 {
		return
	}
	b.WriteString("\n## Passes\n\nA pass is every fault with one seed on one program under all workloads, in as many runs as it took. A program is named by the SHA-256 of its file: the same sources give the same one. Of programs that were replaced soon, passes with fewer than half of the faults are left out, unless something was wrong. The last column counts cells that failed for a reason outside the product, which the matrix gives: their faults had to run again.\n\n" +
		"| program | seed | faults that count | too little | not tested | anomaly or unknown | settled |\n|---|--:|--:|--:|--:|--:|--:|\n")
	newest := l.newest()
	for _, p := range order {
		count := map[Verdict]int{}
		for _, v := range verdicts[p] {
			count[v]++
		}
		if 2*len(verdicts[p]) < len(faults) && p.server != newest && count[Anomaly]+count[Unknown] == 0 { // cut short, as by a change of the program
			continue
		}
		fmt.Fprintf(b, "| %s | %d | %d of %d | %d | %d | %d | %d |\n", p.server, p.seed, count[Passed], len(faults), count[TooLittle], count[NotTested], count[Anomaly]+count[Unknown], settled[p])
	}
}

// simulated sums up what was simulated of each program.
func (l Ledger) simulated(b *strings.Builder) {
	var order []string
	sums := map[string]*Simulated{}
	for _, r := range l.Runs {
		if r.Simulated == nil {
			continue
		}
		s := sums[r.Server]
		if s == nil {
			s, order = &Simulated{}, append(order, r.Server)
			sums[r.Server] = s
		}
		s.Seeds, s.Hours, s.Busy, s.Operations = s.Seeds+r.Simulated.Seeds, s.Hours+r.Simulated.Hours, s.Busy+r.Simulated.Busy, s.Operations+r.Simulated.Operations
		s.Faults, s.Anomalies = s.Faults+r.Simulated.Faults, s.Anomalies+r.Simulated.Anomalies
	}
	if len(order) == 0 {
		return
	}
	b.WriteString("\n## Simulation\n\nThe sources of a program as nodes in one process and in virtual time, hurt as seeds say: `make sim`. Every second seed runs sixty times as long with as much to do, as nodes far apart. In the busy hours of the others clients and faults rest no longer than in a real cluster. Beside clients that know what is right, a seed runs two of eight workloads; `replica` and `archive` never. It misses much: program 782ae1f1e1ab is from before the fixes of bugs 9 to 13 of the track record, and the simulation found none of them.\n\n" +
		"| program | seeds | virtual hours | busy | operations | faults | anomalies |\n|---|--:|--:|--:|--:|--:|--:|\n")
	for _, server := range order {
		s := sums[server]
		fmt.Fprintf(b, "| %s | %s | %.1f | %s | %s | %s | %d |\n", server, number(int(s.Seeds)), s.Hours, busy(s.Busy), number(s.Operations), number(s.Faults), s.Anomalies)
	}
}

// busy are hours, if somebody counted them.
func busy(hours float64) string {
	if hours == 0 {
		return "–"
	}
	return fmt.Sprintf("%.1f", hours)
}

// rank orders N2 before N10.
func rank(id string) int {
	n, err := strconv.Atoi(strings.TrimLeft(id, "NS"))
	if err != nil {
		return 0
	}
	return n
}

func (l Ledger) seeded(b *strings.Builder) {
	last, commits := map[string]Seeded{}, map[string]string{}
	for _, r := range l.Runs {
		for _, s := range r.Seeded {
			last[s.Bug], commits[s.Bug] = s, r.Commit
		}
	}
	if len(last) == 0 {
		return
	}
	b.WriteString("\n## Does it notice?\n\nPrograms that were broken on purpose, and what noticed it the last time, in how many cells. What is not in the table was not tried. A hunt has the machine to itself and rests a third as long between calls as a cell of `make jepsen`, and its faults are chosen for the bug.\n\n")
	b.WriteString("| | broken | noticed by | under | seeds | after | commit |\n|---|---|---|---|--:|--:|---|\n")
	for _, s := range slices.SortedFunc(maps.Values(last), func(a, b Seeded) int { return cmp.Compare(rank(a.Bug), rank(b.Bug)) }) {
		by := strings.Join(s.By, ", ")
		if !s.Caught {
			by = "**nothing**"
		}
		fmt.Fprintf(b, "| %s | %s | %s | %s | %d | %.0f s | %s |\n", s.Bug, cell(s.What), cell(by), cell(s.Fault), s.Seeds, s.Seconds, commits[s.Bug])
	}
}

func (l Ledger) record(b *strings.Builder) {
	if len(l.Bugs) == 0 {
		return
	}
	b.WriteString("\n## Track record\n\nEvery bug of the product that this folder found. The command holds it now, and finds it in a tree without the fix.\n")
	for i, bug := range l.Bugs {
		fmt.Fprintf(b, "\n**%d. %s** Found by %s.\n- Cause: %s.\n- Fix (%s): %s.\n- `%s`\n", i+1, bug.What, bug.By, bug.Cause, bug.Commit, bug.Fix, bug.Command)
	}
}

// cell is text that stays in its cell of a table.
func cell(text string) string {
	return strings.NewReplacer("|", `\|`, "\n", " ", "<", "&lt;").Replace(text)
}

// number is an integer with a comma before each three digits.
func number(n int) string {
	text := strconv.Itoa(n)
	for at := len(text) - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}
