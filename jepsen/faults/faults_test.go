package faults_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faults"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/budget"
)

const (
	// formVariable is "long" for the run of `make faults`.
	formVariable = "MEMORY_GRAPH_FAULTS"
	// roundsVariable is how often the leader is killed, and leadership transferred.
	roundsVariable = "MEMORY_GRAPH_FAULTS_ROUNDS"
	seedVariable   = "MEMORY_GRAPH_FAULTS_SEED"
	// tableVariable names a file that gets a line for each fault.
	tableVariable = "MEMORY_GRAPH_FAULTS_TABLE"
	// artefactsVariable names a directory that keeps the data and logs of failed runs.
	artefactsVariable = "MEMORY_GRAPH_ARTEFACTS"
)

// builds is where the server is built, once for all tests.
var builds = sync.OnceValues(func() (string, error) { return os.MkdirTemp("", "memory-graph-faults") })

var binary = sync.OnceValues(func() (string, error) {
	dir, err := builds()
	if err != nil {
		return "", err
	}
	return cluster.Binary(context.Background(), dir)
})

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		if dir, err := builds(); err != nil || os.RemoveAll(dir) != nil {
			code = max(code, 1)
		}
		os.Exit(code)
	}))
}

// form is the extent of the tests: short in ordinary runs, and complete in `make faults`.
type form struct {
	long bool
	// rounds is the number of leader kills and leadership transfers.
	rounds                     int
	hold                       time.Duration
	writers, readers, watchers int
	pace                       time.Duration
}

func formOf(t *testing.T) form {
	t.Helper()
	f := form{rounds: 2, hold: time.Second, writers: 6, readers: 6, watchers: 3, pace: 20 * time.Millisecond}
	if os.Getenv(formVariable) == "long" {
		f = form{long: true, rounds: 50, hold: 5 * time.Second, writers: 64, readers: 64, watchers: 8, pace: 100 * time.Millisecond}
	}
	f.rounds = int(number(t, roundsVariable, uint64(f.rounds)))
	f.parallel(t)
	return f
}

// parallel runs the short form's tests concurrently, because they mostly wait. The long form measures times.
func (f form) parallel(t *testing.T) {
	t.Helper()
	if !f.long {
		t.Parallel()
	}
}

func number(t *testing.T, variable string, otherwise uint64) uint64 {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", variable, err)
	}
	return n
}

// rig starts a cluster under load that ends with the test.
func rig(t *testing.T, f form, config faults.Config) *faults.Rig {
	t.Helper()
	budget.SkipIfSpent(t)
	server, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	config.Binary, config.Dir, config.Logf = server, folder(t), t.Logf
	config.Seed = number(t, seedVariable, rand.Uint64())
	config.Writers, config.Readers, config.Watchers, config.Pace, config.Hold = f.writers, f.readers, f.watchers, f.pace, f.hold
	if err := config.Needs.Missing(); err != nil {
		t.Skip(err)
	}
	r, err := faults.Start(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			if err := r.Keep(); err != nil {
				t.Error(err)
			}
			t.Logf("the last things that the nodes printed:\n%s", r.Cluster.LastLogs(100))
		}
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	})
	return r
}

