package vault

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

const (
	// storing is the maximum number of concurrent store requests. Archives that arrive meanwhile share the next
	// request.
	storing = 2
	// maxTogetherBytes limits the payloads of a batch request. A larger archive is sent alone, so that it does not
	// delay others.
	maxTogetherBytes = 16 << 20
)

// together is an HTTP vault that batches concurrent calls of Store into one request.
type together struct {
	*remote
	requests chan struct{}
	// alone is set if the vault has no working batch route.
	alone atomic.Bool

	mu      sync.Mutex
	waiting []*handed
}

// handed is a queued archive whose caller waits for the result.
type handed struct {
	item Item
	done chan Result
}

// errTogether wraps the failure of a batch. Its archives may succeed one at a time, which also shows which one caused
// it.
var errTogether = errors.New("stored with others")

// Store uploads an archive. It does not wait for others to fill a batch.
func (t *together) Store(ctx context.Context, item Item) (string, error) {
	if item.check() != nil || item.Payload.Size() > maxTogetherBytes || t.alone.Load() {
		return t.remote.Store(ctx, item)
	}
	h := &handed{item, make(chan Result, 1)}
	t.mu.Lock()
	t.waiting = append(t.waiting, h)
	t.mu.Unlock()
	for requests := t.requests; ; {
		select {
		case r := <-h.done:
			if errors.Is(r.Err, errTogether) && !errors.Is(r.Err, outbound.ErrOpen) {
				return t.remote.Store(ctx, item)
			}
			return r.ID, r.Err
		case requests <- struct{}{}:
			if batch := t.take(); len(batch) > 0 {
				t.send(ctx, h, batch)
			} else { // another caller is sending it
				requests = nil
			}
			<-t.requests
		}
	}
}

// take dequeues the oldest archives, as many as fit in one request.
func (t *together) take() []*handed {
	t.mu.Lock()
	defer t.mu.Unlock()
	n, size := 0, int64(0)
	for ; n < min(len(t.waiting), MaxBatch); n++ {
		size += t.waiting[n].item.Payload.Size()
		if size > maxTogetherBytes {
			break
		}
	}
	batch := t.waiting[:n:n]
	t.waiting = t.waiting[n:]
	return batch
}

// send uploads a batch, and delivers the results to the waiting callers.
func (t *together) send(ctx context.Context, own *handed, batch []*handed) {
	if len(batch) == 1 && batch[0] == own {
		id, err := t.remote.Store(ctx, own.item)
		own.done <- Result{id, err}
		return
	}
	items := make([]Item, len(batch))
	for i, h := range batch {
		items[i] = h.item
	}
	for i, r := range t.storeBatch(ctx, items) {
		if said, ok := errors.AsType[*outbound.StatusError](r.Err); ok && said.Status != http.StatusTooManyRequests {
			t.alone.Store(true)
		}
		if r.Err != nil {
			r.Err = errors.Join(errTogether, r.Err)
		}
		batch[i].done <- r
	}
}
