package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// enqueueTimeout is how long Raft may take to accept an entry before the proposal fails definitely. Raft's main loop
// blocks that long only on a hung disk, which the watchdog handles.
const enqueueTimeout = 10 * time.Second

// writePath is the part of a Node that takes a command to the log and returns its result. Commands wait in queue. One
// goroutine, the proposer, drains it: into the local Raft log on the leader, and through forwarder on a follower.
type writePath struct {
	*raftNode
	life   *lifecycle
	health *health
	fatal  func(error)

	queue *queue
	// inflight holds the commands whose results are picked up when this node applies their entries.
	inflight *inflightCommands
	// forwarder is nil on a node without peers.
	forwarder *forwarder
	// appended is signalled when the local log has stored entries.
	appended chan struct{}

	// stopProposing stops the proposer without draining the queue. proposing waits for it.
	stopProposing context.CancelFunc
	proposing     sync.WaitGroup

	// transferSince is when Raft began to refuse entries because of a leadership transfer, and transferRefusedAt when it
	// last did. Both are nanoseconds since the node started; transferSince is 0 outside of a transfer.
	transferSince, transferRefusedAt atomic.Int64
}

// Propose appends a command to the log and waits until this node has applied it. The command is encoded by
// [fsm.EncodeCommand] and has at most [MaxCommandBytes]. A command that the state machine refuses yields a result with
// Err set, not an error. Without a leader, Propose waits until ctx ends. Every error is an [*Error], except a
// *graph.Error for a command that is too large.
func (n *Node) Propose(ctx context.Context, command []byte) (fsm.Result, error) {
	return n.ProposeInTerm(ctx, 0, command)
}

// ProposeInTerm is [Node.Propose], but fails with NoLeader unless this node leads in the term. 0 allows any leader.
func (n *Node) ProposeInTerm(ctx context.Context, term uint64, command []byte) (fsm.Result, error) {
	if len(command) > MaxCommandBytes {
		return fsm.Result{}, &graph.Error{
			Kind: graph.Exhausted, Message: fmt.Sprintf("command has %d bytes, at most %d", len(command), MaxCommandBytes),
		}
	}
	if ctx.Err() != nil {
		return fsm.Result{}, interrupted(ctx, true)
	}
	if err := n.Fenced(); err != nil {
		return fsm.Result{}, err
	}
	if err := n.health.writeRefusal(); err != nil {
		return fsm.Result{}, err
	}
	if err := n.health.joinCheck.wait(ctx, n.life.done); err != nil {
		return fsm.Result{}, err
	}
	p := newProposal(command)
	p.term = term
	return n.writes.await(ctx, p)
}

// submit queues a command and waits for its result.
func (w *writePath) submit(ctx context.Context, command []byte) (fsm.Result, error) {
	return w.await(ctx, newProposal(command))
}

func (w *writePath) await(ctx context.Context, p *proposal) (fsm.Result, error) {
	if err := w.life.failed(); err != nil {
		return fsm.Result{}, definite(Failed, err)
	}
	p.deadline, _ = ctx.Deadline()
	if err := w.queue.push(p); err == errQueueFull {
		w.config.Events.refused()
		return fsm.Result{}, definite(Overloaded, err)
	} else if err != nil {
		return fsm.Result{}, definite(Stopping, err)
	}
	serving := w.health.servingContext() // already done if the node stopped serving since Propose checked
	select {
	case o := <-p.done:
		return w.resultOf(o)
	case <-ctx.Done():
		cause := ctx.Err()
		if w.peers != nil && w.knownLeader.none() {
			cause = w.health.leaderWaitError(cause)
		}
		return w.abandon(p, Interrupted, cause)
	case <-serving.Done():
		var cause *Error
		errors.As(context.Cause(serving), &cause)
		return w.abandon(p, cause.Kind, cause.Err)
	case <-w.life.done:
		return w.abandon(p, Stopping, errClosed)
	}
}

// resultOf converts a proposal's result for the caller. A quarantined node withholds it, because its state is wrong.
func (w *writePath) resultOf(o proposalResult) (fsm.Result, error) {
	var cause *Error
	if errors.As(w.health.quarantined(), &cause) && o.err == nil {
		return fsm.Result{}, indeterminate(Quarantined, cause.Err)
	}
	return o.result, o.err
}

