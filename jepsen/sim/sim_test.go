package sim

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Environment variables for running seeds other than the committed ones.
const (
	// seedVariable names one seed. seedsVariable is the number of seeds from firstVariable on, and durationVariable the
	// length of each run.
	seedVariable     = "MEMORY_GRAPH_SIM_SEED"
	seedsVariable    = "MEMORY_GRAPH_SIM_SEEDS"
	firstVariable    = "MEMORY_GRAPH_SIM_FIRST"
	durationVariable = "MEMORY_GRAPH_SIM_DURATION"
	// withinVariable is the time after which no new seed starts. ledgerVariable names the results directory, and
	// programVariable the server built from the same sources.
	withinVariable  = "MEMORY_GRAPH_SIM_FOR"
	ledgerVariable  = "MEMORY_GRAPH_SIM_LEDGER"
	programVariable = "MEMORY_GRAPH_SIM_PROGRAM"
)

// committed lists the regression runs. A run varies slightly with goroutine scheduling, which only jepsen/sim/replay
// fixes. A run that targets one case names its faults, because a seed's own choice changes with every new fault.
func committed() []Config {
	return []Config{
		{Seed: 12, Nodes: 5, Faults: []Fault{Bridge}}, // two groups are connected through one node
		{Seed: 20, Faults: []Fault{Join}},
		{Seed: 22, Faults: []Fault{Power}},
		// Connections of a paused node are reset. A model in which its writes failed but its reads did not hung here.
		{Seed: 17, Faults: []Fault{Pause, Resets}},
		// A disk is replaced while a link is slow. Two nodes could not keep a leader when the latency exceeded the
		// lease. Seed 3070 reached this after two minutes.
		{Seed: 11, Faults: []Fault{Slow, Wipe}},
	}
}

// TestSeeds runs the committed seeds.
func TestSeeds(t *testing.T) {
	duration, runs := 45*time.Second, committed()
	if raceDetector || testing.Short() {
		duration, runs = 20*time.Second, runs[len(runs)-2:]
	}
	for _, c := range runs {
		c.Duration = duration
		t.Run(fmt.Sprint(c.Seed), func(t *testing.T) {
			r := try(t, c)
			for _, f := range c.Faults {
				if r.Faults[f] == 0 {
					t.Errorf("%s was never in force, so this run shows nothing", f)
				}
			}
		})
	}
}

// TestSeed repeats one seed, and prints its log.
func TestSeed(t *testing.T) {
	seed, ok := number(t, seedVariable)
	if !ok {
		t.Skipf("repeats the seed that %s names", seedVariable)
	}
	c := ofMany(seed, duration(t))
	c.Story = os.Stderr
	try(t, c)
}

// TestTrace runs one seed and prints the hash of its trace, for jepsen/sim/replay.
func TestTrace(t *testing.T) {
	seed, ok := number(t, seedVariable)
	if !ok {
		t.Skipf("traces the seed that %s names", seedVariable)
	}
	c := ofMany(seed, duration(t))
	c.Trace = true
	r := try(t, c)
	t.Logf("trace %s of %d lines", r.Trace, r.Lines)
}

// TestManySeeds runs the requested number of seeds, and prints the totals.
func TestManySeeds(t *testing.T) {
	seeds, ok := number(t, seedsVariable)
	if !ok {
		t.Skipf("runs as many seeds as %s says", seedsVariable)
	}
	first, chosen := number(t, firstVariable)
	book := openBook(t)
	if !chosen {
		first = book.unused(firstSeed)
	}
	began, sum, busy := time.Now(), Report{}, time.Duration(0)
	done := uint64(0)
	defer frugal()()
	for ; done < seeds && (within(t) == 0 || time.Since(began) < within(t)); done++ {
		fmt.Printf("seed %d\n", first+done) // print it first: a run that hangs prints nothing else
		useCores(first + done)
		c := ofMany(first+done, duration(t))
		one := try(t, c)
		sum.Add(one)
		if c.Stretch <= 1 {
			busy += one.VirtualTime
		}
		book.enter(first, done+1, sum, busy)
	}
	fmt.Printf("\n%s\n%d anomalies, %.1f busy hours, %v of real time\n", sum.Table(int(done)), len(sum.Anomalies), busy.Hours(), time.Since(began).Round(time.Second))
}

// One in seedsPerStretch seeds simulates hours with the work of minutes, using the timing of distant nodes.
const seedsPerStretch, stretch = 2, 60

// ofMany returns the configuration for a seed. Committed seeds keep theirs.
func ofMany(seed uint64, duration time.Duration) Config {
	c := Config{Seed: seed}
	if i := slices.IndexFunc(committed(), func(c Config) bool { return c.Seed == seed }); i >= 0 {
		c = committed()[i]
	}
	c.Duration = duration
	if seed >= firstSeed && seed%seedsPerStretch == 1 {
		c.Stretch, c.Duration, c.Timing = stretch, duration*stretch, cluster.WAN()
	}
	return c
}

// One in seedsPerCores seeds uses all cores.
const seedsPerCores = 8

// garbagePercent is the GOGC value. It is high, because a simulated cluster has a small heap and allocates a lot.
const garbagePercent = 800

// frugal reduces the runtime's overhead in long runs, until the returned function is called. GOGC and GOMAXPROCS take
// precedence.
func frugal() (end func()) {
	cores, percent := runtime.GOMAXPROCS(0), -1
	if os.Getenv("GOGC") == "" {
		percent = debug.SetGCPercent(garbagePercent)
	}
	return func() {
		runtime.GOMAXPROCS(cores)
		if percent >= 0 {
			debug.SetGCPercent(percent)
		}
	}
}

// useCores gives a seed one core, or all. Nodes mostly wait for each other, so a second core gains little and is costly
// to wake. Some seeds still need real parallelism.
func useCores(seed uint64) {
	if os.Getenv("GOMAXPROCS") != "" {
		return
	}
	cores := 1
	if seed%seedsPerCores == 0 {
		cores = runtime.NumCPU()
	}
	runtime.GOMAXPROCS(cores)
}

// firstSeed is the first seed that ordinary tests do not run.
const firstSeed = 1000

// try runs one seed, and prints how to repeat a failure.
func try(t *testing.T, c Config) Report {
	t.Helper()
	r := Run(t, c)
	t.Log(r)
	for _, a := range r.Anomalies {
		t.Error(a)
	}
	if len(r.Anomalies) > 0 {
		t.Errorf("repeat it: %s=%d %s=%v go test -count=1 -run '^TestSeed$' -v ./jepsen/sim", seedVariable, c.Seed, durationVariable, c.Duration/time.Duration(max(1, c.Stretch)))
	}
	return r
}

func number(t *testing.T, variable string) (n uint64, ok bool) {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return 0, false
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", variable, err)
	}
	return n, true
}

func duration(t *testing.T) time.Duration {
	t.Helper()
	return span(t, durationVariable, 3*time.Minute)
}

// within returns the time after which no new seed starts; 0 for never.
func within(t *testing.T) time.Duration {
	t.Helper()
	return span(t, withinVariable, 0)
}

func span(t *testing.T, variable string, otherwise time.Duration) time.Duration {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return otherwise
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		t.Fatalf("%s: %v", variable, err)
	}
	return d
}
