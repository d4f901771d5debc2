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
	// storing is how many requests that store are under way at once. Archives that come meanwhile go together by the next one.
	storing = 2
	// maxTogetherBytes bounds the payloads of a request for many. A larger archive goes by itself: the others would wait for it.
	maxTogetherBytes = 16 << 20
)

// together is a vault over HTTP that stores archives by one request which are handed over at the same time.
type together struct {
	*remote
	requests chan struct{}
	// alone: the vault has no route for many, or none that works.
	alone atomic.Bool

	mu      sync.Mutex
	waiting []*handed
}

// handed is an archive whose caller waits for what comes of it.
type handed struct {
	item Item
	done chan Result
}

// errTogether is around what went wrong with many. One by one they may do better, and whose fault it was shows.
var errTogether = errors.New("stored with others")

// Store hands an archive over. One that comes alone waits for nothing.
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
			} else { // somebody else is sending it
				requests = nil
			}
			<-t.requests
		}
	}
}

// take takes those who have waited longest, as many as one request takes.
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

// send sends what one caller has taken, for all who wait for it.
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