// abandon stops waiting for a proposal. The failure is definite only if the proposal was still queued and no earlier
// attempt may have reached the log.
func (w *writePath) abandon(p *proposal, kind Kind, cause error) (fsm.Result, error) {
	wasQueued := w.queue.remove(p)
	if p.completed.Swap(true) {
		return w.resultOf(<-p.done)
	}
	w.inflight.remove(p)
	return fsm.Result{}, &Error{Kind: kind, NotProposed: wasQueued &&
		(!p.maybeProposed.Load() || seeded.IndeterminateAsNotProposed), Err: cause}
}

// startProposer starts the goroutine that drains the queue. Commands are stamped from clock.
func (w *writePath) startProposer(ctx context.Context, clock func() time.Time) {
	p := &proposer{
		queue: w.queue, leaderReady: w.leaderReady, forwarder: w.forwarder,
		log: spaceCheckedLog{w.raft, w.health.space}, clock: clock, events: w.config.Events,
		slots: make(chan struct{}, MaxEntriesInFlight), appended: w.appended,
		appliedTimestamp: func() int64 { return w.machine.Store().System().Instant },
	}
	w.proposing.Go(func() { p.run(ctx) })
}

// drain closes the queue and waits for the proposer. Queued commands get drainTimeout to finish, or no time at all if
// there is no leader.
func (w *writePath) drain() {
	w.queue.close()
	if leader, _ := w.forwarder.remoteLeader(); !w.leaderReady.isReady() && leader == (Leader{}) {
		w.stopProposing()
	}
	drained := time.AfterFunc(drainTimeout, w.stopProposing)
	w.proposing.Wait()
	drained.Stop()
}

// applyLog is the part of Raft that a proposer uses.
type applyLog interface {
	Apply(data []byte, timeout time.Duration) raft.ApplyFuture
}

// A proposer turns queued commands into log entries. A node has only one, so timestamps are in log order.
//
// It implements group commit without a timer. While MaxEntriesInFlight entries are outstanding, commands accumulate in
// the queue; as soon as one entry is applied, they all go into the next. On an idle node each command gets its own
// entry, with no delay.
type proposer struct {
	queue       *queue
	leaderReady *leaderReady
	log         applyLog
	clock       func() time.Time
	events      Events
	// forwarder sends commands to a remote leader. It is nil on a node without peers.
	forwarder *forwarder

	slots   chan struct{}
	pending sync.WaitGroup
	// appended is signalled when the log has stored entries. It may be nil.
	appended <-chan struct{}
	// Only run's goroutine uses these. lastStamp is the latest timestamp, issued in term. lastEntryDone is closed when
	// the latest entry has a result, and is nil once awaitPreviousAppend has seen that entry stored.
	term          uint64
	lastStamp     int64
	lastEntryDone <-chan struct{}
	// appliedTimestamp returns the state machine's latest commit timestamp.
	appliedTimestamp func() int64
}

// run proposes until the queue is closed and empty, or ctx ends, and then rejects what is still queued. It returns once
// every entry in flight has a result.
func (p *proposer) run(ctx context.Context) {
	for p.proposeNext(ctx) {
	}
	for {
		left := p.queue.takeBatch()
		if len(left) == 0 {
			break
		}
		for _, q := range left {
			q.reject(Stopping, errClosed)
		}
	}
	p.pending.Wait()
	p.forwarder.failInflight()
}

