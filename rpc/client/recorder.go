package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client/internal/modelcall"
)

// The limits of recording. Bytes are those of the HTTP bodies.
const (
	maxQueuedCalls = 10_000
	maxQueuedBytes = 128 << 20
	maxBatchCalls  = 100
	maxBatchBytes  = 2 << 20
	// maxQueuedAge equals the time for which an erasure refuses its user's earlier calls. An older call could bring the data back.
	maxQueuedAge = 24 * time.Hour
	// An outage looks like a call that always times out. After probeInterval, the recorder tells them apart with another
	// call. If the cluster takes that, the first is retried for lastRetry, because the outage may just have ended.
	probeInterval = 10 * time.Minute
	lastRetry     = time.Minute
	closeTimeout  = 5 * time.Second
	logInterval   = 10 * time.Second
)

// Flush waits until every model call that has ended in a [Client.Transport] is recorded or dropped. It fails only if ctx ends
// first, and the calls then stay in the queue.
func (c *Client) Flush(ctx context.Context) error { return c.recorder.flush(ctx) }

// Dropped returns the number of model calls that [Client.Transport] could not record. The causes go to slog's default logger.
func (c *Client) Dropped() int64 { return c.recorder.dropped.Load() }

// A recorder sends model calls in order, from a goroutine that runs while its queue has any.
type recorder struct {
	calls   graphgrpc.CallServiceClient
	ctx     context.Context
	stop    context.CancelFunc
	workers sync.WaitGroup
	dropped atomic.Int64
	// open has a key for each *capture whose response is being read.
	open sync.Map

	mu sync.Mutex
	// A call stays in the queue until it is recorded or dropped.
	queue  []*queuedCall
	bytes  int
	closed bool
	// logged is when each message was last logged.
	logged map[string]time.Time
}

type queuedCall struct {
	*modelcall.Exchange
	done chan struct{}
	// expires has no monotonic reading, because that clock stops while the machine is suspended.
	expires time.Time
	// translate is Translate, which runs once.
	translate func() (warning string, err error)
	// wasTried keeps a call from serving as a probe: it was sent alone, or has an answer. Only the recorder's goroutine uses it.
	wasTried bool
}

func (c *queuedCall) hasExpired() bool { return !time.Now().Before(c.expires) }

func newRecorder(calls graphgrpc.CallServiceClient) *recorder {
	ctx, stop := context.WithCancel(context.Background())
	return &recorder{calls: calls, ctx: ctx, stop: stop, logged: map[string]time.Time{}}
}

var errQueueFull = fmt.Errorf("the queue is full: its limits are %d calls and %d MiB", maxQueuedCalls, maxQueuedBytes>>20)

var errExpired = errors.New("they have been in the queue for 24 hours")

func (r *recorder) enqueue(e *modelcall.Exchange) {
	if err := r.tryEnqueue(e); err != nil {
		r.drop(1, "they cannot be queued", err)
	}
}

func (r *recorder) tryEnqueue(e *modelcall.Exchange) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.closed:
		return ErrClosed
	case len(e.Response.Data) > modelcall.MaxBodyBytes:
		return modelcall.ErrTooLarge
	case len(r.queue) == maxQueuedCalls, r.bytes+e.Size() > maxQueuedBytes:
		return errQueueFull
	}
	r.queue = append(r.queue, &queuedCall{
		Exchange:  e,
		done:      make(chan struct{}),
		expires:   time.Now().Add(maxQueuedAge).Round(0),
		translate: sync.OnceValues(e.Translate),
	})
	r.bytes += e.Size()
	if len(r.queue) == 1 {
		r.workers.Go(r.run)
	}
	return nil
}

func (r *recorder) run() {
	for batch := r.nextBatch(0); len(batch) > 0; batch = r.nextBatch(len(batch)) {
		if r.ctx.Err() != nil {
			r.drop(len(batch), "they cannot be sent", ErrClosed)
		} else {
			r.send(r.translate(batch))
		}
	}
}

// nextBatch removes the calls of the previous batch from the queue, and returns the next ones.
func (r *recorder) nextBatch(previous int) (batch []*queuedCall) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, call := range r.queue[:previous] {
		r.bytes -= call.Size()
		close(call.done)
	}
	r.queue = slices.Delete(r.queue, 0, previous)
	size := 0
	for _, call := range r.queue[:min(len(r.queue), maxBatchCalls)] {
		size += call.Size()
		if size > maxBatchBytes && len(batch) > 0 {
			break
		}
		batch = append(batch, call)
	}
	return batch
}

func (r *recorder) translate(batch []*queuedCall) (calls []*queuedCall) {
	for _, call := range batch {
		warning, err := call.translate()
		if warning != "" {
			r.warn(warning)
		}
		if err == nil {
			calls = append(calls, call)
		} else if !errors.Is(err, modelcall.ErrNotACall) {
			r.drop(1, "a body cannot be read", err)
		}
	}
	return calls
}

func (r *recorder) send(calls []*queuedCall) {
	if len(calls) == 0 {
		return
	}
	reply, err := r.deliver(calls)
	switch {
	case err == nil:
		for i, result := range reply.Results[:min(len(reply.Results), len(calls))] {
			r.handleResult(calls[i], result) // #nosec G602 -- the range ends at len(calls)
		}
	case len(calls) == 1, r.ctx.Err() != nil:
		r.drop(len(calls), "they cannot be sent", err)
	default: // one call may be the cause
		for one := range slices.Chunk(calls, 1) {
			r.send(one)
		}
	}
}

