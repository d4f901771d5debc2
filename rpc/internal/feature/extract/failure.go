package extract

// This file decides whether a failed model call is the fault of its batch or of the endpoint.

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jobfailure"
)

// probe sends a request without messages, and returns its failure. cause is the failure of the batch's call, or nil.
func (a *attempt) probe(ctx context.Context, cause error) error {
	// A reasoning model may refuse a low limit of tokens, so only a probe with the call's limit can confirm a refusal.
	isShort := !chat.IsBadRequest(cause)
	tokens, err := a.model.probe(ctx, isShort)
	a.correction.Tokens += tokens
	if isShort && chat.IsBadRequest(err) {
		return a.probe(ctx, err)
	}
	if chat.IsBadRequest(err) { // the text cannot quote a user, and may describe the account, so only operators get it
		a.Logger.Warn("the extraction endpoint refuses a request without messages", "error", err)
	}
	a.probeFailed = err != nil
	return err
}

// probeIfSuspect tests the endpoint before the call for a suspect, so that a failure of that call counts against its batch.
func (a *attempt) probeIfSuspect(ctx context.Context) error {
	if !a.isSuspect {
		return nil
	}
	err := a.probe(ctx, nil)
	if err == nil {
		return nil
	}
	a.Count(eventCallFailed, 1)
	refusal := &graph.Error{Kind: graph.Precondition, Reason: reasonUnavailable, Message: a.explain(err, answer{}) + "; no memory has changed"}
	return jobfailure.WithCodeOf(refusal, err)
}

// isForbidden reports whether an error has status 403. The cause may be the API key, or a single input that moderation
// has flagged.
func isForbidden(err error) bool {
	status, ok := errors.AsType[*outbound.StatusError](err)
	return ok && status.Status == http.StatusForbidden
}

// describe says why a model call failed, without text of the endpoint.
func describe(err error, answer answer) string {
	status, isStatus := errors.AsType[*outbound.StatusError](err)
	switch {
	case answer.isCutOff(err):
		return fmt.Sprintf("the model's output was cut off, at %d tokens or at the end of its context", maxOutputTokens)
	case errors.Is(err, errInvalidOutput):
		return err.Error()
	case isStatus:
		return fmt.Sprintf("the extraction endpoint answered %d %s", status.Status, http.StatusText(status.Status))
	case chat.IsOutage(err):
		return "the extraction endpoint cannot be reached"
	}
	return "the extraction endpoint gave no valid reply within EXTRACTION_TIMEOUT"
}

// explain describes a failure, and adds the likely causes if the endpoint refuses every request.
func (a *attempt) explain(err error, answer answer) string {
	if a.probeFailed && chat.IsBadRequest(err) {
		return describe(err, answer) + ", also to a request without messages: check the key, the account's balance and the model"
	}
	return describe(err, answer)
}

func (a *attempt) modelError(err error, answer answer) error {
	a.Count(eventCallFailed, 1)
	if _, isStatus := errors.AsType[*outbound.StatusError](err); !isStatus && !errors.Is(err, errInvalidOutput) {
		a.Logger.Warn("a call of the extraction endpoint failed", "error", err)
	}
	refusal := &graph.Error{Kind: graph.Precondition, Reason: reasonFailed, Message: fmt.Sprintf(
		"%s; no memory has changed, and the call is recorded as %s", a.explain(err, answer), a.CallId)}
	flagged := isForbidden(err) && !a.probeFailed
	isOutage := chat.IsOutage(err) && !flagged || chat.IsBadRequest(err) && a.probeFailed
	if isOutage || a.probeFailed && a.byJob { // a request keeps the reason that earlier releases returned
		refusal.Reason = reasonUnavailable
	}
	return jobfailure.WithCodeOf(refusal, err)
}
