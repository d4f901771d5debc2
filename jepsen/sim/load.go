package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/composite"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
)

// clients is the host of all clients.
const clients = "clients"

// Timeouts and pacing of the clients.
const (
	readAttempt, writeAttempt = 2 * time.Second, time.Second
	callDeadline              = 4 * time.Minute
	shun                      = 3 * time.Second
	pingAfter, pingTimeout    = 10 * time.Second, 3 * time.Second
	// The range of the interval between a worker's calls.
	leastPace, mostPace = 80 * time.Millisecond, 600 * time.Millisecond
	// recordedWorkloads is the number of recorded workloads in one run.
	recordedWorkloads = 2
)

// load holds the clients: those of jepsen/internal/workload, which verify their own results, and those of jepsen/internal/composite,
// whose history goes to the checkers.
type load struct {
	run              *run
	process          process
	reading, writing *client.Client
	exact            *workload.Load
	recorded         *composite.Load
	recorder         *history.Recorder
	history          bytes.Buffer
	stops            []func() error
}

func (r *run) openLoad(ctx context.Context) (*load, error) {
	l := &load{run: r, process: r.network.boot(clients)}
	calls := client.Config{Addresses: r.addresses, Dial: l.dial, Attempt: readAttempt, Deadline: callDeadline}
	l.reading = client.New(calls)
	calls.Attempt, calls.Shun = writeAttempt, shun
	l.writing = client.New(calls)
	var err error
	l.exact, err = workload.Open(ctx, workload.Config{
		Writing: l.writing, Reading: l.reading, Watching: l.reading, Addresses: r.addresses, Seed: r.config.Seed,
		Writers: 1, Readers: 1, Watchers: 1, Pace: r.between(leastPace, mostPace) * time.Duration(r.config.Stretch), Shared: true,
	})
	if err != nil {
		return nil, fmt.Errorf("open the load: %w", errors.Join(err, l.closeClients()))
	}
	if err := l.record(ctx); err != nil {
		l.exact.Close()
		return nil, fmt.Errorf("open the recorded load: %w", errors.Join(err, l.closeClients()))
	}
	l.stops = []func() error{l.exact.Start(ctx), l.recorded.Start(ctx)}
	return l, nil
}

// record opens some of the recorded workloads, chosen by the seed.
func (l *load) record(ctx context.Context) (err error) {
	r := l.run
	random := rand.New(rand.NewPCG(r.config.Seed, 3)) // a separate source, so that a seed's faults do not change
	l.recorder = history.NewRecorder(&l.history, func() time.Duration { return time.Since(r.began) })
	// Omitted: replica (watch checks the same directly), archive (there is no vault) and call (its large text costs too
	// much real time).
	// Adding a workload here changes what every seed runs.
	names := []string{"counter", "events", "graph", "list-append", "once", "register", "session", "set"}
	random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	l.recorded, err = composite.Open(ctx, composite.Config{
		To: l.reading.To, Connect: l.reading.Connect, Addresses: r.addresses, History: l.recorder, Seed: r.config.Seed, Clients: 2,
		Pace: (2*leastPace + time.Duration(random.Int64N(int64(mostPace)))) * time.Duration(r.config.Stretch), Workloads: names[:recordedWorkloads],
	})
	return err
}

// stop stops all workers.
func (l *load) stop() error {
	errs := make([]error, len(l.stops))
	var ending sync.WaitGroup
	for i, stop := range l.stops {
		ending.Go(func() { errs[i] = stop() })
	}
	ending.Wait()
	return errors.Join(errs...)
}

// verify makes the final reads and runs the checkers.
func (l *load) verify(ctx context.Context) error {
	if err := errors.Join(l.recorded.Verify(ctx), l.recorder.Close()); err != nil {
		return err
	}
	ops, err := history.Read(&l.history, "the run")
	if err != nil {
		return err
	}
	for _, v := range check.All(ops, check.DefaultLimits()) {
		l.run.logf("%v", v)
		if !v.Passed() {
			l.run.anomaly("%v: %+v", v, v.Anomalies)
		}
	}
	return l.exact.Verify(ctx)
}

// dial opens a connection without automatic retries.
func (l *load) dial(address string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///"+address, append([]grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) { return l.process.dial(ctx, to) }),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDisableRetry(), grpc.WithDisableServiceConfig(),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingAfter, Timeout: pingTimeout}),
	}, options...)...)
}

func (l *load) counts() (writes, reads, events int) {
	c, d := l.exact.Counts(), l.recorded.Counts()
	return c.Writes + d.Writes, c.Reads + d.Reads, c.Events
}

func (l *load) closeClients() error { return errors.Join(l.reading.Close(), l.writing.Close()) }

// close stops the load and closes its clients. The load may already be stopped.
func (l *load) close() {
	_ = l.stop() // its error was already checked, or the run has already failed
	l.exact.Close()
	l.recorded.Close()
	if err := l.closeClients(); err != nil {
		l.run.logf("clients: %v", err)
	}
}