// deliver retries a batch for probeInterval. It retries a single call until that expires, or the cluster takes another
// call but not this one.
func (r *recorder) deliver(calls []*queuedCall) (*pb.RecordCallsResponse, error) {
	probeAt := time.Now().Add(probeInterval)
	giveUp := probeAt
	if len(calls) == 1 {
		calls[0].wasTried = true
		giveUp = calls[0].expires
	}
	for !calls[0].hasExpired() {
		reply, err := r.request(calls...)
		if err == nil || !isTransient(err) || time.Now().After(giveUp) {
			return reply, err
		}
		if time.Now().After(probeAt) {
			if r.clusterTakesAnother() {
				giveUp = time.Now().Add(lastRetry)
			}
			probeAt = time.Now().Add(probeInterval)
		}
		r.warn("cannot record model calls yet", "error", err)
		select {
		case <-r.ctx.Done():
			return nil, err
		case <-time.After(lastPause):
		}
	}
	return nil, errExpired
}

// request sends calls. The server recognizes a repeated call by its id or its times.
func (r *recorder) request(calls ...*queuedCall) (*pb.RecordCallsResponse, error) {
	req := &pb.RecordCallsRequest{}
	for _, call := range calls {
		req.Calls = append(req.Calls, call.Call)
	}
	return r.calls.RecordCalls(r.ctx, req)
}

// clusterTakesAnother sends the smallest call that was not yet tried. That call stays in the queue. A refusal proves
// nothing, because a node without a leader also refuses invalid calls.
func (r *recorder) clusterTakesAnother() bool {
	r.mu.Lock()
	others := slices.DeleteFunc(slices.Clone(r.queue), func(c *queuedCall) bool { return c.wasTried || c.hasExpired() })
	r.mu.Unlock()
	if len(others) == 0 {
		return false
	}
	other := slices.MinFunc(others, func(a, b *queuedCall) int { return cmp.Compare(a.Size(), b.Size()) })
	if _, err := other.translate(); err != nil { // it is reported in its turn
		other.wasTried = true
		return false
	}
	reply, err := r.request(other)
	other.wasTried = !isTransient(err)
	return len(reply.GetResults()) > 0 && reply.Results[0].Error == nil
}

func isTransient(err error) bool {
	s := status.Convert(err)
	_, hasDelay := retryAfter(s)
	return hasDelay || s.Code() == codes.Unavailable || s.Code() == codes.DeadlineExceeded
}

func (r *recorder) handleResult(queued *queuedCall, result *pb.RecordCallResult) {
	queued.wasTried = true
	call := queued.Call
	for _, part := range result.GetCall().GetRefused() {
		r.warn("a plugin refused a part of a model call", "field", part.Field, "reason", part.Reason)
	}
	for _, warning := range result.GetCall().GetWarnings() {
		r.warn("recorded a model call with the warning "+warning.Reason, "warning", warning.Message)
	}
	switch refusal := result.GetError(); {
	case refusal == nil:
	case strings.HasPrefix(refusal.Field, "output") && call.Output.GetStructValue() != nil:
		r.warn("recording a model call without its output", "error", refusal.Message)
		if body := call.Output.GetStructValue().GetFields(); !strings.HasPrefix(refusal.Field, "output.usage") {
			call.Usage = cmp.Or(body["usage"], body["usageMetadata"]).GetStructValue()
		}
		call.Output = structpb.NewStringValue("")
		r.send([]*queuedCall{queued})
	default:
		r.drop(1, "the server refused them", errors.New(refusal.Message))
	}
}

func (r *recorder) drop(calls int, cause string, err error) {
	total := r.dropped.Add(int64(calls))
	r.warn("dropped model calls because "+cause, "error", err, "total", total)
}

// warn logs a message at most once in logInterval. It uses a goroutine, because a logger may block.
func (r *recorder) warn(message string, attributes ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.logged[message]) < logInterval {
		return
	}
	r.logged[message] = time.Now()
	log := func() { slog.Warn("memory-graph: "+message, attributes...) }
	if r.closed && len(r.queue) == 0 { // close no longer waits for workers
		go log()
	} else {
		r.workers.Go(log)
	}
}

func (r *recorder) flush(ctx context.Context) error {
	for key := range r.open.Range {
		if c := key.(*capture); c.ctx.Err() != nil { // its own callback may not have run yet
			c.finish(nil)
		}
	}
	r.mu.Lock()
	if len(r.queue) == 0 {
		r.mu.Unlock()
		return nil
	}
	last := r.queue[len(r.queue)-1]
	r.mu.Unlock()
	select {
	case <-last.done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("model calls are still queued: %w", ctx.Err())
	}
}

// close records the open responses as far as they were read, and drops what it cannot send within closeTimeout.
func (r *recorder) close() {
	for key := range r.open.Range {
		key.(*capture).finish(nil)
	}
	r.mu.Lock()
	wasClosed := r.closed
	r.closed = true
	r.mu.Unlock()
	timer := time.AfterFunc(closeTimeout, r.stop)
	r.workers.Wait()
	timer.Stop()
	r.stop()
	if total := r.dropped.Load(); total > 0 && !wasClosed {
		slog.Warn("memory-graph: some model calls were not recorded", "total", total)
	}
}
