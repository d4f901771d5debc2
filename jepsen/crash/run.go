package crash

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/budget"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/oracle"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/rawcall"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
)

// Config configures a run.
type Config struct {
	// Binary is the server, and DataDir its data directory.
	Binary, DataDir string
	// Seed determines the load and the crash times.
	Seed uint64
	// Rounds is the number of crashes, Writers that of concurrent writers.
	Rounds, Writers int
	// Args are appended to the server's arguments.
	Args []string
	// Logf logs progress; it may be nil.
	Logf func(format string, args ...any)
}

// Report counts what a run did.
type Report struct {
	Crashes, EarlyCrashes          int
	Acknowledged, Unknown, Retried int
	Events                         int
	// Compactions is how often the server attempted to compact its log after a snapshot.
	Compactions int
}

const (
	// The bounds of the duration of a round's load.
	shortestRound, longestRound = 150 * time.Millisecond, 1200 * time.Millisecond
	// In one round of three, an early crash comes within this time of the start.
	latestEarlyCrash = 150 * time.Millisecond
	// The number of sequential writes at the start, which make the log long enough to be compacted.
	ageing = cluster.TrailingLogs + 200
	// The timeout of a call to a running server.
	callTimeout = 3 * time.Minute
)

// run is the state of a run.
type run struct {
	config Config
	random *rand.Rand
	life
	report Report
}

// Run crashes a server until the rounds are over. Its error names the seed, the round and what was lost.
func Run(ctx context.Context, config Config) (Report, error) {
	r := &run{
		config: config,
		random: rand.New(rand.NewPCG(config.Seed, 0)),
		life:   life{node: cluster.New(cluster.Options{Binary: config.Binary, DataDir: config.DataDir, Args: config.Args})},
	}
	r.writers = oracle.NewWriters(config.Seed, config.Writers, oracle.GraphAndCalls)
	err := r.all(ctx)
	for _, w := range r.writers {
		r.report.Acknowledged += w.Acknowledged
		r.report.Retried += w.Retried
	}
	r.report.Unknown = r.unknown
	r.report.Events = len(r.watcher.seen)
	if err != nil {
		err = fmt.Errorf("seed %d, crash %d: %w\nserver printed:\n%s", config.Seed, r.report.Crashes, err, r.node.Logs())
	}
	return r.report, errors.Join(err, r.node.Kill())
}

func (r *run) all(ctx context.Context) error {
	if err := r.age(ctx); err != nil {
		return err
	}
	for range r.config.Rounds {
		if err := r.round(ctx); err != nil {
			return err
		}
		if budget.Spent(ctx) {
			break
		}
	}
	if err := r.inspect(ctx); err != nil {
		return err
	}
	if err := r.node.Stop(ctx); err != nil {
		return err
	}
	if err := r.inspect(ctx); err != nil {
		return fmt.Errorf("after a graceful restart: %w", err)
	}
	return r.node.Stop(ctx)
}

// age runs only the first writer until the log is long enough to be compacted.
func (r *run) age(ctx context.Context) error {
	if err := r.node.Start(ctx); err != nil {
		return err
	}
	conn, err := r.node.Dial()
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	for range ageing {
		if err := r.writers[0].Write(ctx, rawcall.NewClient(conn)); err != nil {
			return fmt.Errorf("before the first crash: %w", err)
		}
	}
	return nil
}

// round verifies the data, writes, and kills the server.
func (r *run) round(ctx context.Context) error {
	if r.random.IntN(3) == 0 && r.node.Address() == "" {
		if err := r.crashEarly(); err != nil {
			return err
		}
	}
	if err := r.inspect(ctx); err != nil {
		return err
	}
	var compactions int
	var scrapeErr error
	err := r.killUnderLoad(ctx, func() {
		_ = workload.Pause(ctx, shortestRound+time.Duration(r.random.Int64N(int64(longestRound-shortestRound))))
		compactions, scrapeErr = r.compactions(ctx)
	})
	r.report.Compactions += compactions
	r.report.Crashes++
	r.logf("crash %d", r.report.Crashes)
	return errors.Join(err, scrapeErr)
}

var compactLogs = regexp.MustCompile(`(?m)^memory_graph_raft_log_compact_seconds_count ([0-9]+)$`)

// compactions returns how often the server has attempted to compact its log. It proves that the run covers compaction.
func (r *run) compactions(ctx context.Context) (int, error) {
	_, text, err := receive.Page(ctx, r.node.MetricsAddress(), "/metrics")
	if err != nil {
		return 0, fmt.Errorf("metrics: %w", err)
	}
	found := compactLogs.FindStringSubmatch(text)
	if found == nil {
		return 0, nil
	}
	return strconv.Atoi(found[1])
}

// crashEarly kills the server while it starts.
func (r *run) crashEarly() error {
	if err := r.node.Launch(); err != nil {
		return err
	}
	_ = workload.Pause(context.Background(), time.Duration(r.random.Int64N(int64(latestEarlyCrash))))
	r.report.EarlyCrashes++
	return r.node.Kill()
}

// inspect starts the server if necessary, resolves indeterminate writes, and compares all data with the models.
func (r *run) inspect(ctx context.Context) error {
	if r.node.Address() == "" {
		if err := r.node.Start(ctx); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
	defer cancel()
	conn, v, err := r.dial()
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	return r.verifyWrites(ctx, v)
}

func (r *run) logf(format string, args ...any) {
	if r.config.Logf != nil {
		r.config.Logf(format, args...)
	}
}
