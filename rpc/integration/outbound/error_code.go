package outbound

import (
	"encoding/json"
	"errors"
	"regexp"
	"sync/atomic"
)

// errorCodeForm admits identifiers such as insufficient_quota and AccessDenied, but no sentence, address or token.
var errorCodeForm = regexp.MustCompile(`^[A-Za-z][A-Za-z_]{1,47}$`)

// ErrorCode returns the first candidate that has the form of a provider's error code, or "".
func ErrorCode(candidates ...any) string {
	for _, c := range candidates {
		if code, _ := c.(string); errorCodeForm.MatchString(code) {
			return code
		}
	}
	return ""
}

// errorCodeIn returns the error code in the body of an error response, or "".
func errorCodeIn(body string) string {
	var reply struct {
		Code  any
		Error struct{ Code, Status, Type any }
	}
	_ = json.Unmarshal([]byte(body), &reply) // a body of another shape has no code
	return ErrorCode(reply.Error.Code, reply.Error.Status, reply.Error.Type, reply.Code)
}

// lastFailure remembers why the last request to a host failed.
type lastFailure struct{ err atomic.Pointer[error] }

func (l *lastFailure) observe(err error) {
	if err != nil && !isLocal(err) {
		l.err.Store(&err)
	}
}

// explain attaches the last failure to the error of a request that was not sent, for [Cause].
func (l *lastFailure) explain(notSent error) error {
	if last := l.err.Load(); last != nil {
		return notSentError{notSent, *last}
	}
	return notSent
}

// A notSentError does not wrap its cause: callers must not take that for the answer to this request.
type notSentError struct {
	error
	cause error
}

func (e notSentError) Unwrap() error { return e.error }

// Cause returns the earlier failure for which the circuit breaker or a Retry-After delay held a request back. It
// returns any other error unchanged.
func Cause(err error) error {
	if e, ok := errors.AsType[notSentError](err); ok {
		return e.cause
	}
	if e, ok := errors.AsType[*throttledError](err); ok {
		return &StatusError{Status: e.status}
	}
	return err
}
