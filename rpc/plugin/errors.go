package plugin

import (
	"context"
	"errors"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// Reasons why a plugin does not run, in addition to the failures in source.go.
var (
	// ErrVersion: it was written against another version of the interface.
	ErrVersion = errors.New("unsupported version of the plugin interface")
	// ErrAbsent: this node lacks the plugin, or its configured version.
	ErrAbsent  = errors.New("does not run on this node")
	errMissing = errors.New("it is not installed")
	// ErrInit: it could not be started.
	ErrInit = errors.New("did not start")
	// ErrSuspended: it is temporarily not called, after too many consecutive failures.
	ErrSuspended = errors.New("is suspended after repeated failures")
	// ErrChange: the plugin's changes made the record invalid.
	ErrChange = errors.New("made an invalid change")
)

// An Error is the reason that a plugin stopped an operation: a [sdk.Refusal], [ErrAbsent], or a failure.
type Error struct {
	Plugin string
	Hook   sdk.Hook
	// Field names the offending field, or is empty for the whole record.
	Field string
	Err   error
}

func (e *Error) Error() string {
	var refusal *sdk.Refusal
	switch {
	case errors.As(e.Err, &refusal):
		return fmt.Sprintf("refused by plugin %s: %s", e.Plugin, refusal.Reason)
	case errors.Is(e.Err, ErrAbsent):
		return fmt.Sprintf("plugin %s %v", e.Plugin, e.Err)
	default:
		return fmt.Sprintf("plugin %s in %s: %v", e.Plugin, e.Hook, e.Err)
	}
}

func (e *Error) Unwrap() error { return e.Err }

// ErrorType classes a failure for metrics.
func ErrorType(err error) string {
	switch {
	case errors.Is(err, ErrVersion):
		return "version_mismatch"
	case errors.Is(err, ErrInit):
		return "init_failed"
	case errors.Is(err, ErrAbsent), errors.Is(err, errMissing):
		return "not_found"
	case errors.Is(err, ErrTimeout), errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	case errors.Is(err, ErrTrap):
		return "trap"
	case errors.Is(err, ErrMemory):
		return "memory"
	case errors.Is(err, sdk.ErrMalformed), errors.Is(err, ErrChange):
		return "malformed"
	default:
		return "hook_failed"
	}
}

// ErrorTypes lists the possible results of [ErrorType].
func ErrorTypes() []string {
	return []string{"init_failed", "hook_failed", "not_found", "version_mismatch", "timeout", "trap", "memory", "malformed"}
}

// invalidChange names the field of a change that fails validation.
func invalidChange(err error) (field string, wrapped error) {
	var refusal *graph.Error
	var at *fieldError
	switch {
	case errors.As(err, &refusal):
		field = refusal.Field
	case errors.As(err, &at):
		field = at.field
	}
	return field, fmt.Errorf("%w: %w", ErrChange, err)
}

// forLog returns a failure's message without the record content that graph errors quote.
func forLog(err error) string {
	var refusal *graph.Error
	if errors.As(err, &refusal) {
		return fmt.Sprintf("%v of %s", ErrChange, refusal.Field)
	}
	return err.Error()
}
