// Package spend makes the model calls of an evaluation.
//
// It calls only the endpoint that the user or the operator names. It prices each call with the server's prices, enforces the
// limits on calls and cost, waits as Retry-After asks, reports progress, and records each call on the server.
package spend

import (
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
)

// Options are common to everything that calls a model.
type Options struct {
	// Model, unless it is empty, replaces the model of the recorded call, the prompt or the judge.
	Model string
	// DryRun estimates the calls, and stores nothing.
	DryRun bool
	// One of Endpoint and Account makes the calls. A dry run needs neither.
	Endpoint *Endpoint
	Account  Account
	// MaxCalls and MaxCost are nil for no limit. Retries count.
	MaxCalls *int
	MaxCost  *float64

	// OnWarning receives each warning. Like the other callbacks, it may be nil.
	OnWarning func(Warning)
	// OnProgress receives the current step, which quotes neither a user nor the endpoint.
	OnProgress func(step string, spent Totals)
	// OnNotice receives the start of a replay, and each retry with the endpoint's text. Without it, a retry is progress.
	OnNotice func(text string)
}

// An Endpoint is the user's own model endpoint.
type Endpoint struct {
	*chat.Client
	// Host has the scheme and the host, by which calls are priced.
	Host string
	// KeySource names the settings that hold the key.
	KeySource string
}

// A Warning is a problem that does not stop the work. Its text may quote a user.
type Warning struct {
	// Item is the id of the dataset item that it concerns, or "".
	Item string
	Text string
}

func (w Warning) String() string {
	if w.Item == "" {
		return w.Text
	}
	return "item " + w.Item + ": " + w.Text
}

// A UsageError is a mistake in the options that shows only after records have been read.
type UsageError struct{ error }

// Usagef formats a [UsageError].
func Usagef(format string, args ...any) error { return UsageError{fmt.Errorf(format, args...)} }

// A NoPriceError means that MaxCost cannot be enforced.
type NoPriceError struct{ Model string }

func (e NoPriceError) Error() string {
	return fmt.Sprintf("--max-cost needs a price, and the server has none for the model %q", e.Model)
}
