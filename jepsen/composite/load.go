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

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/workload"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// ErrRefused is returned when a node refused what it must do.
var ErrRefused = errors.New("a call that must succeed was refused")

// errNotOffered is returned by a workload's open if the cluster's release or feature level lacks its calls.
var errNotOffered = errors.New("the cluster does not offer the calls")

// Config says what to do to the cluster.
type Config struct {
	// To is the service at one node. A call is one attempt: nothing may be sent again by itself.
	To func(address string) (graphgrpc.MemoryGraphServiceClient, error)
	// Connect is a connection to one node, for the services beside that; nil leaves out the workloads that need them.
	Connect func(address string) (grpc.ClientConnInterface, error)
	// Addresses are those of all nodes now.
	Addresses func() []string
	// History is told everything.
	History *history.Recorder
	// Seed decides on the load, not on its interleaving.
	Seed uint64
	// Clients is how many each workload has; 2 when 0. The one of the set has one for each node.
	Clients int
	// Pace is the least time between the beginnings of two calls of a client; 0 for none.
	Pace time.Duration
	// Plenty is how many answers are enough: then clients rest for longer between calls. 0 is for never.
	Plenty int
	// LargeEvery is the least time between two recorded texts of a megabyte. With 0 there is only one, before the load starts.
	LargeEvery time.Duration
	// Search looks for texts on the disks of all nodes, and for sessions in the vault. It names the files that have them by the disk and the text; nil where nobody can.
	Search func(ctx context.Context, texts, sessions []string) (disks map[string]map[string][]string, err error)
	// Workloads are the names of those that work; nil for all. The one of archives needs a vault.
	Workloads []string
}

// kind is a workload. Its clients call step again and again, each one thing at a time.
type kind interface {
	// open makes what all clients need. It may be called once.
	open(ctx context.Context, c *client) error
	step(ctx context.Context, c *client) error
	// last reads what one node has, when nobody writes any more.
	last(ctx context.Context, c *client, address string) error
}

// lookout is a workload that has more to do than its clients, from the first Start to Verify.
type lookout interface {
	begin(ctx context.Context)
	end()
}

// plan is how a workload works.
type plan struct {
	kind
	// connects says that it needs more than the service of the graph.
	connects bool
	// pace is the least time between two steps of it where that is more than the load's; such a workload has one client.
	pace time.Duration
	// everywhere says that it has one client for each node, which asks no other: so that somebody always writes where it can be done, also while all
	// others wait for a node that is cut off.
	everywhere bool
}

// plans are all workloads, by the names of the checkers that judge them.
func plans() map[string]plan {
	return map[string]plan{
		"register": {kind: &registers{}}, "list-append": {kind: &lists{}}, "set": {kind: &set{}, everywhere: true}, "counter": {kind: &counters{}}, "events": {kind: &events{}},
		"session": {kind: &sessions{}}, "graph": {kind: &graphs{}, connects: true}, "once": {kind: &requests{}},
		"replica": {kind: &replicas{}, connects: true, pace: 100 * time.Millisecond}, "archive": {kind: &archives{}, connects: true, pace: 50 * time.Millisecond},
		"call":   {kind: &modelCalls{}, connects: true, pace: 250 * time.Millisecond},
		"span":   {kind: &modelCalls{variant: check.SpanPrefix}, connects: true, pace: 400 * time.Millisecond},
		"memory": {kind: &contended{records: &memories{}}, connects: true, pace: 250 * time.Millisecond},
		"score":  {kind: &contended{records: &scores{}}, connects: true, pace: 250 * time.Millisecond},
	}
}

// Names are those of all workloads.
func Names() []string {
	return slices.Sorted(maps.Keys(plans()))
}

// Load is all workloads on one cluster.
type Load struct {
	workload.Acks

	config   Config
	workers  []*client
	lookouts []lookout
	skipped  []string

	mu       sync.Mutex
	failures []error
	// counts are all but those of the writes.
	counts workload.Counts
	// furthest is how far in the future the time of an event was when it was told.
	furthest time.Duration
}

