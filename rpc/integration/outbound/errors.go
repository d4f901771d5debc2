package outbound

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// Errors that callers ask for.
var (
	// ErrOpen: nothing was sent, because the circuit breaker is open or a Retry-After delay has over 30 s left.
	ErrOpen = errors.New("circuit breaker is open after repeated failures")
	// ErrForbidden: the address is one that this client must not call.
	ErrForbidden = errors.New("address not allowed")
	// ErrTooLarge: the reply is longer than MaxReplyBytes.
	ErrTooLarge = errors.New("reply too large")
	// ErrTimeout: the host did not answer within Config.Timeout.
	ErrTimeout = errors.New("no complete response")
)

// maxStatusText is how much of a refusal is kept for its error.
const maxStatusText = 200

// maxRefusalBytes is how much of a refusal is read. The error code may follow a long message.
const maxRefusalBytes = 16 << 10

// StatusError is a reply that is no success.
type StatusError struct {
	Status int
	// Text is the beginning of what the host said, without the key.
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

// Refused says whether the host has refused for good: the same request will not do better later. A missing right or a wrong key is
// none of it: the operator sets it right.
func Refused(err error) bool {
	s, ok := errors.AsType[*StatusError](err)
	return ok && s.Status/100 == 4 && !retryableStatus(s.Status) &&
		s.Status != http.StatusUnauthorized && s.Status != http.StatusForbidden
}

// ErrorInReply returns the error of a call that failed with a status, for a host that reports this within a successful reply.
func (c *Client) ErrorInReply(r Request, status int, body string) error {
	err := c.refusal(r, &http.Response{StatusCode: status}, strings.NewReader(body))
	return fmt.Errorf("%s: %s: %w", c.config.Name, r.Operation, err)
}

// refusal reads a reply that is no success.
func (c *Client) refusal(r Request, res *http.Response, body io.Reader) error {
	text, _ := io.ReadAll(io.LimitReader(body, maxRefusalBytes)) // what a torn refusal lacks does not matter
	said := strings.ToValidUTF8(c.config.Key.hide(strings.TrimSpace(string(text))), "")
	if r.OnRefusal != nil {
		r.OnRefusal(said)
	}
	code := errorCodeIn(said)
	if to := res.Header.Get("Location"); res.StatusCode/100 == 3 && to != "" {
		said = "it redirects to " + c.config.Key.hide(to) + ", and redirects are not followed: set the URL to the target"
	}
	if len(said) > maxStatusText {
		said = strings.ToValidUTF8(said[:maxStatusText], "")
	}
	return &StatusError{res.StatusCode, said, retryAfter(res.Header), code}
}

// ours is an error that says nothing about whether the host works: the caller has given up, could not give a body or make use of the reply.
type ours struct{ error }

func (e ours) Unwrap() error { return e.error }

func isOurs(err error) bool {
	return errors.As(err, new(ours)) || errors.Is(err, ErrForbidden) || errors.Is(err, ErrTooLarge)
}

// alive says whether the host has shown that it works.
func alive(err error) bool {
	var s *StatusError
	return err == nil || errors.As(err, &s) && s.Status/100 != 5
}

// passing says whether the same request may do better in a moment.
func passing(err error) bool {
	var s *StatusError
	switch {
	case isOurs(err), errors.Is(err, ErrOpen):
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

// wait ends after the pause or with the context.
func wait(ctx context.Context, pause time.Duration) error {
	select {
	case <-time.After(pause):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
