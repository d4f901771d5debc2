//go:build !race

package callcost_test

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/bench/traffic"
)

var update = flag.Bool("update", false, "rewrite the budget; raise it only for something that users get")

const budgetFile = "testdata/budget.txt"

// startInterval is the virtual time between the starts of two measurements.
const startInterval = 15 * time.Second

// staleShare is how far a count may fall below its budget before the budget must be lowered.
const staleShare = 0.1

// A metric may exceed its budget per call by a share of it, plus a margin.
type metric struct {
	name          string
	share, margin float64
	total         func(counters) uint64
}

var metrics = []metric{
	{"rows", 0, 0.4, func(c counters) uint64 { return c.store.Rows }},
	{"bytes", 0.01, 0, func(c counters) uint64 { return c.store.Bytes }},
	{"point-reads", 0, 0.4, func(c counters) uint64 { return c.store.PointReads }},
	{"seeks", 0, 0.4, func(c counters) uint64 { return c.store.Seeks }},
	{"lookup-seeks", 0, 0.4, func(c counters) uint64 { return c.store.LookupSeeks }},
	{"allocations", 0.02, 0, func(c counters) uint64 { return c.heap.Mallocs }},
}

// A cost is the value of a metric per call in one scenario.
type cost struct {
	metric
	scenario string
	perCall  float64
}

func (c cost) key() string { return c.scenario + "/" + c.name }

func TestCallCostIsWithinItsBudget(t *testing.T) {
	// Pools are kept for each processor and emptied by collections, so both must be the same in every run.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	var costs []cost
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(trafficStart.AddDate(0, 0, 30))) // virtual time begins in 2000, whose ids are not packed
		for _, w := range workloads {
			dir := t.TempDir()
			costs = append(costs, measure(t, dir, w, 0)...)
			costs = append(costs, measure(t, dir, w, 1)...)
		}
	})
	if *update {
		must(t, os.WriteFile(budgetFile, []byte(format(costs)), 0o644))
	}
	t.Log("per call:\n" + format(costs))
	budgets := readBudgets(t)
	for _, c := range costs {
		switch budget, ok := budgets[c.key()]; {
		case !ok:
			t.Errorf("%s has no budget: run with -update", c.key())
		case c.perCall > budget*(1+c.share)+c.margin:
			t.Errorf("%s is %.2f per call, over its budget of %.2f: see \"The cost of a call\" in CONTRIBUTING.md", c.key(), c.perCall, budget)
		case c.perCall < budget*(1-staleShare)-c.margin:
			t.Errorf("%s is %.2f per call, well below its budget of %.2f: lower it with -update", c.key(), c.perCall, budget)
		}
	}
}

// measure starts a node on a directory, sends the next sessions of a workload, and stops the node.
func measure(t *testing.T, dir string, w workload, restarts int) (costs []cost) {
	n := startNode(t, dir)
	defer n.stop()
	var rounds [][]request
	for i := range roundsPerStart {
		round := restarts*roundsPerStart + i
		rounds = append(rounds, w.requests(t, newTurns(round*w.sessionsPerRound, w.sessionsPerRound)))
	}
	// Packs end at fixed times, and the election has taken a random time.
	time.Sleep(time.Until(time.Now().Truncate(startInterval).Add(startInterval)))
	awaitIdle()
	before := n.counters()
	for _, requests := range rounds {
		for _, send := range requests {
			send(n.conn)
			time.Sleep(2 * time.Millisecond) // ids of one millisecond have a random order, which changes their packs
		}
		awaitIdle()
	}
	after := n.counters()
	turns := roundsPerStart * w.sessionsPerRound * traffic.TurnsPerSession
	n.wantRecorded((restarts + 1) * turns)

	scenario := w.name
	if restarts > 0 {
		scenario += "-restarted"
	}
	for _, m := range metrics {
		costs = append(costs, cost{m, scenario, float64(m.total(after)-m.total(before)) / float64(turns*traffic.CallsPerTurn)})
	}
	return costs
}

// awaitIdle lets the indexer take its step, and waits for all other background work.
func awaitIdle() {
	time.Sleep(time.Second)
	synctest.Wait()
	runtime.GC()
}

func format(costs []cost) string {
	var b strings.Builder
	for _, c := range costs {
		fmt.Fprintf(&b, "%-36s %9.2f\n", c.key(), c.perCall)
	}
	return b.String()
}

func readBudgets(t *testing.T) map[string]float64 {
	text, err := os.ReadFile(budgetFile)
	must(t, err)
	budgets := map[string]float64{}
	for line := range strings.Lines(string(text)) {
		var key string
		var budget float64
		if _, err := fmt.Sscanln(line, &key, &budget); err != nil {
			t.Fatalf("%s: line %q: %v", budgetFile, line, err)
		}
		budgets[key] = budget
	}
	return budgets
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