const (
	defaultClients = 2
	// maxFailures bounds what is kept of failures.
	maxFailures = 10
	// verifyWithin bounds the resending of indeterminate writes, and each workload's final reads from one node.
	verifyWithin = 5 * time.Minute
)

// Open makes what the workloads need, and starts nothing.
func Open(ctx context.Context, config Config) (*Load, error) {
	config.Clients = cmp.Or(config.Clients, defaultClients)
	l, all := &Load{config: config}, plans()
	for _, name := range Names() {
		if config.Workloads == nil && (config.Connect != nil || !all[name].connects) {
			l.config.Workloads = append(l.config.Workloads, name)
		}
	}
	// Availability is judged from the first recorded write on. Opening call makes one, so no other set-up may follow it.
	names := l.config.Workloads
	if i := slices.Index(names, "call"); i >= 0 {
		names = slices.Concat(names[:i], names[i+1:], names[i:i+1])
	}
	for _, name := range names {
		p, known := all[name]
		if !known || p.connects && config.Connect == nil {
			return nil, fmt.Errorf("%w: workload %q", errors.ErrUnsupported, name)
		}
		if err := l.add(ctx, name, p); err != nil {
			return nil, fmt.Errorf("open %s: %w", name, err)
		}
	}
	return l, nil
}

// add makes the clients of a workload.
func (l *Load) add(ctx context.Context, name string, p plan) error {
	clients := l.config.Clients
	switch {
	case p.everywhere:
		clients = len(l.config.Addresses())
	case p.pace > 0:
		clients = 1
	}
	for i := range clients {
		c := l.client(p.kind, fmt.Sprintf("%s-%x-%d", name, l.config.Seed, i), uint64(len(l.workers)))
		c.pace = max(l.config.Pace, p.pace, time.Microsecond)
		if p.everywhere {
			c.home = i + 1
		}
		l.workers = append(l.workers, c)
	}
	if look, ok := p.kind.(lookout); ok {
		l.lookouts = append(l.lookouts, look)
	}
	err := p.open(ctx, l.workers[len(l.workers)-1])
	if errors.Is(err, errNotOffered) {
		l.workers, l.skipped = l.workers[:len(l.workers)-clients], append(l.skipped, name)
		return nil
	}
	return err
}

// Skipped returns the workloads that do not run, because the cluster's release or feature level lacks their calls.
func (l *Load) Skipped() []string { return l.skipped }

// connect is a connection to a node; the error is one that a call to a node which is not there has.
func (l *Load) connect(address string) (grpc.ClientConnInterface, error) {
	connection, err := l.config.Connect(address)
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return connection, nil
}

func (l *Load) client(k kind, name string, number uint64) *client {
	return &client{
		load: l, kind: k, name: name, worker: l.config.History.Worker(), random: rand.New(rand.NewPCG(l.config.Seed, number)), shunned: map[string]time.Time{},
	}
}

// Start lets all clients work until stop is called. Stop lets the calls that are under way end, and returns what has been wrong so far.
func (l *Load) Start(ctx context.Context) (stop func() error) {
	done := make(chan struct{})
	var working sync.WaitGroup
	for _, look := range l.lookouts {
		look.begin(ctx)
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

// Close ends the watchers, which go on when the clients rest.
func (l *Load) Close() {
	for _, look := range l.lookouts {
		look.end()
	}
}

// Failed is everything that has been wrong so far.
func (l *Load) Failed() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Join(l.failures...)
}

// Furthest is how far in the future the time of an event was when it was told.
func (l *Load) Furthest() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.furthest
}

func (l *Load) date(ahead time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.furthest = max(l.furthest, ahead)
}

// plenty says whether there were so many answers that clients may rest.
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

// Counts is what was done so far.
func (l *Load) Counts() workload.Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	counts := l.counts
	counts.Writes = l.Acks.Count()
	return counts
}
