package admission

// This file estimates the work of a request from its size, and ties its turn to its call.

import (
	"cmp"
	"context"
	"runtime"
	"sync"
	"time"
)

// A Class says how the work of a method grows with its request.
type Class int

// The classes.
const (
	// Unqueued is a read, or a write whose work is small.
	Unqueued Class = iota
	// Single is one record that may be long, such as a call with its history.
	Single
	// Batch is many records.
	Batch
)

const (
	// SmallBatchBytes is the size up to which a batch counts as a small write, and smallSingleBytes the same for a record.
	SmallBatchBytes  = 16 << 10
	smallSingleBytes = 1 << 20
	// A cost is in bytes. Those of a batch count in full up to fullBatchCost. Other bytes are mostly long or resent text,
	// of which textBytesPerCost count as one.
	minCost          = 4 << 10
	fullBatchCost    = 256 << 10
	textBytesPerCost = 8
	// A core plans one batch while another commits. One goroutine applies the log, so further cores add little.
	batchesPerCore    = 2
	maxDefaultBatches = 16
	// exporterTimeout is the default of OpenTelemetry's exporters, which do not state it over HTTP.
	exporterTimeout = 10 * time.Second
	// A request waits for at most one in delayShare of its time, and a queue holds one in memoryShare of the budget.
	delayShare  = 5
	memoryShare = 4
)

func newWorkQueue(cfg Config) *workQueue {
	batches := cmp.Or(cfg.MaxBatches, min(batchesPerCore*runtime.GOMAXPROCS(0), maxDefaultBatches))
	return &workQueue{capacity: batches * fullBatchCost, maxBytes: int(cfg.RequestBudget / memoryShare)}
}

// work is the state of a call whose requests take turns.
type work struct {
	// ctx ends with the call.
	ctx    context.Context
	tenant string
	class  Class

	mu sync.Mutex
	// turn is nil unless the call holds one.
	turn *turn
}

type workKey struct{}

// Schedule makes the requests of a call wait in [Ticket.AwaitTurn]. Further calls with the returned context are a part
// of the same work, and do not wait again. The caller must call done when the work ends, before it writes the reply.
func (t *Ticket) Schedule(ctx context.Context, tenant string, class Class) (_ context.Context, done func()) {
	if ctx.Value(workKey{}) != nil {
		return ctx, func() {}
	}
	waiting, cancel := context.WithCancel(ctx)
	t.work = &work{ctx: waiting, tenant: tenant, class: class}
	return context.WithValue(ctx, workKey{}, t.work), func() {
		cancel()
		t.DetachTurn()()
	}
}

func (t *Ticket) newTurn(bytes int) *turn {
	c := t.controller
	next := &turn{queue: c.smallWrites, tenant: t.work.tenant, bytes: bytes, cost: max(minCost, bytes/textBytesPerCost)}
	if t.work.class == Batch {
		next.cost = max(next.cost, min(bytes, fullBatchCost))
	}
	if bytes > smallSingleBytes || t.work.class == Batch && bytes > SmallBatchBytes {
		next.queue = c.batches
	}
	next.cost = min(next.cost, max(next.queue.capacity/2, fullBatchCost))
	left, _ := TimeLeft(t.work.ctx)
	switch {
	case t.cancel == nil: // waiting slows a stream down, whereas a refusal ends it
		next.maxDelay = c.cfg.RequestTimeout / 2
		next.bytes = 0
	case t.viaCodec || t.hasDeadline:
		next.maxDelay = left / delayShare
	default:
		next.maxDelay = min(left, exporterTimeout) / delayShare
	}
	return next
}

// CheckQueue returns [ErrQueueFull] if a unary request of at least that size would be refused now.
func (t *Ticket) CheckQueue(bytes int) error {
	if t == nil || t.work == nil || t.cancel == nil {
		return nil
	}
	if next := t.newTurn(bytes); next.queue.isFull(next) {
		return ErrQueueFull
	}
	return nil
}

// AwaitTurn waits until a request may be decoded and handled, or until ctx or the call ends. The request must have
// arrived in full, so that a slow sender holds no turn. It does nothing if the call has a turn or is not scheduled.
func (t *Ticket) AwaitTurn(ctx context.Context, bytes int) error {
	if !t.needsTurn() {
		return nil
	}
	if err := t.Grow(bytes); err != nil {
		return err
	}
	w := t.work
	waiting, cancel := context.WithCancel(w.ctx)
	defer cancel()
	if ctx != w.ctx {
		defer context.AfterFunc(ctx, cancel)()
	}
	next := t.newTurn(bytes)
	if err := next.acquire(waiting); err != nil {
		return err
	}
	if next.queue == t.controller.batches {
		next.processor = claimProcessor(t.controller.processors, w, next.maxDelay)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := cmp.Or(context.Cause(w.ctx), ctx.Err()); err != nil {
		next.processor.pause()
		next.release()
		return err
	}
	w.turn = next
	return nil
}

// AwaitTurnFor is [Ticket.AwaitTurn] for a request that is decoded already, because it is small or has no transport.
func (t *Ticket) AwaitTurnFor(request any) error {
	if !t.needsTurn() {
		return nil
	}
	return t.AwaitTurn(t.work.ctx, sizeOf(request))
}

func (t *Ticket) needsTurn() bool { return t.work != nil && t.work.current() == nil }

func (w *work) current() *turn {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.turn
}

// DetachTurn takes the turn from the call, if it has one, for work that continues while the next message is received.
// That work holds no processor. The caller must call release once.
func (t *Ticket) DetachTurn() (release func()) {
	if t == nil || t.work == nil {
		return func() {}
	}
	t.work.mu.Lock()
	defer t.work.mu.Unlock()
	held := t.work.turn
	t.work.turn = nil
	if held == nil {
		return func() {}
	}
	held.processor.pause()
	return held.release
}

// IsSaturated reports whether batches are waiting for their turn on this node. The ticket may be nil.
func (t *Ticket) IsSaturated() bool { return t != nil && t.controller.batches.hasWaiting() }

// ObserveRoundTrip reports how long a successful request to the log took.
func ObserveRoundTrip(ctx context.Context, took time.Duration) {
	if held := turnOf(ctx); held != nil {
		held.addRoundTrip(took)
	}
}

// turnOf returns the turn that the call of ctx holds, or nil.
func turnOf(ctx context.Context) *turn {
	w, ok := ctx.Value(workKey{}).(*work)
	if !ok {
		return nil
	}
	return w.current()
}
