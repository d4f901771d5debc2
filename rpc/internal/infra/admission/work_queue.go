package admission

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// ErrQueueFull refuses a request that would wait too long for its turn. Nothing of it has been stored.
var ErrQueueFull = errors.New("this node is overloaded: the request would wait too long for its turn; send it again later")

const (
	// smoothing is the number of turns that the moving averages cover.
	smoothing = 8
	// roundTripSamples is how many requests to the log are remembered. The fastest shows the network's latency.
	roundTripSamples = 64
	// maxRoundTrip is the most that counts as network latency. A longer wait is a backlog, which more work would grow.
	maxRoundTrip = 300 * time.Millisecond
	// maxStretch bounds the factor by which network latency raises the capacity.
	maxStretch = 8
)

// A workQueue bounds the cost of the requests that run at once. The others wait, each tenant's in order of arrival.
type workQueue struct {
	capacity int
	// maxBytes bounds the waiting requests. Tenants share it equally.
	maxBytes int
	// isStrict is true if the costs are bytes of memory, whose sum must never exceed the capacity.
	isStrict bool

	mu sync.Mutex
	// tenants have requests that run or wait. The one that was served last is at the end.
	tenants []*tenantWork
	running int
	// duration is the moving average of a turn's duration, and latency the moving average of its network latency.
	duration, latency time.Duration
	roundTrips        []time.Duration
}

// isIdle reports whether no turn is running.
func (q *workQueue) isIdle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.running == 0
}

// tenantWork is one tenant's part of a queue. running and waitingCost are sums of costs.
type tenantWork struct {
	name                               string
	running, waitingCost, waitingBytes int
	waiting                            []*turn
}

// A turn is a request's place in a queue, and then its share of the capacity.
type turn struct {
	queue       *workQueue
	tenant      string
	cost, bytes int
	maxDelay    time.Duration
	// processor is nil unless this is the turn of a batch.
	processor *processorClaim

	// The queue's mutex guards the rest. granted is closed when started is set.
	owner   *tenantWork
	granted chan struct{}
	started time.Time
	latency time.Duration
}

// acquire waits until the turn starts. Unless it returns an error, the caller must call release.
func (t *turn) acquire(ctx context.Context) error {
	started, err := t.enqueue()
	if started || err != nil {
		return err
	}
	timeout := time.NewTimer(t.maxDelay)
	defer timeout.Stop()
	select {
	case <-t.granted:
		return nil
	case <-timeout.C:
		err = ErrQueueFull
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	t.release()
	return err
}

func (t *turn) enqueue() (started bool, err error) {
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.isFullLocked(t) {
		return false, ErrQueueFull
	}
	t.owner = q.findLocked(t.tenant)
	if t.owner == nil {
		t.owner = &tenantWork{name: t.tenant}
		q.tenants = append(q.tenants, t.owner)
	}
	t.granted = make(chan struct{})
	t.owner.waiting = append(t.owner.waiting, t)
	t.owner.waitingCost += t.cost
	t.owner.waitingBytes += t.bytes
	q.dispatchLocked()
	return !t.started.IsZero(), nil
}

func (t *turn) dequeueLocked() {
	t.owner.waiting = without(t.owner.waiting, t)
	t.owner.waitingCost -= t.cost
	t.owner.waitingBytes -= t.bytes
}

// release ends the turn, or gives up its place.
func (t *turn) release() {
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if t.started.IsZero() {
		t.dequeueLocked()
	} else {
		q.running -= t.cost
		t.owner.running -= t.cost
		q.duration += (time.Since(t.started) - q.duration) / smoothing
		q.latency += (t.latency - q.latency) / smoothing
	}
	if t.owner.running+t.owner.waitingCost == 0 {
		q.tenants = without(q.tenants, t.owner)
	}
	q.dispatchLocked()
}

// addRoundTrip records a request to the log that was made during the turn.
func (t *turn) addRoundTrip(took time.Duration) {
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.roundTrips) == roundTripSamples {
		q.roundTrips = q.roundTrips[1:]
	}
	q.roundTrips = append(q.roundTrips, min(took, maxRoundTrip))
	t.latency += slices.Min(q.roundTrips)
}

func (q *workQueue) findLocked(tenant string) *tenantWork {
	for _, w := range q.tenants {
		if w.name == tenant {
			return w
		}
	}
	return nil
}

// limitLocked returns the capacity, raised so that the turns which only wait for the network do not count (Little's law).
func (q *workQueue) limitLocked() float64 {
	if q.latency == 0 {
		return float64(q.capacity)
	}
	stretch := float64(q.duration) / float64(max(q.duration-q.latency, 1))
	return float64(q.capacity) * min(max(stretch, 1), maxStretch)
}

func (q *workQueue) hasWaiting() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.ContainsFunc(q.tenants, func(w *tenantWork) bool { return len(w.waiting) > 0 })
}

// isFull reports whether a turn would be refused now.
func (q *workQueue) isFull(t *turn) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.isFullLocked(t)
}

// isFullLocked always lets one request of a tenant wait, so that an outdated average cannot refuse all of them.
func (q *workQueue) isFullLocked(t *turn) bool {
	own := q.findLocked(t.tenant)
	if own == nil || len(own.waiting) == 0 {
		return false
	}
	ahead := 0
	for _, w := range q.tenants {
		ahead += min(w.waitingCost, own.waitingCost+t.cost)
	}
	delay := time.Duration(float64(q.duration) * float64(ahead+t.cost) / q.limitLocked())
	return delay > t.maxDelay || t.bytes > 0 && own.waitingBytes+t.bytes > q.maxBytes/len(q.tenants)
}

// dispatchLocked starts the waiting turns that fit. Each time it picks the tenant with the least running work.
func (q *workQueue) dispatchLocked() {
	for {
		var next *tenantWork
		isMonopolized := false
		for _, w := range q.tenants {
			isMonopolized = isMonopolized || w.running == q.running
			if len(w.waiting) > 0 && (next == nil || w.running < next.running) {
				next = w
			}
		}
		if next == nil {
			return
		}
		t := next.waiting[0]
		// Half of the cost rounds to the nearest number of turns. A second tenant never waits for the first.
		mayStart := float64(q.running+t.cost/2) <= q.limitLocked() || isMonopolized && next.running == 0
		exceedsCapacity := q.isStrict && q.running+t.cost > q.capacity
		if !mayStart || exceedsCapacity {
			return
		}
		t.dequeueLocked()
		q.running += t.cost
		next.running += t.cost
		q.tenants = append(without(q.tenants, next), next)
		t.started = time.Now()
		close(t.granted)
	}
}

// without removes an item that a list has.
func without[T comparable](list []T, item T) []T {
	i := slices.Index(list, item)
	return slices.Delete(list, i, i+1)
}
