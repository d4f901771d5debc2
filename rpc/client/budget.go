package client

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

// The retry budget, shared by all nodes. A client starts with one burst of tokens, because that many calls may be in
// flight on a node that fails, and each needs one retry.
const (
	budgetBurst = 1000
	// budgetRate is the number of retries allowed per second while no call succeeds.
	budgetRate = 10
	// The tokens that a success earns. A retry earns more than it cost, so that a backlog clears within a few rounds once the
	// cluster recovers.
	retryReward = 2
	firstReward = 0.1
)

// A budget keeps retries from multiplying the load on a failing cluster. Each retry costs a token, and waits for one until
// its deadline. While half of the retries succeed, they pay for themselves and the load at most doubles. Otherwise they
// slow down to budgetRate.
type budget struct {
	mu     sync.Mutex
	tokens float64
	filled time.Time
}

func newBudget() *budget { return &budget{tokens: budgetBurst, filled: time.Now()} }

// take waits for a token until ctx is done.
func (b *budget) take(ctx context.Context) error {
	for !b.try() {
		if err := pause(ctx, jitter(time.Second/budgetRate)); err != nil {
			return err
		}
	}
	return nil
}

func (b *budget) try() bool { return b.tryAbove(0) }

// tryAbove takes a token only if at least left tokens would remain.
func (b *budget) tryAbove(left float64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	b.addLocked(now.Sub(b.filled).Seconds() * budgetRate)
	b.filled = now
	if b.tokens < left+1 {
		return false
	}
	b.tokens--
	return true
}

// succeeded adds the tokens for a call that a node answered.
func (b *budget) succeeded(retry bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if retry {
		b.addLocked(retryReward)
	} else {
		b.addLocked(firstReward)
	}
}

func (b *budget) addLocked(tokens float64) { b.tokens = min(b.tokens+tokens, budgetBurst) }

// jitter returns d, varied randomly by up to 25 %.
func jitter(d time.Duration) time.Duration {
	return d*3/4 + rand.N(d/2+1)
}

// pause waits for d. If ctx ends first, it returns the cause.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
