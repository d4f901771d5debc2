package outbound

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// Errors that callers can test for.
var (
	// ErrOpen: nothing was sent, because the circuit breaker is open or a Retry-After delay has over 30 s left.
	ErrOpen = errors.New("circuit breaker is open after repeated failures")
	// ErrForbidden: the address rules do not allow the destination.
	ErrForbidden = errors.New("address not allowed")
	// ErrTooLarge: the response body is longer than MaxReplyBytes.
	ErrTooLarge = errors.New("reply too large")
	// ErrTimeout: the host did not answer within Config.Timeout.
	ErrTimeout = errors.New("no complete response")
)

// maxStatusText is how many bytes of an error response a StatusError keeps.
const maxStatusText = 200

// maxErrorBodyBytes is how much of an error response is read. The error code may follow a long message.
const maxErrorBodyBytes = 16 << 10

// StatusError is a response with a status other than 2xx.
type StatusError struct {
	Status int
	// Text is the beginning of the response body, with the key redacted.
	Text string
	// RetryAfter is the delay that the host asked for, capped at one hour; 0 for none.
	RetryAfter time.Duration
	// Code is the provider's error code, such as insufficient_quota, or empty.
	Code string
}

func (e *StatusError) Error() string {
	text := fmt.Sprintf("status %d %s", e.Status, http.StatusText(e.Status))
	if e.RetryAfter > 0 {
		text += fmt.Sprintf(" (Retry-After %s)", e.RetryAfter.Round(time.Second))
	}
	if e.Text != "" {
		text += fmt.Sprintf(": %q", e.Text)
	}
	return text
}

// Refused reports whether the host has rejected a request permanently, so that a retry cannot succeed. 401 and 403 do not
// count, because the operator can correct the key or its permissions.
func Refused(err error) bool {
	s, ok := errors.AsType[*StatusError](err)
	if !ok {
		return false
	}
	isAuthFailure := s.Status == http.StatusUnauthorized || s.Status == http.StatusForbidden
	return s.Status/100 == 4 && !retryableStatus(s.Status) && !isAuthFailure
}

// ErrorInReply returns the error of a call that failed with a status, for a host that reports this within a successful reply.
func (c *Client) ErrorInReply(r Request, status int, body string) error {
	err := c.statusError(r, &http.Response{StatusCode: status}, strings.NewReader(body))
	return fmt.Errorf("%s: %s: %w", c.config.Name, r.Operation, err)
}

// statusError reads a non-2xx response.
func (c *Client) statusError(r Request, res *http.Response, body io.Reader) error {
	text, _ := io.ReadAll(io.LimitReader(body, maxErrorBodyBytes)) // a truncated body is good enough
	message := strings.ToValidUTF8(c.config.Key.redact(strings.TrimSpace(string(text))), "")
	if r.OnRefusal != nil {
		r.OnRefusal(message)
	}
	code := errorCodeIn(message)
	if to := res.Header.Get("Location"); res.StatusCode/100 == 3 && to != "" {
		message = "it redirects to " + c.config.Key.redact(to) + ", and redirects are not followed: set the URL to the target"
	}
	message = truncate.Bytes(message, maxStatusText)
	return &StatusError{res.StatusCode, message, retryAfter(res.Header), code}
}

// localError is an error that implies nothing about the host's health: the caller cancelled, could not supply the request
// body, or could not use the response.
type localError struct{ error }

func (e localError) Unwrap() error { return e.error }

func isLocal(err error) bool {
	return errors.As(err, new(localError)) || errors.Is(err, ErrForbidden) || errors.Is(err, ErrTooLarge)
}

// hostIsUp reports whether the result of an attempt shows that the host works: success, or a status other than 5xx.
func hostIsUp(err error) bool {
	var s *StatusError
	return err == nil || errors.As(err, &s) && s.Status/100 != 5
}

// isTransient reports whether a retry of the request may succeed.
func isTransient(err error) bool {
	var s *StatusError
	switch {
	case isLocal(err), errors.Is(err, ErrOpen):
		return false
	case errors.As(err, &s):
		return retryableStatus(s.Status)
	}
	return true
}

// retryableStatus reports whether an HTTP status indicates a transient failure.
func retryableStatus(status int) bool {
	return status/100 == 5 && status != http.StatusNotImplemented ||
		status == http.StatusRequestTimeout || status == http.StatusTooEarly || status == http.StatusTooManyRequests
}

// final reports whether err is a response that Config.Retryable excludes from retries.
func (c Config) final(err error) bool {
	var s *StatusError
	return c.Retryable != nil && errors.As(err, &s) && !c.Retryable(s.Status)
}

// wait returns after the delay, or when ctx is done.
func wait(ctx context.Context, delay time.Duration) error {
	select {
	case <-time.After(delay):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
