package composite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// ErrRefused is returned when a node refuses a call that must succeed.
var ErrRefused = errors.New("a call that must succeed was refused")

// errNotOffered is returned by a workload's open if the cluster's release or feature level lacks its calls.
var errNotOffered = errors.New("the cluster does not offer the calls")

// Config describes the load.
type Config struct {
	// To returns the graph service of one node. Each call must be a single attempt, without automatic retries.
	To func(address string) (graphgrpc.MemoryGraphServiceClient, error)
	// Connect returns a connection to one node, for the other services; nil omits the workloads that need them.
	Connect func(address string) (grpc.ClientConnInterface, error)
	// Addresses returns the current addresses of all nodes.
	Addresses func() []string
	// History records the operations.
	History *history.Recorder
	// Seed determines the operations, but not their interleaving.
	Seed uint64
	// Clients is the number of clients per workload; 2 when 0. The set workload has one per node.
	Clients int
	// Pace is the minimum time between the starts of two calls of a client; 0 for none.
	Pace time.Duration
	// Plenty is the number of answers after which clients pause longer between calls; 0 for never.
	Plenty int
	// LargeEvery is the minimum time between two recorded texts of a megabyte. With 0 there is only one, before the
	// load starts.
	LargeEvery time.Duration
	// Search searches the disks of all nodes for texts, and the vault for sessions. It returns the matching files by
	// disk and text. It is nil if the disks cannot be searched.
	Search func(ctx context.Context, texts, sessions []string) (disks map[string]map[string][]string, err error)
	// Workloads names the workloads to run; nil for all. The archive workload needs a vault.
	Workloads []string
}

// A kind is a workload. Each of its clients calls step in a loop.
type kind interface {
	// open creates what all clients need. It may be called once.
	open(ctx context.Context, c *client) error
	step(ctx context.Context, c *client) error
	// last makes the final reads from one node, after all writes have stopped.
	last(ctx context.Context, c *client, address string) error
}

// A background is a workload with goroutines besides its clients, which run from the first Start until Verify.
type background interface {
	begin(ctx context.Context)
	end()
}

// A plan describes how a workload runs.
type plan struct {
	kind
	// connects is true if the workload needs services other than the graph service.
	connects bool
	// pace is the minimum time between two steps, if that exceeds the load's pace. A workload with a pace has one client.
	pace time.Duration
	// perNode gives the workload one client per node, which calls only that node. Some client then always writes at an
	// available node, even while all others wait for a partitioned one.
	perNode bool
}

// plans returns all workloads, by the names of their checkers.
func plans() map[string]plan {
	return map[string]plan{
		"register":    {kind: &registers{}},
		"list-append": {kind: &lists{}},
		"set":         {kind: &set{}, perNode: true},
		"counter":     {kind: &counters{}},
		"events":      {kind: &events{}},
		"session":     {kind: &sessions{}},
		"graph":       {kind: &graphs{}, connects: true},
		"once":        {kind: &requests{}},
		"replica":     {kind: &replicas{}, connects: true, pace: 100 * time.Millisecond},
		"archive":     {kind: &archives{}, connects: true, pace: 50 * time.Millisecond},
		"call":        {kind: &modelCalls{}, connects: true, pace: 250 * time.Millisecond},
		"span":        {kind: &modelCalls{variant: check.SpanPrefix}, connects: true, pace: 400 * time.Millisecond},
		"memory":      {kind: &contended{records: &memories{}}, connects: true, pace: 250 * time.Millisecond},
		"score":       {kind: &contended{records: &scores{}}, connects: true, pace: 250 * time.Millisecond},
	}
}

// Names returns the names of all workloads.
func Names() []string {
	return slices.Sorted(maps.Keys(plans()))
}

// Load runs the workloads against one cluster.
type Load struct {
	workload.Acks

	config      Config
	workers     []*client
	backgrounds []background
	skipped     []string

	mu       sync.Mutex
	failures []error
	// counts holds all counts except writes, which Acks counts.
	counts workload.Counts
	// furthest is the most by which an event's timestamp was in the future on arrival.
	furthest time.Duration
}

const (
	defaultClients = 2
	// maxFailures bounds the number of failures kept.
	maxFailures = 10
	// verifyWithin bounds the resending of indeterminate writes, and each workload's final reads from one node.
	verifyWithin = 5 * time.Minute
)

// Open creates what the workloads need, but does not start them.
func Open(ctx context.Context, config Config) (*Load, error) {
	config.Clients = cmp.Or(config.Clients, defaultClients)
	l := &Load{config: config}
	all := plans()
	for _, name := range Names() {
		canRun := config.Connect != nil || !all[name].connects
		if config.Workloads == nil && canRun {
			l.config.Workloads = append(l.config.Workloads, name)
		}
	}
	// Availability is checked from the first recorded write on. Opening the call workload makes one, so no other set-up
	// may follow it.
	names := l.config.Workloads
	if i := slices.Index(names, "call"); i >= 0 {
		names = slices.Concat(names[:i], names[i+1:], names[i:i+1])
	}
	for _, name := range names {
		p, known := all[name]
		lacksConnection := p.connects && config.Connect == nil
		if !known || lacksConnection {
			return nil, fmt.Errorf("%w: workload %q", errors.ErrUnsupported, name)
		}
		if err := l.add(ctx, name, p); err != nil {
			return nil, fmt.Errorf("open %s: %w", name, err)
		}
	}
	return l, nil
}

