package tenancy

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// windowSeconds is the period over which the request rate is averaged.
const windowSeconds = 60

// A Load is the calls of one tenant on this node. It enforces the tenant's state and its per-node quotas.
type Load struct {
	mu  sync.Mutex
	row *logpb.Tenant
	// limiter is nil without a quota of requests.
	limiter *rate.Limiter
	streams map[*Caller]context.CancelCauseFunc
	// window counts the admitted calls of each of the last seconds.
	window [windowSeconds]struct{ second, calls int64 }
}

// A Caller is the origin of one call.
type Caller struct {
	// Guest marks an operator whose credential belongs to another tenant. It may reach a suspended tenant.
	Guest bool
}

// Refusal returns why a caller may not act for a tenant, or nil. row is nil for a tenant that does not exist.
func (c Caller) Refusal(row *logpb.Tenant) error {
	switch state := row.GetState(); {
	case state == Active, state == Suspended && c.Guest:
		return nil
	case state == Suspended:
		return &graph.Error{Kind: graph.Precondition, Reason: ReasonSuspended, Message: "tenant " + row.Name + " is suspended"}
	case c.Guest && row != nil:
		return &graph.Error{Kind: graph.Precondition, Reason: ReasonDeleting, ResourceType: "tenant", ResourceName: row.Name,
			Message: fmt.Sprintf("tenant %s is being deleted; see `memory-graph erase show %s`", row.Name, row.Erasure)}
	}
	return &graph.Error{Kind: graph.Precondition, Reason: ReasonUnknown, Message: "the tenant of this credential does not exist or has been deleted"}
}

// update applies a changed row, and ends the streams that it no longer permits. A lower quota ends no stream.
func (l *Load) update(row *logpb.Tenant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := row.MaxRequestsPerSecond; n == 0 {
		l.limiter = nil
	} else if n != l.row.GetMaxRequestsPerSecond() {
		l.limiter = rate.NewLimiter(rate.Limit(n), int(n))
	}
	l.row = row
	for caller, cancel := range l.streams {
		if err := caller.Refusal(row); err != nil {
			cancel(err)
		}
	}
}

func (l *Load) admitLocked(c Caller, now time.Time) error {
	if err := c.Refusal(l.row); err != nil {
		return err
	}
	if l.limiter != nil && !l.limiter.AllowN(now, 1) {
		format := plural.Choose(l.row.MaxRequestsPerSecond, "start %d call per second", "start %d calls per second")
		refusal := l.quotaErrorLocked(ReasonRequestQuota, "requests_per_second", format, l.row.MaxRequestsPerSecond)
		return &RateError{refusal, time.Second / time.Duration(l.row.MaxRequestsPerSecond)}
	}
	slot := &l.window[uint64(now.Unix())%windowSeconds]
	if slot.second != now.Unix() {
		slot.second = now.Unix()
		slot.calls = 0
	}
	slot.calls++
	return nil
}

// AdmitStream counts a stream, or refuses it. Until the caller calls done, cancel is called if the tenant is suspended
// or deleted.
func (l *Load) AdmitStream(c Caller, now time.Time, cancel context.CancelCauseFunc) (done func(), err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if most := l.row.MaxStreams; most > 0 && int64(len(l.streams)) >= most {
		format := plural.Choose(most, "have %d stream open", "have %d streams open")
		return nil, l.quotaErrorLocked(ReasonStreamQuota, "streams", format, most)
	}
	if err := l.admitLocked(c, now); err != nil {
		return nil, err
	}
	if l.streams == nil {
		l.streams = map[*Caller]context.CancelCauseFunc{}
	}
	l.streams[&c] = cancel
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.streams, &c)
	}, nil
}

func (l *Load) quotaErrorLocked(reason, quota, permits string, limit int64) error {
	return &graph.Error{Kind: graph.Exhausted, Reason: reason, ResourceType: "tenant", ResourceName: l.row.Name,
		Message: fmt.Sprintf("quota %s exceeded: tenant %s may %s on each node", quota, l.row.Name, fmt.Sprintf(permits, limit))}
}

// Current returns the calls per second, averaged over the last minute and rounded up, and the open streams.
func (l *Load) Current(now time.Time) (requestsPerSecond, streams int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var calls int64
	for _, slot := range l.window {
		if age := now.Unix() - slot.second; age >= 0 && age < windowSeconds {
			calls += slot.calls
		}
	}
	return (calls + windowSeconds - 1) / windowSeconds, int64(len(l.streams))
}
