package spend

// This file decides whether a failure concerns one call, is an outage, or ends the command.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

const (
	// A busy endpoint is asked again at least minRetries times, and until the pauses add up to busyWait, which outlasts a
	// limit per minute. The pause doubles from firstPause.
	minRetries     = 4
	busyWait       = 90 * time.Second
	firstPause     = 250 * time.Millisecond
	maxOutagePause = 30 * time.Second
	// maxErrorRetries is how often a call is repeated after status 500.
	maxErrorRetries = 2
	// After persistentFailures calls in a row have failed, server errors no longer count as temporary.
	persistentFailures = 2
	// maxFailures calls in a row that fail, other than for their content, end the command.
	maxFailures = 10
	// statusOverloaded is Anthropic's status for a busy endpoint.
	statusOverloaded = 529
	// probeTokens leaves room for reasoning, because a model may refuse a limit that it cannot finish within.
	probeTokens = 1024
)

// health is what a caller knows about its endpoint.
type health struct {
	worked, expectsOutages bool
	// failures counts those in a row that the call's content did not cause.
	failures int
}

// HasWorked reports whether the endpoint has answered a call.
func (c *Caller) HasWorked() bool { return c.health.worked }

// ExpectOutages is for a runner that waits for the endpoint. From now on, [Caller.Complete] does not retry. It returns
// [ErrOutage] while the endpoint is down or busy, so a failure in a result concerns only that call.
func (c *Caller) ExpectOutages() { c.health.expectsOutages = true }

// OutagePause returns how long to wait after an [ErrOutage].
func (c *Caller) OutagePause(err error) time.Duration {
	return pauseAfter(err, c.health.failures)
}

func pauseAfter(err error, failures int) time.Duration {
	backoff := firstPause << min(failures, maxFailures)
	return max(min(backoff, maxOutagePause), refusalOf(err).RetryAfter)
}

// refusalOf returns the zero value for a failure without an HTTP status.
func refusalOf(failure error) outbound.StatusError {
	if s, ok := errors.AsType[*outbound.StatusError](failure); ok {
		return *s
	}
	return outbound.StatusError{}
}

// retries is the history of one call's attempts.
type retries struct {
	count, serverErrors int
	waited              time.Duration
}

// next reports whether to repeat a call, and after which pause. A call that timed out may have been paid for, and is not repeated.
func (r *retries) next(result Result, h health) (pause time.Duration, repeat bool) {
	status := refusalOf(result.Failure).Status
	isTemporary := h.failures < persistentFailures || status == http.StatusTooManyRequests
	switch {
	case isBusy(result.Failure):
		mayWait := isTemporary && !result.isBilled() && r.waited < busyWait
		repeat = mayWait || r.count < minRetries
	case status == http.StatusInternalServerError:
		repeat = isTemporary && r.serverErrors < maxErrorRetries
		r.serverErrors++
	}
	pause = pauseAfter(result.Failure, r.count)
	r.count++
	r.waited += pause
	return pause, repeat && !h.expectsOutages
}

func isBusy(failure error) bool {
	s := refusalOf(failure)
	if s.Code == "insufficient_quota" || exceedsRateLimit(failure) {
		return false
	}
	switch s.Status {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, statusOverloaded:
		return true
	}
	// On a server, the Retry-After that other work has received also holds back this call.
	return s.RetryAfter > 0 || errors.Is(failure, outbound.ErrOpen)
}

// exceedsRateLimit recognizes OpenAI's refusal of a call that alone has more tokens than a minute allows.
func exceedsRateLimit(failure error) bool {
	s := refusalOf(failure)
	return s.Status == http.StatusTooManyRequests && strings.Contains(s.Text, "Request too large")
}

// mayConcernAccount is true for 403, which is also OpenRouter's status for a flagged input, and for a bad request.
func mayConcernAccount(failure error) bool {
	return refusalOf(failure).Status == http.StatusForbidden || chat.IsBadRequest(failure)
}

// isAmbiguous reports whether either an outage or the call's content can cause a failure, such as a timeout or status 500.
func isAmbiguous(failure error) bool {
	status := refusalOf(failure).Status
	isUnavailable := chat.IsOutage(failure) || status == statusOverloaded
	isClear := failure == nil || isUnavailable || chat.IsBadRequest(failure)
	return !isClear || status == http.StatusBadGateway
}

// probeFor returns a minimal call of the same model, without any user's text.
func probeFor(call Call) Call {
	messages := []map[string]string{{"role": "user", "content": "Reply with OK."}}
	return Call{
		Body:  map[string]any{"model": call.model(), "max_tokens": probeTokens, "messages": messages},
		Aside: &pb.RecordAsideRequest{Agent: call.Aside.GetAgent()},
	}
}

// checkEndpoint returns an error if a failure makes further calls pointless. Where the failure does not show that, a probe does.
func (c *Caller) checkEndpoint(ctx context.Context, call Call, failure error) error {
	if isUnsent(failure) {
		return nil
	}
	if mayConcernAccount(failure) || c.health.expectsOutages && isAmbiguous(failure) {
		probe, err := c.send(ctx, probeFor(call))
		if errors.Is(err, ErrLimit) && chat.IsBadRequest(failure) && !c.health.expectsOutages {
			return nil // the result has the failure, and a further call meets the limit
		}
		if err != nil {
			return fmt.Errorf("%w; the last call failed: %w", err, failure)
		}
		failure = probe.Failure
	}
	c.health.worked = c.health.worked || failure == nil
	status := refusalOf(failure).Status
	if status == http.StatusUnauthorized || status == http.StatusForbidden {
		return fmt.Errorf("%w: %w; check the key in %s", ErrEndpoint, failure, c.keySource)
	}
	if chat.IsBadRequest(failure) { // of the probe
		failure = fmt.Errorf("%w; %w", failure, ErrAccount)
	}
	if failure == nil || exceedsRateLimit(failure) {
		c.health.failures = 0
		return nil
	}
	c.health.failures++
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case c.health.expectsOutages:
		return fmt.Errorf("%w: %w", ErrOutage, failure)
	case errors.Is(failure, ErrAccount):
		return fmt.Errorf("%w: %w; the key is in %s", ErrEndpoint, failure, c.keySource)
	case chat.IsOutage(failure) && status < http.StatusInternalServerError:
		return fmt.Errorf("%w: %w", ErrEndpoint, failure)
	case c.health.failures >= maxFailures:
		return fmt.Errorf("%w: %d calls in a row failed: %w", ErrEndpoint, c.health.failures, failure)
	}
	return nil
}
