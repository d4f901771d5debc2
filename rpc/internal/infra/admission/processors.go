package admission

// This file limits the batches that compute at once, so that reads, small writes and apply find a free processor.

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// maxProcessorWait bounds the total time that a turn waits for processors. After that it computes without one, so a batch
// that blocks without calling [Yield] can delay the others but cannot deadlock them.
const maxProcessorWait = 2 * time.Second

// newProcessorQueue returns a queue in which each turn is one processor.
func newProcessorQueue() *workQueue {
	return &workQueue{capacity: max(runtime.GOMAXPROCS(0)-1, 1) * fullBatchCost}
}

// A processorClaim holds a processor for a batch while the batch is not paused. A nil claim does nothing.
type processorClaim struct {
	queue *workQueue
	work  *work

	mu sync.Mutex
	// pauses counts the calls of pause that have no resume yet. They may nest, and come from several goroutines.
	pauses   int
	held     *turn
	waitLeft time.Duration
}

// claimProcessor waits for a processor. The caller ends the claim with a last pause.
func claimProcessor(queue *workQueue, w *work, maxDelay time.Duration) *processorClaim {
	p := &processorClaim{queue: queue, work: w, pauses: 1, waitLeft: min(maxDelay, maxProcessorWait)}
	p.resume()
	return p
}

func (p *processorClaim) pause() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pauses++
	if p.held != nil {
		p.held.release()
		p.held = nil
	}
}

// resume never fails: the batch may have committed a part, so it is too late to refuse it.
func (p *processorClaim) resume() {
	p.mu.Lock()
	p.pauses--
	isPaused := p.pauses > 0
	next := &turn{queue: p.queue, tenant: p.work.tenant, cost: fullBatchCost, maxDelay: p.waitLeft}
	p.mu.Unlock()
	if isPaused {
		return
	}

	start := time.Now()
	err := next.acquire(p.work.ctx)

	p.mu.Lock()
	defer p.mu.Unlock()
	p.waitLeft -= time.Since(start)
	if err != nil {
		return
	}
	if p.pauses > 0 || p.held != nil { // another goroutine has paused or resumed meanwhile
		next.release()
		return
	}
	p.held = next
}

// Yield lets another batch compute while the call of ctx waits, for example for the log, a lock or a plugin. The call
// keeps its turn. The caller must call resume once, which waits for a processor. Outside a batch, both do nothing.
func Yield(ctx context.Context) (resume func()) {
	held := turnOf(ctx)
	if held == nil || held.processor == nil {
		return func() {}
	}
	held.processor.pause()
	return held.processor.resume
}