// folder returns an empty directory. It is kept if the test fails and artefactsVariable is set.
func folder(t *testing.T) string {
	t.Helper()
	keep := os.Getenv(artefactsVariable)
	if keep == "" {
		return t.TempDir()
	}
	if err := os.MkdirAll(keep, 0o700); err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp(keep, filepath.Base(t.Name())+"-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("data and logs are in %s", dir)
		} else if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// hurt runs rounds of a fault and reports the result.
func hurt(t *testing.T, r *faults.Rig, fault faults.Fault, rounds int) {
	t.Helper()
	figure, err := r.Rounds(budget.Part(budget.Context(t), 10), fault.Name, rounds, fault.Hurt)
	t.Log(figure.Row())
	if err != nil {
		t.Fatal(err)
	}
	budget.Report(t, len(figure.Gaps), rounds, "rounds of "+fault.Name)
	if figure.Writes == 0 || figure.Reads == 0 || figure.Events == 0 {
		t.Errorf("the run proved nothing: %+v", figure)
	}
	tell(t, figure)
}

// stop stops all nodes gracefully, as the last check. That also writes the coverage counters of an instrumented server.
func stop(t *testing.T, r *faults.Rig) {
	t.Helper()
	if err := r.Cluster.Stop(t.Context()); err != nil {
		t.Error(err)
	}
}

func tell(t *testing.T, figure faults.Figure) {
	t.Helper()
	name := os.Getenv(tableVariable)
	if name == "" {
		return
	}
	f, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteString(figure.Row())
	if err := errors.Join(err, f.Close()); err != nil {
		t.Error(err)
	}
}

func named(t *testing.T, names ...string) []faults.Fault {
	t.Helper()
	found, err := faults.Named(names...)
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// TestAFewFaults is the short form: the faults of each row are injected into one cluster in sequence.
func TestAFewFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	f := formOf(t)
	if f.long {
		t.Skip("TestEveryFault does them all")
	}
	for _, c := range []struct {
		faults []string
		args   []string
		// together also injects the first two at once.
		together bool
	}{
		{faults: []string{"leader-killed", "majority-killed", "leader-paused", "leader-demoted", "transfer-storm", "rolling-restart", "all-moved"}},
		// A new node is promoted after ten healthy seconds under one leader. With LAN timing, no leader lasts that long
		// on a busy machine.
		{faults: []string{"follower-wiped"}, args: []string{"--raft-timing", "wan"}},
		{faults: []string{"leader-isolated", "leader-mute", "leader-deaf", "clients-see-one"}, together: true},
		{faults: []string{"leader-rejected"}},
		{faults: []string{"leader-power-lost", "leader-sync-fails", "all-power-lost"}},
		{faults: []string{"leader-disk-full"}},
		{faults: []string{"leader-clock-hour-ahead"}},
	} {
		t.Run(c.faults[0], func(t *testing.T) {
			f.parallel(t)
			config := faults.Config{Args: c.args}
			all := named(t, c.faults...)
			for _, fault := range all {
				config.Needs |= fault.Needs
			}
			r := rig(t, f, config)
			for _, fault := range all {
				hurt(t, r, fault, 1)
			}
			if c.together {
				hurt(t, r, faults.Together(all[1], all[0]), 1)
			}
			stop(t, r)
		})
	}
}

// TestEveryFault is the long form: each fault has its own cluster.
func TestEveryFault(t *testing.T) {
	f := formOf(t)
	if !f.long {
		t.Skipf("the long form (make faults) has %s=long", formVariable)
	}
	seed := number(t, seedVariable, rand.Uint64())
	all := append(faults.All(), faults.Swarm(seed))
	if budget.Limited() { // so that repeated runs skip different faults
		t.Logf("the order is that of seed %d", seed)
		rand.New(rand.NewPCG(seed, 0)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	}
	for _, fault := range all {
		t.Run(fault.Name, func(t *testing.T) {
			rounds, f := 1, f
			switch fault.Name {
			case "leader-killed", "leader-transferred":
				rounds = f.rounds
			case "leader-paused":
				f.hold = 20 * time.Second // longer than a disk may hang
			case "swarm":
				rounds = 5
			}
			r := rig(t, f, faults.Config{Needs: fault.Needs})
			hurt(t, r, fault, rounds)
			stop(t, r)
		})
	}
}

func TestNamesOfFaults(t *testing.T) {
	seen := map[string]bool{}
	for _, fault := range faults.All() {
		if seen[fault.Name] || !strings.HasPrefix(fault.ID, "N") || fault.Hurt == nil {
			t.Errorf("fault %+v has the name of another one, or lacks something", fault)
		}
		seen[fault.Name] = true
	}
	if found, err := faults.Named("N1", "ring"); err != nil || len(found) < 3 || found[len(found)-1].Name != "ring" {
		t.Errorf("N1 and ring are %v, %v", found, err)
	}
	if _, err := faults.Named("flood"); err == nil || !strings.Contains(err.Error(), "leader-killed") {
		t.Errorf("an unknown name: %v, want that it lists those that there are", err)
	}
}

// TestTheReadmeSaysWhatEachFaultDoes: RESULTS.md has only their names.
func TestTheReadmeSaysWhatEachFaultDoes(t *testing.T) {
	readme, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	lasting, err := faults.Lasting(1)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range append(faults.All(), faults.Swarm(1), lasting) {
		if !strings.Contains(string(readme), fmt.Sprintf("\n| %s | `%s` | ", f.ID, f.Name)) {
			t.Errorf("%s, %s, is not in its table", f.ID, f.Name)
		}
	}
}