// add creates the clients of a workload.
func (l *Load) add(ctx context.Context, name string, p plan) error {
	clients := l.config.Clients
	switch {
	case p.perNode:
		clients = len(l.config.Addresses())
	case p.pace > 0:
		clients = 1
	}
	for i := range clients {
		c := l.client(p.kind, fmt.Sprintf("%s-%x-%d", name, l.config.Seed, i), uint64(len(l.workers)))
		c.pace = max(l.config.Pace, p.pace, time.Microsecond)
		if p.perNode {
			c.home = i + 1
		}
		l.workers = append(l.workers, c)
	}
	if b, ok := p.kind.(background); ok {
		l.backgrounds = append(l.backgrounds, b)
	}
	err := p.open(ctx, l.workers[len(l.workers)-1])
	if errors.Is(err, errNotOffered) {
		l.workers = l.workers[:len(l.workers)-clients]
		l.skipped = append(l.skipped, name)
		return nil
	}
	return err
}

// Skipped returns the workloads that do not run, because the cluster's release or feature level lacks their calls.
func (l *Load) Skipped() []string { return l.skipped }

// connect returns a connection to a node. It fails with UNAVAILABLE, like a call to a node that is down.
func (l *Load) connect(address string) (grpc.ClientConnInterface, error) {
	connection, err := l.config.Connect(address)
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return connection, nil
}

func (l *Load) client(k kind, name string, number uint64) *client {
	return &client{
		load: l, kind: k, name: name, worker: l.config.History.Worker(),
		random: rand.New(rand.NewPCG(l.config.Seed, number)), shunned: map[string]time.Time{},
	}
}

// Start runs all clients until stop is called. stop waits for the calls in flight and returns the failures so far.
func (l *Load) Start(ctx context.Context) (stop func() error) {
	done := make(chan struct{})
	var working sync.WaitGroup
	for _, b := range l.backgrounds {
		b.begin(ctx)
	}
	for _, c := range l.workers {
		working.Go(func() { c.work(ctx, done) })
	}
	return sync.OnceValue(func() error {
		close(done)
		working.Wait()
		return l.Failed()
	})
}

// Verify records the final reads of every node, for the checkers. The load must be stopped and the cluster healed.
func (l *Load) Verify(ctx context.Context) error {
	err := l.decide(ctx)
	if err != nil {
		return err
	}
	l.Close()
	var before kind
	for _, c := range l.workers {
		if c.kind == before {
			continue
		}
		before = c.kind
		for _, address := range l.config.Addresses() {
			reading, cancel := context.WithTimeout(ctx, verifyWithin)
			err := c.kind.last(reading, c, address)
			cancel()
			if err != nil {
				return fmt.Errorf("%s: last read of %s: %w", c.name, address, err)
			}
		}
	}
	return l.Failed()
}

// decide resends all indeterminate writes. The clients do so concurrently, because long outages leave thousands of them.
func (l *Load) decide(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, verifyWithin)
	defer cancel()
	errs := make([]error, len(l.workers))
	var deciding sync.WaitGroup
	for i, c := range l.workers {
		deciding.Go(func() { errs[i] = c.decide(ctx) })
	}
	deciding.Wait()
	return cmp.Or(errs...)
}

// Close stops the watchers, which keep running while the clients are stopped.
func (l *Load) Close() {
	for _, b := range l.backgrounds {
		b.end()
	}
}

// Failed returns the failures so far.
func (l *Load) Failed() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Join(l.failures...)
}

// Furthest returns the most by which an event's timestamp was in the future on arrival.
func (l *Load) Furthest() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.furthest
}

func (l *Load) noteEventTime(ahead time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.furthest = max(l.furthest, ahead)
}

// plenty reports whether the number of answers exceeds Config.Plenty.
func (l *Load) plenty() bool {
	if l.config.Plenty == 0 {
		return false
	}
	counts := l.Counts()
	return counts.Writes+counts.Reads > l.config.Plenty
}

// count adds what a client did to the counts.
func (l *Load) count(one workload.Counts) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts.Reads += one.Reads
	l.counts.Events += one.Events
	l.counts.Retried += one.Retried
	l.counts.Slowest = max(l.counts.Slowest, one.Slowest)
}

func (l *Load) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.failures) < maxFailures {
		l.failures = append(l.failures, err)
	}
}

// Counts returns the totals so far.
func (l *Load) Counts() workload.Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	counts := l.counts
	counts.Writes = l.Acks.Count()
	return counts
}