// proposeNext proposes or forwards one batch. It returns false when the proposer should stop.
func (p *proposer) proposeNext(ctx context.Context) bool {
	busy := p.busy() // read before the queue's state: an in-flight command may be requeued
	waiting, closed := p.queue.state()
	if waiting == 0 {
		return p.waitForWork(ctx, closed, busy)
	}
	select {
	case p.slots <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	if !p.awaitPreviousAppend(ctx) {
		return false
	}
	term, err := p.awaitLeader(ctx)
	if err != nil {
		return false
	}
	if term == 0 {
		<-p.slots
		return p.forwarder.forwardBatch(ctx)
	}
	batch := rejectOtherTerms(dropExpired(p.queue.takeBatch()), term)
	if len(batch) == 0 {
		<-p.slots // every command was abandoned or has expired
		return true
	}
	p.proposeBatch(term, batch)
	return true
}

// waitForWork waits until the queue may have commands. Once the queue is closed, it waits only while in-flight commands
// could still be requeued. It returns false when the proposer should stop.
func (p *proposer) waitForWork(ctx context.Context, closed, busy bool) bool {
	var poll <-chan time.Time
	if closed {
		if !busy {
			return false
		}
		poll = time.After(drainPoll)
	}
	select {
	case <-p.queue.wake:
		return true
	case <-poll:
		return true
	case <-ctx.Done():
		return false
	}
}

// drainPoll is how often a node that is shutting down checks whether its in-flight commands are done.
const drainPoll = 5 * time.Millisecond

// busy reports whether there are commands in flight that may need a retry.
func (p *proposer) busy() bool {
	return p.forwarder != nil && (!p.forwarder.idle() || len(p.slots) > 0)
}

// awaitLeader waits until there is a leader to take commands. It returns the term if this node is the ready leader, and
// 0 if another node is the leader.
func (p *proposer) awaitLeader(ctx context.Context) (term uint64, err error) {
	for {
		term, changed := p.leaderReady.state()
		if term != 0 {
			return term, nil
		}
		leader, leaderChanged := p.forwarder.remoteLeader()
		if leader != (Leader{}) {
			return 0, nil
		}
		select {
		case <-changed:
		case <-leaderChanged:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// awaitPreviousAppend waits until the log has stored the previous entry. Raft would not start on another one before
// that, so waiting lets more commands join the batch; without it, every second entry under load has a single command.
// It returns false when ctx ends.
func (p *proposer) awaitPreviousAppend(ctx context.Context) bool {
	if p.appended == nil || p.lastEntryDone == nil {
		return true
	}
	select {
	case <-p.appended:
	case <-p.lastEntryDone:
	case <-ctx.Done():
		return false
	}
	p.lastEntryDone = nil
	return true
}

// onLogAppended is called by the log store after each append.
func (w *writePath) onLogAppended() {
	select {
	case w.appended <- struct{}{}:
	default:
	}
}

func (p *proposer) proposeBatch(term uint64, batch []*proposal) {
	data, err := fsm.EncodeEntry(p.stamp(term, batch))
	if err != nil {
		p.completeBatch(batch, nil, 0, definite(Failed, err))
		return
	}
	select {
	case <-p.appended: // discard a signal from an earlier entry
	default:
	}
	start := time.Now()
	for _, q := range batch {
		q.inflight.begin(start)
	}
	future := p.log.Apply(data, enqueueTimeout)
	done := make(chan struct{})
	p.lastEntryDone = done
	p.pending.Go(func() {
		var results []fsm.Result
		err := future.Error()
		close(done)
		if err != nil {
			err = applyError(err)
		} else {
			results, err = resultsOf(future.Response())
		}
		p.events.entry(len(batch), len(data), time.Since(start), err)
		if p.forwarder.retryLocalFailure(batch, err) {
			p.forwarder.backoff(p.forwarder.ctx)
			<-p.slots
			return
		}
		if err == nil {
			p.forwarder.onLocalSuccess()
		}
		p.completeBatch(batch, results, future.Index(), err)
	})
}

// stamp gives each command a strictly increasing commit timestamp (docs/internals/decisions.md, D7).
func (p *proposer) stamp(term uint64, batch []*proposal) []*logpb.Stamped {
	if term != p.term {
		p.term, p.lastStamp = term, p.appliedTimestamp()
	}
	out := make([]*logpb.Stamped, len(batch))
	for i, q := range batch {
		p.lastStamp = max(p.clock().UnixNano(), p.lastStamp+1)
		out[i] = &logpb.Stamped{Stamp: p.lastStamp, Command: q.command}
	}
	return out
}

// completeBatch delivers the results of an entry and releases its slot.
func (p *proposer) completeBatch(batch []*proposal, results []fsm.Result, index uint64, err error) {
	if err == nil && len(results) != len(batch) {
		err = indeterminate(Failed, fmt.Errorf("%d results for %d commands", len(results), len(batch)))
	}
	for i, q := range batch {
		if err != nil {
			q.complete(proposalResult{err: err})
			continue
		}
		q.complete(proposalResult{result: results[i], index: index})
	}
	<-p.slots
}

// resultsOf decodes raftFSM.ApplyBatch's response for one entry.
func resultsOf(response any) ([]fsm.Result, error) {
	switch r := response.(type) {
	case []fsm.Result:
		return r, nil
	case error:
		return nil, indeterminate(Failed, r)
	default:
		return nil, indeterminate(Failed, fmt.Errorf("state machine returned %T", response))
	}
}
