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

// Bounds of forwarding.
const (
	// maxBatchesInFlight is how many batches are with the leader and have no answer.
	maxBatchesInFlight = 4
	// retryWindow bounds how long a command is tried again: the row that makes a retry take effect once lives 15 minutes (D4).
	retryWindow = 5 * time.Minute
	// The pause after a try that did not work, twice as long each time.
	minRetryPause = 5 * time.Millisecond
	maxRetryPause = 100 * time.Millisecond
)

var (
	errNotForwardable = errors.New("forwarded to a node that does not lead")
	// errRetryUnsafe is no lack of a leader: whoever sends the command anew may do it twice.
	errRetryUnsafe = fmt.Errorf("leader was lost and the command cannot be tried again: %w", context.DeadlineExceeded)
)

// A forwarder takes commands to the node that leads, and tries them again where that does not work, with the same bytes: the
// request id in them makes them take effect once. Results come from the entries that this node applies.
type forwarder struct {
	self        string
	queue       *queue
	inflight    *inflightCommands
	knownLeader *leaderTracker
	leaderReady *leaderReady
	connect     func(Leader) (*grpc.ClientConn, error)
	logger      hclog.Logger
	ctx         context.Context
	// onCommit hears of what is committed.
	onCommit func(transport.CommitPoint)
	// onLocalApply hears of the errors of this node's own log, nil for none.
	onLocalApply func(error)

	window  chan struct{}
	readers sync.WaitGroup
	// forwarded counts commands, for people.
	forwarded atomic.Uint64
	// failures in a row.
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

// remoteLeader is another node that leads, if one does.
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

// forwardBatch takes one batch to the leader; false when ctx ends.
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
		f.logger.Debug("forward commands", "to", leader.NodeID, "commands", len(batch), "error", err)
	}
	return true
}

// backoff waits a little after a failure, or for the leader to change.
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

// filterForwardable leaves out what must not be sent: what another node has sent here (one hop), and what cannot be tried again.
func (f *forwarder) filterForwardable(taken []*proposal) []*proposal {
	var batch []*proposal
	for _, p := range taken {
		switch {
		case p.completed.Load():
		case p.onResult != nil:
			p.reject(NoLeader, errNotForwardable)
		case !fsm.Repeatable(p.command):
			p.reject(NoLeader, errNotForwardable)
		default:
			batch = append(batch, p)
		}
	}
	return batch
}

// send puts a batch on the stream to the leader. Where that fails it has put the batch back.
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

// streamTo is the open stream to the leader, or a new one. It is called by one goroutine.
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
	f.replaceStream(stream) // first, so that watch can end the wait for the connection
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

// watchLeader ends the stream to a node that no longer leads: what is on it is tried elsewhere.
func (f *forwarder) watchLeader(ctx context.Context) {
	for {
		leader, leaderChanged := f.knownLeader.get()
		f.failures.Store(0) // they were another leader's, or of the time without one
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

// requeue puts commands back into the queue, to be tried once more, or settles those that cannot be.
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

// retryLocalFailure takes over a batch that did not get through this node's own log, when another try is safe. Those that other nodes have sent
// are left to them.
func (f *forwarder) retryLocalFailure(batch []*proposal, err error) bool {
	var failed *Error
	if f == nil || err == nil || !errors.As(err, &failed) || failed.Kind != NoLeader || f.ctx.Err() != nil {
		return false
	}
	f.onLocalApply(err)
	var own []*proposal
	for _, p := range batch {
		if p.onResult != nil {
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

// retrySkipped sends the commands again whose entries came in a snapshot, without their results.
func (w *writePath) retrySkipped(missed []*proposal) {
	if w.forwarder != nil {
		w.forwarder.requeue(missed)
	}
}

// onLocalSuccess notes that this node's own log took an entry.
func (f *forwarder) onLocalSuccess() {
	if f != nil {
		f.failures.Store(0)
		f.onLocalApply(nil)
	}
}

// idle reports that no command is on its way.
func (f *forwarder) idle() bool { return f.inflight.count.Load() == 0 }

// failInflight lets go of the commands that are on their way.
func (f *forwarder) failInflight() {
	if f == nil {
		return
	}
	for _, p := range f.inflight.all() {
		f.inflight.remove(p)
		p.complete(proposalResult{err: indeterminate(Stopping, errClosed)})
	}
}

// close ends the stream and waits for its reader.
func (f *forwarder) close() {
	f.replaceStream(nil)
	f.readers.Wait()
}
