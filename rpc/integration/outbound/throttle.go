package outbound

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// maxRetryAfter caps a Retry-After header, so that one wrong response cannot suspend an integration indefinitely.
const maxRetryAfter = time.Hour

// A Throttle enforces Retry-After for all requests to one host. Because it outlives the call that received the header,
// no retry loop above the client can send a request early. The zero value is ready to use.
type Throttle struct {
	mu     sync.Mutex
	until  time.Time // guarded by mu
	status int       // of the response that set until; guarded by mu
}

// Observe records the Retry-After header of a response with a retryable status. It never shortens an earlier delay.
func (t *Throttle) Observe(res *http.Response) {
	if !retryableStatus(res.StatusCode) {
		return
	}
	until := time.Now().Add(retryAfter(res.Header))
	t.mu.Lock()
	defer t.mu.Unlock()
	if until.After(t.until) {
		t.until, t.status = until, res.StatusCode
	}
}

// current returns the delay in force. Its remaining time is not positive if there is none.
func (t *Throttle) current() *throttledError {
	t.mu.Lock()
	defer t.mu.Unlock()
	return &throttledError{status: t.status, remaining: time.Until(t.until)}
}

// Await blocks until the host accepts requests again. It fails at once if that would take more than 30 s or pass
// the deadline of ctx. [Cause] then returns the status that asked for the delay.
func (t *Throttle) Await(ctx context.Context) error {
	for budget := maxBackoff; ; {
		delay := t.current()
		if delay.remaining <= 0 {
			return nil
		}
		if delay.remaining > budget || !endsBeforeDeadline(ctx, delay.remaining) {
			return delay
		}
		if err := wait(ctx, delay.remaining); err != nil {
			return err
		}
		budget -= delay.remaining // a request in flight may have extended the delay
	}
}

// A throttledError reports a request that was not sent because of an earlier Retry-After header.
type throttledError struct {
	status    int
	remaining time.Duration
}

func (e *throttledError) Error() string {
	return fmt.Sprintf("request not sent: the host answered status %d with Retry-After; %s remaining",
		e.status, e.remaining.Round(time.Second))
}

// Is makes a long delay match [ErrOpen]: callers stop a sweep or fail over, as they do for an open circuit breaker.
func (e *throttledError) Is(target error) bool { return target == ErrOpen && e.remaining > maxBackoff }

// retryAfter parses the Retry-After header, seconds or a date (RFC 9110, section 10.2.3), and caps it at
// maxRetryAfter. It returns 0 if the header is absent or malformed.
func retryAfter(header http.Header) time.Duration {
	value := header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	at, err := http.ParseTime(value)
	if err != nil {
		return 0
	}
	// The date is by the host's clock, which may differ from ours.
	now, err := http.ParseTime(header.Get("Date"))
	if err != nil {
		now = time.Now()
	}
	return min(max(0, at.Sub(now)), maxRetryAfter)
}
