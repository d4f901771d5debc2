package embedding

// This file sheds the queries that the local model cannot start soon.

import (
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/embedding/minilm"
)

const (
	// queuedTokensPerPass admits, for each concurrent pass, a running and a waiting text of the greatest length, or many
	// short ones. So a query waits about as long as the longest pass takes.
	queuedTokensPerPass = 2 * minilm.MaxTokens
	// overloadQuietPeriod is the time without a shed query after which an overload has ended.
	overloadQuietPeriod = time.Minute
)

// A queryQueue bounds the work of the queries that run on the local model or wait for it.
type queryQueue struct {
	maxTokens int

	mu     sync.Mutex
	tokens int
}

// tryEnter reports whether the queue has room for a query. If so, the caller must call leave.
func (q *queryQueue) tryEnter(tokens int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.tokens+tokens > q.maxTokens {
		return false
	}
	q.tokens += tokens
	return true
}

func (q *queryQueue) leave(tokens int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tokens -= tokens
}

// An overloadTracker groups shed queries into overloads.
type overloadTracker struct {
	mu       sync.Mutex
	lastShed time.Time
}

// recordShed reports whether a query that was shed begins an overload.
func (o *overloadTracker) recordShed() (isFirst bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	isFirst = time.Since(o.lastShed) >= overloadQuietPeriod
	o.lastShed = time.Now()
	return isFirst
}
