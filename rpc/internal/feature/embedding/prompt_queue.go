package embedding

// This file queues the prompts that wait for the local model. The job takes the newest first.

import (
	"maps"
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// maxQueuedPrompts bounds the queue of a tenant. Beyond it the oldest are dropped, and a later scan finds them again.
const maxQueuedPrompts = 100_000

// waitingPrompts are the prompts of one tenant that need a vector.
type waitingPrompts struct {
	// positions are in ascending order.
	positions []graph.Position
	// scan, if not nil, walks the sessions that have yet to be searched for more.
	scan *graph.Walk
}

func (w waitingPrompts) isEmpty() bool { return len(w.positions) == 0 && w.scan == nil }

func scanOfSessions() *graph.Walk { return &graph.Walk{Type: stored.SessionType} }

// A promptQueue holds the waiting prompts while the job runs.
type promptQueue struct {
	mu sync.Mutex
	// tenants is nil while the job does not run.
	tenants map[graph.Tenant]waitingPrompts
	// taken counts the prompts that the job is embedding.
	taken int
	// isScanning is true while the job has taken a scan.
	isScanning bool
	// isPaused is true while the job lacks idle time.
	isPaused bool
}

func (q *promptQueue) reset(tenants map[graph.Tenant]waitingPrompts) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tenants = tenants
}

func (q *promptQueue) isOpen() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.tenants != nil
}

func (q *promptQueue) add(t graph.Tenant, more waitingPrompts) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.addLocked(t, more)
}

func (q *promptQueue) addLocked(t graph.Tenant, more waitingPrompts) {
	if q.tenants == nil || more.isEmpty() {
		return
	}
	w := q.tenants[t]
	w.positions = append(w.positions, more.positions...)
	slices.Sort(w.positions)
	w.positions = slices.Compact(w.positions)
	startsOver := more.scan != nil && more.scan.From == nil // and so covers the rest of any other scan
	if w.scan == nil || startsOver {
		w.scan = more.scan
	}
	if excess := len(w.positions) - maxQueuedPrompts; excess > 0 {
		w.positions = w.positions[excess:]
		w.scan = scanOfSessions()
	}
	q.tenants[t] = w
}

// take removes a tenant's newest prompts, and its scan if the queue has space for more. The caller must call finish.
func (q *promptQueue) take(t graph.Tenant, limit int) (part waitingPrompts) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := q.tenants[t]
	left := max(len(w.positions)-limit, 0)
	part.positions = slices.Clone(w.positions[left:])
	w.positions = w.positions[:left]
	if left < maxQueuedPrompts/2 {
		part.scan, w.scan = w.scan, nil
	}
	if left == 0 {
		delete(q.tenants, t)
	} else {
		q.tenants[t] = w
	}
	q.taken = len(part.positions)
	q.isScanning = part.scan != nil
	return part
}

// finish returns what remains of a part to the queue.
func (q *promptQueue) finish(t graph.Tenant, rest waitingPrompts) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.addLocked(t, rest)
	q.taken = 0
	q.isScanning = false
}

func (q *promptQueue) setPaused(isPaused bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.isPaused = isPaused
}

func (q *promptQueue) waiting() []graph.Tenant {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Sorted(maps.Keys(q.tenants))
}

// count returns how many prompts are known to wait, and whether a scan may find more.
func (q *promptQueue) count() (prompts int, hasScan, isPaused bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	prompts, hasScan = q.taken, q.isScanning
	for _, w := range q.tenants {
		prompts += len(w.positions)
		hasScan = hasScan || w.scan != nil
	}
	return prompts, hasScan, q.isPaused
}
