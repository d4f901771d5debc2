package search

// This file ends the searches of a call early enough that the call can still reply without their results.

import (
	"context"
	"errors"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
)

// KeepDeadline gives the embedding endpoint half of the time until the call's deadline, and all searches three
// quarters. The caller calls stop when the searches have ended.
func (r *Run) KeepDeadline() (stop func()) {
	deadline, limited := r.ctx.Deadline()
	if !limited {
		return func() {}
	}
	left := time.Until(deadline)
	r.vectorDeadline = deadline.Add(-left / 2)
	r.ctx, stop = context.WithDeadline(r.ctx, deadline.Add(-left/4))
	return stop
}

// Err returns an error once the searches must end.
func (r *Run) Err() error { return r.ctx.Err() }

// WarnIfLate turns the error of a search that KeepDeadline has ended into a warning, and returns any other error
// unchanged.
func (r *Run) WarnIfLate(err error, warning string) error {
	if r.vectorDeadline.IsZero() || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	r.Warnings = append(r.Warnings, warning)
	return nil
}

// embedInTime stops waiting at the deadline for vectors. The local model stops then too. A request to an endpoint
// goes on until the embedder's own timeout, so that the circuit breaker counts it, and later calls do not wait for an
// endpoint that hangs.
func (r *Run) embedInTime(text string) (QueryVector, error) {
	if r.vectorDeadline.IsZero() {
		return r.service.Embed(r.ctx, text, r.ForRecall)
	}
	wait, cancel := context.WithDeadline(r.ctx, r.vectorDeadline)
	defer cancel()
	if wait.Err() != nil {
		return nil, wait.Err()
	}
	work := wait
	if r.service.LocalProblem == nil {
		work = context.WithoutCancel(wait)
	}
	var vector QueryVector
	done := make(chan error, 1)
	go func() {
		var err error
		vector, err = panics.Call(func() (QueryVector, error) { return r.service.Embed(work, text, r.ForRecall) })
		panics.Log(r.service.Logger, err)
		done <- err
	}()
	select {
	case err := <-done:
		if errors.Is(err, panics.ErrPanic) {
			panic(err) // it fails the request, as it does without a deadline
		}
		return vector, err
	case <-wait.Done():
		return nil, wait.Err()
	}
}
