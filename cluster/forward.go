package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/internal/transport"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
)

// Limits of forwarding.
const (
	// maxBatchesInFlight bounds the batches that were sent to the leader and are not acknowledged yet.
	maxBatchesInFlight = 4
	// retryWindow bounds how long a command is retried. It must stay below the 15 minutes for which the state machine
	// keeps idempotency records (docs/internals/decisions.md, D4).
	retryWindow = 5 * time.Minute
	// The backoff after a failed attempt doubles from minRetryPause to maxRetryPause.
	minRetryPause = 5 * time.Millisecond
	maxRetryPause = 100 * time.Millisecond
)

var (
	errNotForwardable = errors.New("forwarded to a node that is not the leader")
	// errRetryUnsafe is deliberately not of the kind NoLeader, which invites a retry: resending could apply the command
	// twice.
	errRetryUnsafe = fmt.Errorf("leader was lost and the command cannot be retried safely: %w", context.DeadlineExceeded)
)

// A forwarder sends commands to the leader and retries them after failures. A retry has the same bytes, so its request
// id makes it take effect once. Results do not come back over the stream: this node finds them in the entries that it
// applies (inflight.go).
type forwarder struct {
	self        string
	queue       *queue
	inflight    *inflightCommands
	knownLeader *leaderTracker
	leaderReady *leaderReady
	connect     func(Leader) (*grpc.ClientConn, error)
	logger      hclog.Logger
	ctx         context.Context
	// onCommit receives the commit points that the leader's replies reveal.
	onCommit func(transport.CommitPoint)
	// onLocalApply receives the error of each proposal to the local log, or nil for a success.
	onLocalApply func(error)

	window  chan struct{}
	readers sync.WaitGroup
	// forwarded counts forwarded commands, for Status.
	forwarded atomic.Uint64
	// failures counts consecutive failures, for the backoff.
	failures atomic.Int64

	// mu guards stream.
	mu     sync.Mutex
	stream *forwardStream
}

// enableForwarding creates the forwarder, on a node with peers.
func (w *writePath) enableForwarding() {
	w.forwarder = &forwarder{
		self: w.nodeID(), queue: w.queue, inflight: w.inflight, knownLeader: w.knownLeader, leaderReady: w.leaderReady,
		connect: w.connectToLeader, logger: w.logger, ctx: w.life.ctx,
		onCommit: w.peers.transport.NotifyCommit, onLocalApply: w.detectStuckTransfer,
		window: make(chan struct{}, maxBatchesInFlight),
	}
}

// remoteLeader returns the leader if it is another node, else the zero Leader, and a channel that is closed when the
// leader changes. The receiver may be nil.
func (f *forwarder) remoteLeader() (Leader, <-chan struct{}) {
	if f == nil {
		return Leader{}, nil
	}
	leader, leaderChanged := f.knownLeader.get()
	if leader.NodeID == f.self || leader.NodeID == "" {
		return Leader{}, leaderChanged
	}
	return leader, leaderChanged
}

// forwardBatch takes one batch from the queue and sends it to the leader. It returns false when ctx ends.
func (f *forwarder) forwardBatch(ctx context.Context) bool {
	if !f.backoff(ctx) {
		return false
	}
	leader, leaderChanged := f.remoteLeader()
	if leader == (Leader{}) {
		return true
	}
	select {
	case f.window <- struct{}{}:
	case <-leaderChanged:
		return true
	case <-ctx.Done():
		return false
	}
	batch := f.filterForwardable(f.queue.takeBatch())
	if len(batch) == 0 {
		<-f.window
		return true
	}
	if err := f.send(leader, batch); err != nil {
		f.logger.Debug("forwarding commands failed", "to", leader.NodeID, "commands", len(batch), "error", err)
	}
	return true
}

// backoff waits after a failure, or until the leader changes. It returns false when ctx ends.
func (f *forwarder) backoff(ctx context.Context) bool {
	failures := f.failures.Load()
	if failures == 0 {
		return true
	}
	pause := min(maxRetryPause, minRetryPause<<min(failures-1, 10))
	pause = pause/2 + rand.N(pause/2)
	_, leaderChanged := f.knownLeader.get()
	_, changed := f.leaderReady.state()
	select {
	case <-time.After(pause):
	case <-leaderChanged:
	case <-changed:
	case <-ctx.Done():
		return false
	}
	return true
}

// filterForwardable rejects the commands that must not be forwarded: those that another node forwarded here (there is
// only one hop), those that are bound to a term, and those without a request id, which cannot be retried.
func (f *forwarder) filterForwardable(taken []*proposal) []*proposal {
	var batch []*proposal
	for _, p := range taken {
		switch {
		case p.completed.Load():
		case p.onResult != nil, p.term != 0:
			p.reject(NoLeader, errNotForwardable)
		case !fsm.Repeatable(p.command):
			p.reject(NoLeader, errNotForwardable)
		default:
			batch = append(batch, p)
		}
	}
	return batch
}

