package spend

import (
	"context"
	"errors"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
)

// A completer sends one request to a model.
type completer interface {
	Complete(context.Context, chat.Request) (chat.Reply, error)
}

// An Account is the server's evaluation endpoint, with the budget of one tenant. Its Complete returns a [graph.Error] for a
// call that it did not send.
type Account interface {
	completer
	// CheckModel refuses a model that the operator has not allowed.
	CheckModel(name string) error
	// Host returns the scheme and host of the endpoint.
	Host() string
}

func isUnsent(failure error) bool {
	_, unsent := errors.AsType[*graph.Error](failure)
	return unsent
}

// unsentOutcome returns the outcome of a call that an account did not send.
func unsentOutcome(err error) (Result, error) {
	switch {
	case errors.Is(err, graph.Invalid), errors.Is(err, graph.NotFound):
		return Result{Failure: err}, nil
	case errors.Is(err, graph.Exhausted):
		return Result{}, fmt.Errorf("%w: %w", ErrLimit, err)
	default:
		return Result{}, err
	}
}
