package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/oracle"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

var (
	// ErrLost means that an acknowledged write is missing or altered.
	ErrLost = oracle.ErrLost
	// ErrSurplus means that a record or change exists that was never acknowledged, or that took effect twice.
	ErrSurplus = oracle.ErrSurplus
	// ErrStale means that a linearizable read missed a change that completed before it began.
	ErrStale = errors.New("a linearizable read went back")
	// ErrEvents means that the events have a gap or a duplicate, or are not in the same order on every node.
	ErrEvents = oracle.ErrEvents
	// ErrRefused means that a call that must succeed failed or missed its deadline.
	ErrRefused = errors.New("a call failed")
)

// Caller makes calls that must succeed even while nodes fail in turn.
type Caller interface {
	// Call makes a call with retries, and returns its outcome.
	Call(ctx context.Context, call func(context.Context, graphgrpc.MemoryGraphServiceClient) error) (client.Outcome, error)
	// To returns the service of one node, for node-specific calls and for streams.
	To(address string) (graphgrpc.MemoryGraphServiceClient, error)
}

// Config describes the load.
type Config struct {
	// Writing is for the writers, Reading for the readers, and Watching for the watchers and the final reads of each node.
	Writing, Reading, Watching Caller
	// Addresses returns the current addresses of all nodes.
	Addresses func() []string
	// Seed determines the operations, but not their interleaving.
	Seed uint64
	// The numbers of workers.
	Writers, Readers, Watchers int
	// Pace is the minimum time between the starts of two calls of a worker; 0 for none.
	Pace time.Duration
	// Shared means that other clients also write to the graph, so unknown records may be theirs.
	Shared bool
	// Calls adds RecordCall and OTLP to the writes. Writing and Watching must then be of package client.
	Calls bool
}

// Load is a workload with its model of the cluster's expected state.
type Load struct {
	// Acks are the writes that took effect.
	Acks

	config   Config
	writers  []*writer
	watchers []*watcher
	feed     *feed
	board    *board
	models   []*oracle.Writer

	watching sync.WaitGroup
	unwatch  context.CancelFunc

	mu sync.Mutex
	// failures holds the first few failures.
	failures []error
	reads    int
	retried  int
	slowest  time.Duration
}

// Counts holds the totals of a load.
type Counts struct {
	Writes, Reads, Events int
	// Retried counts the calls that needed several attempts. Slowest is the duration of the slowest call, with its retries.
	Retried int
	Slowest time.Duration
}

// maxFailures bounds the number of failures kept.
const maxFailures = 10

// Open creates the sessions and records that the workers need, and starts the watchers, which run until Close.
func Open(ctx context.Context, config Config) (*Load, error) {
	l := &Load{config: config, feed: newFeed(), board: &board{}}
	mix := oracle.Graph
	if config.Calls {
		mix = oracle.GraphAndCalls
	}
	l.models = oracle.NewWriters(config.Seed, config.Writers+1, mix) // the last only creates the template
	for _, w := range l.models[:config.Writers] {
		l.writers = append(l.writers, &writer{Writer: w, load: l, posted: map[string]*record{}})
	}
	if err := l.shareTemplate(ctx, &writer{Writer: l.models[config.Writers], load: l}); err != nil {
		return nil, err
	}
	errs := make([]error, len(l.writers))
	var opening sync.WaitGroup
	for i, w := range l.writers {
		opening.Go(func() { errs[i] = w.open(ctx) })
	}
	opening.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	ctx, l.unwatch = context.WithCancel(ctx)
	for i := range config.Watchers {
		w := newWatcher(l, config.Seed, i)
		l.watchers = append(l.watchers, w)
		l.watching.Go(func() { w.watch(ctx) })
	}
	return l, nil
}

// Close stops the watchers.
func (l *Load) Close() {
	l.unwatch()
	l.watching.Wait()
}

// Start runs the writers and readers until stop is called. stop waits for the calls in flight, however long their
// retries take, and returns the failures so far.
func (l *Load) Start(ctx context.Context) (stop func() error) {
	done := make(chan struct{})
	var working sync.WaitGroup
	for _, w := range l.writers {
		working.Go(func() { l.repeat(done, func() error { return w.write(ctx) }) })
	}
	for i := range l.config.Readers {
		r := newReader(l, l.config.Seed, i)
		working.Go(func() { l.repeat(done, func() error { return r.read(ctx) }) })
	}
	return sync.OnceValue(func() error {
		close(done)
		working.Wait()
		return l.Failed()
	})
}

// repeat calls work at the configured pace until done is closed or work fails.
func (l *Load) repeat(done <-chan struct{}, work func() error) {
	tick := time.NewTicker(max(l.config.Pace, time.Microsecond))
	defer tick.Stop()
	for {
		select {
		case <-done:
			return
		default:
		}
		if err := work(); err != nil {
			l.fail(err)
			return
		}
		select {
		case <-done:
			return
		case <-tick.C:
		}
	}
}

// Failed returns the failures so far.
func (l *Load) Failed() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Join(l.failures...)
}

func (l *Load) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.failures) < maxFailures {
		l.failures = append(l.failures, err)
	}
}

// call makes one call with retries, and updates the counts.
func (l *Load) call(
	ctx context.Context, by Caller, call func(context.Context, graphgrpc.MemoryGraphServiceClient) error,
) (client.Outcome, error) {
	o, err := by.Call(ctx, call)
	l.mu.Lock()
	defer l.mu.Unlock()
	if o.Attempts > 1 {
		l.retried++
	}
	l.slowest = max(l.slowest, o.Ended.Sub(o.Began))
	return o, err
}

func (l *Load) acknowledged(o client.Outcome) {
	l.Add(Acknowledged{Sent: o.Sent, Ended: o.Ended, Address: o.Address})
}

// Gap waits for the first acknowledged write whose last attempt was sent after since, and returns the time from since
// to its reply.
func (l *Load) Gap(ctx context.Context, since time.Time) (time.Duration, error) {
	gap, err := l.Acks.Gap(ctx, since)
	if err != nil {
		err = fmt.Errorf("%w: %w", err, cmp.Or(l.Failed(), errNone))
	}
	return gap, err
}

// Counts returns the totals so far.
func (l *Load) Counts() Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Counts{Writes: l.Acks.Count(), Reads: l.reads, Events: l.feed.length(), Retried: l.retried, Slowest: l.slowest}
}

var errNone = errors.New("nothing wrong was seen")

// Pause waits for d. If the context ends first, it returns the context's error.
func Pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