// send sends a batch on the stream to the leader. If that fails, the batch is requeued.
func (f *forwarder) send(leader Leader, batch []*proposal) error {
	now := time.Now()
	request := &peerpb.ProposeRequest{Commands: make([][]byte, len(batch)), Patience: make([]int64, len(batch))}
	wasMaybeProposed := make([]bool, len(batch))
	for i, p := range batch {
		p.inflight.begin(now)
		request.Commands[i] = p.command
		if !p.deadline.IsZero() {
			request.Patience[i] = max(1, int64(p.deadline.Sub(now)))
		}
		wasMaybeProposed[i] = p.maybeProposed.Swap(true)
		f.inflight.add(p)
	}
	stream, err := f.streamTo(leader)
	if err != nil {
		for i, p := range batch {
			p.maybeProposed.Store(wasMaybeProposed[i])
		}
		<-f.window
		f.requeue(batch)
		return err
	}
	f.forwarded.Add(uint64(len(batch)))
	return stream.send(request, &forwardedBatch{proposals: batch, wasMaybeProposed: wasMaybeProposed})
}

// streamTo returns the open stream to the leader, or opens one. Only the proposer's goroutine calls it.
func (f *forwarder) streamTo(leader Leader) (*forwardStream, error) {
	f.mu.Lock()
	stream := f.stream
	f.mu.Unlock()
	if stream != nil && stream.leader == leader && stream.isOpen() {
		return stream, nil
	}
	conn, err := f.connect(leader)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(f.ctx)
	stream = &forwardStream{forwarder: f, leader: leader, cancel: cancel, batches: map[uint64]*forwardedBatch{}}
	f.replaceStream(stream) // first, so that watchLeader can cancel the wait for a connection
	if stream.client, err = graphgrpc.NewPeerServiceClient(conn).Propose(ctx); err != nil {
		f.replaceStream(nil)
		return nil, fmt.Errorf("stream to %s: %w", leader.NodeID, err)
	}
	f.readers.Go(stream.receiveAcks)
	return stream, nil
}

func (f *forwarder) replaceStream(stream *forwardStream) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stream != nil {
		f.stream.cancel()
	}
	f.stream = stream
}

// watchLeader closes the stream to a node that is no longer the leader, which requeues the batches on it.
func (f *forwarder) watchLeader(ctx context.Context) {
	for {
		leader, leaderChanged := f.knownLeader.get()
		f.failures.Store(0) // earlier failures say nothing about the new leader
		f.closeStreamUnless(leader)
		select {
		case <-leaderChanged:
		case <-ctx.Done():
			return
		}
	}
}

func (f *forwarder) closeStreamUnless(leader Leader) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stream != nil && f.stream.leader != leader {
		f.stream.cancel()
	}
}

// requeue returns commands to the front of the queue for another attempt. A command that may already be in the log and
// cannot be retried safely fails instead.
func (f *forwarder) requeue(batch []*proposal) {
	f.failures.Add(1)
	now := time.Now()
	var retry []*proposal
	for _, p := range batch {
		switch {
		case p.completed.Load():
			f.inflight.remove(p)
		case p.maybeProposed.Load() && (p.inflight.tooOld(now) || !fsm.Repeatable(p.command)):
			f.inflight.remove(p)
			p.complete(proposalResult{err: indeterminate(Interrupted, errRetryUnsafe)})
		default:
			retry = append(retry, p)
		}
	}
	f.queue.pushFront(retry)
}

// retryLocalFailure handles a batch that the local log refused or lost because leadership changed, and reports whether
// it did. It requeues this node's own commands, except term-bound ones, which fail. Forwarded commands fail too, and
// their sender retries them.
func (f *forwarder) retryLocalFailure(batch []*proposal, err error) bool {
	if f == nil || err == nil {
		return false
	}
	var failed *Error
	lostLeader := errors.As(err, &failed) && failed.Kind == NoLeader
	if !lostLeader || f.ctx.Err() != nil {
		return false
	}
	f.onLocalApply(err)
	var own []*proposal
	for _, p := range batch {
		if p.onResult != nil || p.term != 0 {
			p.complete(proposalResult{err: err})
			continue
		}
		if !failed.NotProposed {
			if fsm.Repeatable(p.command) {
				f.inflight.add(p)
			}
			p.maybeProposed.Store(true)
		}
		own = append(own, p)
	}
	f.requeue(own)
	return true
}

// retrySkipped requeues commands whose entries arrived inside a snapshot, and so without results.
func (w *writePath) retrySkipped(missed []*proposal) {
	if w.forwarder != nil {
		w.forwarder.requeue(missed)
	}
}

// onLocalSuccess resets the failure state after the local log has committed an entry.
func (f *forwarder) onLocalSuccess() {
	if f != nil {
		f.failures.Store(0)
		f.onLocalApply(nil)
	}
}

// idle reports whether no command is in flight.
func (f *forwarder) idle() bool { return f.inflight.count.Load() == 0 }

// failInflight fails the commands that are still in flight at shutdown.
func (f *forwarder) failInflight() {
	if f == nil {
		return
	}
	for _, p := range f.inflight.all() {
		f.inflight.remove(p)
		p.complete(proposalResult{err: indeterminate(Stopping, errClosed)})
	}
}

// close closes the stream and waits for its reader.
func (f *forwarder) close() {
	f.replaceStream(nil)
	f.readers.Wait()
}
