package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/oracle"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

var (
	// ErrLost: something acknowledged is not there, or not as it was acknowledged.
	ErrLost = oracle.ErrLost
	// ErrSurplus: something is there, or happened, that nobody was told of, or that happened twice.
	ErrSurplus = oracle.ErrSurplus
	// ErrStale: a linearizable read did not see what was true before it began.
	ErrStale = errors.New("a linearizable read went back")
	// ErrEvents: the events are not one order, the same everywhere, without gap or duplicate.
	ErrEvents = oracle.ErrEvents
	// ErrRefused: a call that must succeed did not, or not within its deadline.
	ErrRefused = errors.New("a call failed")
)

// Caller makes calls that must succeed while one node after the other does not serve.
type Caller interface {
	// Call makes one that may be sent again, and says how it went.
	Call(ctx context.Context, call func(context.Context, graphgrpc.MemoryGraphServiceClient) error) (client.Outcome, error)
	// To is the service at one node, for what is about that node and for streams.
	To(address string) (graphgrpc.MemoryGraphServiceClient, error)
}

// Config says what to do to the cluster.
type Config struct {
	// Writing makes the calls of writers, Reading those of readers, Watching the streams of watchers and what is read of each node.
	Writing, Reading, Watching Caller
	// Addresses are those of all nodes now.
	Addresses func() []string
	// Seed decides on the load, not on its interleaving.
	Seed uint64
	// How many of each there are.
	Writers, Readers, Watchers int
	// Pace is the least time between the beginnings of two calls of a worker; 0 for none.
	Pace time.Duration
	// Shared says that others write to the graph, too, so that what is there and was not made here may be theirs.
	Shared bool
	// Calls adds RecordCall and OTLP to the writes. Writing and Watching must then be of package client.
	Calls bool
}

// Load is a workload with everything that it knows about the cluster.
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
	// failures are what was wrong, the first few of them.
	failures []error
	reads    int
	retried  int
	slowest  time.Duration
}

// Counts is what a load did.
type Counts struct {
	Writes, Reads, Events int
	// Retried calls needed more than one attempt, Slowest is how long the slowest call took with all of them.
	Retried int
	Slowest time.Duration
}

// maxFailures bounds what is kept of failures.
const maxFailures = 10

// Open makes the sessions and records that the workers need, and starts the watchers, which go on until Close.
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

// Close ends the watchers.
func (l *Load) Close() {
	l.unwatch()
	l.watching.Wait()
}

// Start lets writers and readers work until stop is called. Stop lets the calls that are under way end, however long their retries
// take, and returns what has been wrong so far.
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

// repeat works at the pace until done, or until something is wrong.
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

// Failed is everything that has been wrong so far.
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

// call makes one call with retries and notes how it went.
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

// Gap is how long after a moment the first write was acknowledged whose deciding attempt was sent after it. It waits for one.
func (l *Load) Gap(ctx context.Context, since time.Time) (time.Duration, error) {
	gap, err := l.Acks.Gap(ctx, since)
	if err != nil {
		err = fmt.Errorf("%w: %w", err, cmp.Or(l.Failed(), errNone))
	}
	return gap, err
}

// Counts is what was done so far.
func (l *Load) Counts() Counts {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Counts{Writes: l.Acks.Count(), Reads: l.reads, Events: l.feed.length(), Retried: l.retried, Slowest: l.slowest}
}

var errNone = errors.New("nothing wrong was seen")

// Pause waits for a while, or until the context ends, and returns its error then.
func Pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
