package admission

// Some work needs far more memory than its request and its reply. The search for quotes of one busy user holds millions of
// phrases, and two such searches at once could end the process. This file makes that work wait for a share of the budget.

import (
	"context"
	"math"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

const (
	// Heavy work holds at most 1/heavyShare of the budget, so that requests still fit.
	heavyShare = 2
	// unchargedLimit is the limit of a nil [HeavyWork].
	unchargedLimit = 128 << 20
)

// HeavyWork charges work to the memory budget of requests. Tenants take turns. A nil HeavyWork admits everything at once.
type HeavyWork struct {
	queue  *workQueue
	budget *budget
}

func newHeavyWork(b *budget) *HeavyWork {
	return &HeavyWork{queue: &workQueue{capacity: int(b.limit / heavyShare), isStrict: true}, budget: b}
}

// HeavyWork returns the controller's queue of heavy work.
func (c *Controller) HeavyWork() *HeavyWork { return c.heavy }

// Limit returns the bytes that all heavy work may hold together.
func (h *HeavyWork) Limit() int {
	if h == nil {
		return unchargedLimit
	}
	return h.queue.capacity
}

// Reserve waits until some bytes are free, and reserves them until release is called. It returns [ErrQueueFull] if the
// wait would outlast the deadline of ctx, and a final error for more than the limit. The caller must hold no other share.
func (h *HeavyWork) Reserve(ctx context.Context, tenant graph.Tenant, bytes int) (release func(), _ error) {
	if h == nil {
		return func() {}, nil
	}
	if bytes > h.Limit() {
		return nil, errExceedsBudget
	}
	t := &turn{queue: h.queue, tenant: strconv.Itoa(int(tenant)), cost: max(bytes, 1), maxDelay: math.MaxInt64}
	if left, set := TimeLeft(ctx); set {
		t.maxDelay = left
	}
	if err := t.acquire(ctx); err != nil {
		return nil, err
	}
	h.budget.forceReserve(int64(bytes)) // the requests in flight end soon, and would otherwise starve the work
	return func() {
		h.budget.release(int64(bytes))
		t.release()
	}, nil
}
