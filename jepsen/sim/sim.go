package sim

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
)

// trailingLogs is the minimum that a node allows.
const trailingLogs = 1024

// Config describes a run.
type Config struct {
	// Seed determines the faults and operations.
	Seed uint64
	// Nodes is the cluster size, 3 to 5; 0 lets the seed choose.
	Nodes int
	// Duration is how long faults are injected, in virtual time.
	Duration time.Duration
	// Stretch multiplies the pauses between calls and between faults; 1 when 0. Hours then cost as much work as
	// minutes, so a run covers the cluster's hourly tasks.
	Stretch int
	// Faults lists the possible faults; nil lets the seed choose a subset.
	Faults []Fault
	// SnapshotEntries and SnapshotInterval set how often the log is compacted; 0 lets the seed choose.
	SnapshotEntries  uint64
	SnapshotInterval time.Duration
	// Timing is Raft's timing. Zero means LAN timing, with a delay of commit notifications chosen by the seed.
	Timing cluster.Timing
	// Trace hashes all node logs and injected faults, with their virtual times.
	Trace bool
	// Story receives the injected faults and the nodes' warnings; it may be nil.
	Story io.Writer
}

// A run is one simulated cluster with its faults.
type run struct {
	config     Config
	began      time.Time
	random     *rand.Rand
	network    *network
	logger     hclog.Logger
	secret     secret.Secret
	watch      *watch
	background sync.WaitGroup

	// machines are in use, and spare holds the unused names.
	machines []*machine
	spare    []string

	mu        sync.Mutex
	trace     hash.Hash
	lines     int
	anomalies []string
	faults    map[Fault]int
}

// maxAnomalies bounds the number of anomalies kept.
const maxAnomalies = 20

// Run runs one cluster in its own synctest bubble. Anomalies go into the report; t fails only if the run cannot be
// executed.
func Run(t *testing.T, config Config) Report {
	var report Report
	synctest.Test(t, func(t *testing.T) { report = newRun(config).all(t.Context()) })
	return report
}

func newRun(config Config) *run {
	random := rand.New(rand.NewPCG(config.Seed, 1))
	choose(&config, random)
	r := &run{config: config, began: time.Now(), random: random, faults: map[Fault]int{}, spare: []string{"n7", "n6", "n5", "n4", "n3", "n2", "n1"}}
	r.network = newNetwork(rand.New(rand.NewPCG(config.Seed, 2)))
	r.watch = newWatch(r)
	if config.Trace {
		r.trace = sha256.New()
	}
	level := hclog.Warn
	if config.Trace {
		level = hclog.Debug
	}
	if config.Story == nil && !config.Trace {
		level = hclog.Off
	}
	r.logger = hclog.New(&hclog.LoggerOptions{Name: "sim", Level: level, Output: logWriter{r}, DisableTime: true})
	return r
}

// choose fills in what the seed decides.
func choose(c *Config, random *rand.Rand) {
	nodes := 3 + 2*random.IntN(2)*random.IntN(2)
	entries := uint64(64) << random.IntN(4)
	interval := time.Duration(1+random.IntN(10)) * time.Second
	timing := cluster.LAN()
	timing.Commit = []time.Duration{10, 50, 100}[random.IntN(3)] * time.Millisecond
	faults := allFaults()
	random.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	faults = faults[:len(faults)/2+random.IntN(len(faults)/2+1)]
	c.Stretch = max(1, c.Stretch)
	c.Nodes = cmp.Or(c.Nodes, nodes)
	c.SnapshotEntries = cmp.Or(c.SnapshotEntries, entries)
	c.SnapshotInterval = cmp.Or(c.SnapshotInterval, interval)
	if c.Timing == (cluster.Timing{}) {
		c.Timing = timing
	}
	if c.Faults == nil {
		c.Faults = faults
	}
}

// all executes a run from bootstrap to report.
func (r *run) all(ctx context.Context) Report {
	err := r.bootstrap(ctx)
	var l *load
	if err == nil {
		l, err = r.openLoad(ctx)
	}
	if err == nil {
		sampling, stop := context.WithCancel(ctx)
		r.background.Go(func() { r.watch.sample(sampling) })
		err = r.injectFaults(ctx, l)
		if err == nil {
			err = r.verify(ctx, l)
		}
		stop()
	}
	if err != nil {
		r.anomaly("%v", err)
	}
	report := Report{Seed: r.config.Seed, Nodes: r.config.Nodes}
	if l != nil {
		report.Writes, report.Reads, report.Events = l.counts()
		l.close()
	}
	r.end()
	report.Elections, report.Failures = r.watch.counts()
	report.Snapshots, report.Installed = int(r.watch.snapshots.Load()), int(r.watch.installed.Load())
	report.VirtualTime = time.Since(r.began)
	r.mu.Lock()
	defer r.mu.Unlock()
	report.Anomalies = r.anomalies
	report.Faults = r.faults
	if r.trace != nil {
		report.Trace, report.Lines = hex.EncodeToString(r.trace.Sum(nil)), r.lines
	}
	return report
}

// end kills all nodes and waits for their goroutines.
func (r *run) end() {
	for _, m := range r.machines {
		m.crash(false)
	}
	r.background.Wait()
}

// anomaly records a violated guarantee.
func (r *run) anomaly(format string, args ...any) {
	text := fmt.Sprintf("%v: ", time.Since(r.began)) + fmt.Sprintf(format, args...)
	r.mu.Lock()
	if len(r.anomalies) < maxAnomalies {
		r.anomalies = append(r.anomalies, text)
	}
	r.mu.Unlock()
	r.logf("ANOMALY %s", text)
}

// logf writes a line to Config.Story and to the trace.
func (r *run) logf(format string, args ...any) {
	r.write(fmt.Sprintf(format, args...) + "\n")
}

func (r *run) write(line string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	at := time.Since(r.began)
	if r.trace != nil {
		fmt.Fprintf(r.trace, "%d %s", at, line)
		r.lines++
	}
	if r.config.Story != nil {
		fmt.Fprintf(r.config.Story, "%12v %s", at.Round(time.Microsecond), line)
	}
}

// logWriter receives the nodes' logs.
type logWriter struct{ run *run }

func (w logWriter) Write(line []byte) (int, error) {
	w.run.write(string(line))
	return len(line), nil
}

// pass advances virtual time, which in a synctest bubble is done by sleeping.
func pass(d time.Duration) { time.Sleep(d) }
