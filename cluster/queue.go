package cluster

import (
	"container/list"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

// A proposal is a command that awaits its result.
type proposal struct {
	command []byte
	// done receives the result once and never blocks the sender. It is nil if onResult is set.
	done chan proposalResult
	// onResult receives the result instead, for a command that another node forwarded.
	onResult func(proposalResult)
	// term, unless it is 0, binds the command to a term of this node as the leader. It is neither forwarded nor retried.
	term uint64
	// deadline is when the caller gives up, or zero.
	deadline time.Time
	// completed is set once the proposal has a result or was abandoned.
	completed atomic.Bool
	// maybeProposed is set if an attempt may have put the command in the log, or still may.
	maybeProposed atomic.Bool
	// element is the proposal's position in the queue, or nil if it is not queued. queue.mu guards it.
	element *list.Element
	// inflight tracks the attempts to commit the command.
	inflight inflightState
}

// A proposalResult is the result of a proposal, or its error.
type proposalResult struct {
	result fsm.Result
	err    error
	// index is the index of the log entry, or 0 if unknown.
	index uint64
}

func newProposal(command []byte) *proposal {
	return &proposal{command: command, done: make(chan proposalResult, 1)}
}

// complete delivers the result, unless the proposal is already completed.
func (p *proposal) complete(o proposalResult) {
	if p.completed.Swap(true) {
		return
	}
	if o.err != nil && p.maybeProposed.Load() {
		o.err = asIndeterminate(o.err)
	}
	if p.onResult != nil {
		p.onResult(o)
		return
	}
	p.done <- o
}

// reject fails a proposal that will not be proposed now. The failure is definite unless an earlier attempt may have
// succeeded.
func (p *proposal) reject(kind Kind, cause error) {
	p.complete(proposalResult{err: definite(kind, cause)})
}

var (
	errQueueFull = errors.New("proposal queue is full")
	errClosed    = errors.New("this node is shutting down")
)

// A queue is a FIFO of proposals, bounded in count and bytes.
type queue struct {
	// wake is signalled when the queue may have proposals, or was closed.
	wake chan struct{}

	mu      sync.Mutex
	waiting *list.List
	bytes   int
	closed  bool
}

func newQueue() *queue {
	return &queue{wake: make(chan struct{}, 1), waiting: list.New()}
}

// push appends a proposal, or refuses it with errQueueFull or errClosed.
func (q *queue) push(p *proposal) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed:
		return errClosed
	case q.waiting.Len() >= MaxQueuedCommands, q.bytes+len(p.command) > MaxQueuedBytes:
		return errQueueFull
	}
	p.element = q.waiting.PushBack(p)
	q.bytes += len(p.command)
	q.signal()
	return nil
}

// pushFront returns proposals to the front of the queue, skipping completed ones. It ignores the bounds, because they
// were admitted before.
func (q *queue) pushFront(proposals []*proposal) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range slices.Backward(proposals) {
		if p.element != nil || p.completed.Load() {
			continue
		}
		p.element = q.waiting.PushFront(p)
		q.bytes += len(p.command)
	}
	q.signal()
}

// takeForwarded removes and returns the proposals that other nodes forwarded.
func (q *queue) takeForwarded() []*proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	var taken []*proposal
	for e := q.waiting.Front(); e != nil; {
		p := e.Value.(*proposal)
		e = e.Next()
		if p.onResult != nil {
			q.dropLocked(p)
			taken = append(taken, p)
		}
	}
	return taken
}

// remove removes a proposal and reports whether it was still queued.
func (q *queue) remove(p *proposal) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if p.element == nil {
		return false
	}
	q.dropLocked(p)
	return true
}

// takeBatch removes and returns as many proposals as fit in one entry, and at least one if any is queued.
func (q *queue) takeBatch() []*proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	var taken []*proposal
	bytes := 0
	for front := q.waiting.Front(); front != nil && len(taken) < MaxEntryCommands; front = q.waiting.Front() {
		p := front.Value.(*proposal)
		if p.completed.Load() {
			q.dropLocked(p)
			continue
		}
		if len(taken) > 0 && bytes+len(p.command) > MaxEntryBytes {
			break
		}
		bytes += len(p.command)
		q.dropLocked(p)
		taken = append(taken, p)
	}
	return taken
}

// state returns the length of the queue and whether it is closed.
func (q *queue) state() (waiting int, closed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.waiting.Len(), q.closed
}

// close makes push fail from now on. Queued proposals stay.
func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.signal()
}

func (q *queue) dropLocked(p *proposal) {
	q.waiting.Remove(p.element)
	p.element = nil
	q.bytes -= len(p.command)
}

func (q *queue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}
