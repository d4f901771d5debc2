package workload

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Acknowledged is one write that took effect.
type Acknowledged struct {
	// Sent is when the successful attempt was sent, and Ended when its reply arrived.
	Sent, Ended time.Time
	// Address is the node that answered.
	Address string
}

// Acks records the acknowledged writes of a load, which show when writes were unavailable. The zero value is empty.
type Acks struct {
	mu  sync.Mutex
	all []Acknowledged
}

// Add records a write.
func (a *Acks) Add(one Acknowledged) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.all = append(a.all, one)
}

// Count returns the number of writes.
func (a *Acks) Count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.all)
}

// Gap waits for the first acknowledged write that was sent after since, and returns the time from since to its reply.
func (a *Acks) Gap(ctx context.Context, since time.Time) (time.Duration, error) {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		if first, found := a.firstAfter(since); found {
			return first.Sub(since), nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return 0, fmt.Errorf("wait for a write: %w", ctx.Err())
		}
	}
}

func (a *Acks) firstAfter(since time.Time) (first time.Time, found bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, w := range slices.Backward(a.all) {
		if w.Ended.Before(since) {
			break // writes are recorded almost in order of completion
		}
		if w.Sent.After(since) && (!found || w.Ended.Before(first)) {
			first, found = w.Ended, true
		}
	}
	return first, found
}

// LongestGap returns the longest interval between consecutive acknowledged writes that overlaps the given period. Time
// in which no write was attempted counts as unavailable.
func (a *Acks) LongestGap(from, to time.Time) time.Duration {
	a.mu.Lock()
	ends := make([]time.Time, 0, len(a.all))
	for _, w := range a.all {
		ends = append(ends, w.Ended)
	}
	a.mu.Unlock()
	slices.SortFunc(ends, time.Time.Compare)
	var longest time.Duration
	for i := 1; i < len(ends); i++ {
		if ends[i].After(from) && ends[i-1].Before(to) {
			longest = max(longest, ends[i].Sub(ends[i-1]))
		}
	}
	return longest
}
