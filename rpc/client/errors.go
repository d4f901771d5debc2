package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"
)

// ErrClosed is the cause of failures after Close.
var ErrClosed = errors.New("the client is closed")

// errSilent cancels the calls on an unresponsive node.
var errSilent = errors.New("the node does not respond")

// errNotServing moves streams of events away from a node that no longer serves.
var errNotServing = errors.New("the node is no longer serving")

// domain is the ErrorInfo domain of the server's errors.
const domain = "memory-graph"

// reasonNoLeader is the error reason of a node that knows no leader.
const reasonNoLeader = "NO_LEADER"

// Attempts summarizes the attempts of a call on one address.
type Attempts struct {
	// Address is that of the node, as it was dialled.
	Address string
	// Times is the number of attempts; 0 if the node was unreachable.
	Times int
	// Err is the last error from the node, or the reason that it was unreachable.
	Err error
}

// An Error describes a failed call of a [Client]. status.FromError and status.Code return the last response of a server
// with its details; the code is DEADLINE_EXCEEDED or CANCELLED if the caller's context ended. errors.As finds
// *[EventsTrimmedError], *[EventNotYetError] and *[LineageChangedError] in it, and errors.Is finds the context's error.
type Error struct {
	// Method is the short name of the call, `AddPrompt`.
	Method string
	// Tried are the addresses, in the order in which they were tried first.
	Tried []Attempts
	// MayHaveHappened is true if an attempt has an unknown outcome, so the write may have taken effect or still may. It is
	// false for reads.
	MayHaveHappened bool
	// IdempotencyKey is the key that was sent, if any. Repeating the request with this key takes effect once.
	IdempotencyKey string
	// Delivered is how many messages of a stream the caller has received.
	Delivered int

	status *status.Status
	// cause is the context's or the client's error; nil if the last response explains the failure.
	cause error
	// last is the last response, and typed its typed equivalent.
	last, typed error
}

// GRPCStatus returns the status for status.FromError.
func (e *Error) GRPCStatus() *status.Status { return e.status }

// Unwrap returns the underlying errors.
func (e *Error) Unwrap() []error {
	var all []error
	for _, err := range []error{e.cause, e.typed, e.last} {
		if err != nil {
			all = append(all, err)
		}
	}
	return all
}

func (e *Error) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s (%s)", e.Method, e.status.Message(), e.status.Code())
	if !e.statusListsAddresses() {
		b.WriteString(e.tried())
	}
	if e.MayHaveHappened {
		b.WriteString("; it may have taken effect")
	}
	return b.String()
}

// statusListsAddresses reports whether the status message already lists the addresses.
func (e *Error) statusListsAddresses() bool { return e.cause != nil }

// tried lists the addresses: ` [10.0.0.1:50051: Unavailable: going down, 2 times; …]`.
func (e *Error) tried() string {
	if len(e.Tried) == 0 {
		return ""
	}
	var all []string
	for _, a := range e.Tried {
		text := a.Address + ": " + describeError(a.Err)
		if a.Times > 1 {
			text += fmt.Sprintf(", %d times", a.Times)
		}
		all = append(all, text)
	}
	return " [" + strings.Join(all, "; ") + "]"
}

func describeError(err error) string {
	if err == nil {
		return "no answer"
	}
	if s, ok := status.FromError(err); ok {
		return s.Code().String() + ": " + s.Message()
	}
	return err.Error()
}

// conclude sets status, cause and typed. last is the last response, if any, and cause the reason that retries stopped.
func (e *Error) conclude(last error, cause error) *Error {
	e.cause, e.last = cause, last
	var s *status.Status
	if last != nil {
		s = status.Convert(last)
		e.typed = typedOf(s)
	}
	if cause == nil {
		e.status = s
		return e
	}
	code := codes.Unavailable
	switch {
	case errors.Is(cause, context.DeadlineExceeded):
		code = codes.DeadlineExceeded
	case errors.Is(cause, context.Canceled), errors.Is(cause, ErrClosed):
		code = codes.Canceled
	case s != nil && s.Code() != codes.OK:
		code = s.Code()
	}
	end := status.New(code, cause.Error()+e.tried())
	if s != nil {
		end = withDetails(end, s)
	}
	e.status = end
	return e
}

// withDetails copies the details of a response, such as its reason and retry delay.
func withDetails(s, from *status.Status) *status.Status {
	var details []protoadapt.MessageV1
	for _, d := range from.Details() {
		if m, ok := d.(protoadapt.MessageV1); ok {
			details = append(details, m)
		}
	}
	if with, err := s.WithDetails(details...); err == nil {
		return with
	}
	return s
}

// EventsTrimmedError ends an event stream that cannot continue without a gap, because its next event has been trimmed.
type EventsTrimmedError struct {
	// OldestEventID is the oldest event that is still kept; "" when there is none.
	OldestEventID string
}

func (e *EventsTrimmedError) Error() string {
	if e.OldestEventID == "" {
		return "the next events are no longer retained"
	}
	return "the next events are no longer retained; the oldest is " + e.OldestEventID
}

// EventNotYetError rejects a request to resume after an event that this lineage has not reached.
type EventNotYetError struct{}

func (*EventNotYetError) Error() string { return "the event has not happened yet" }

// LineageChangedError rejects an event id or page token from before a restore or recovery. A consumer that keeps a copy of
// the graph must rebuild it.
type LineageChangedError struct {
	// Current is the lineage of the graph now, 8 hexadecimal digits.
	Current string
}

func (e *LineageChangedError) Error() string {
	return "the graph was restored or recovered and has lineage " + e.Current + " now; start over"
}

// typedOf returns the typed error for a status, or nil.
func typedOf(s *status.Status) error {
	info := infoOf(s)
	switch info.GetReason() {
	case "EVENTS_TRIMMED":
		return &EventsTrimmedError{OldestEventID: info.GetMetadata()["oldest_event_id"]}
	case "EVENT_NOT_YET":
		return &EventNotYetError{}
	case "LINEAGE_CHANGED":
		return &LineageChangedError{Current: info.GetMetadata()["lineage"]}
	default:
		return nil
	}
}

// infoOf returns the ErrorInfo in the server's domain, or nil.
func infoOf(s *status.Status) *errdetails.ErrorInfo {
	for _, d := range s.Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok && info.GetDomain() == domain {
			return info
		}
	}
	return nil
}

// retryAfter returns the server's retry delay; ok is false if it gave none.
func retryAfter(s *status.Status) (after time.Duration, ok bool) {
	for _, d := range s.Details() {
		if info, is := d.(*errdetails.RetryInfo); is {
			return max(info.GetRetryDelay().AsDuration(), 0), true
		}
	}
	return 0, false
}
