package spend

// This file gives a reasoning model enough tokens, and reports how calls were changed for their models.

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/compose"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
)

// serverReasoningLimits replace, one after the other, the output limit that the server gives to a call without one.
var serverReasoningLimits = []int64{16_384, 32_768}

// Warnings returns how the calls so far were changed for their models. Each warning has been reported once.
func (c *Caller) Warnings() []string { return c.warnings }

func (c *Caller) warnOnce(call Call, texts ...string) {
	for _, text := range texts {
		warning := call.model() + ": " + text
		if !slices.Contains(c.warnings, warning) {
			c.warnings = append(c.warnings, warning)
			c.Warn(Warning{Text: warning})
		}
	}
}

// reasoningLimits returns the higher output limits that a call may get. A limit that the user chose is never raised.
func (c *Caller) reasoningLimits(call Call) []int64 {
	lacks := func(name string) bool { return compose.JSON(call.Body[name]) == "null" }
	switch {
	case call.ReasoningLimit > 0:
		return []int64{call.ReasoningLimit}
	case c.options.Account != nil && lacks("max_tokens") && lacks("max_completion_tokens"):
		return serverReasoningLimits
	}
	return nil
}

// withLimit also expects the whole limit to be used, so that a raised limit cannot exceed --max-cost.
func (c Call) withLimit(tokens int64) Call {
	c.Body = maps.Clone(c.Body)
	c.Body["max_tokens"] = tokens
	c.OutputTokens = tokens
	return c
}

// sendForReasoning is like send, and repeats the call with a higher limit if reasoning has used up the present one.
func (c *Caller) sendForReasoning(ctx context.Context, call Call) (Result, error) {
	limits := c.reasoningLimits(call)
	known := c.raisedLimits[call.model()]
	if known > 0 && len(limits) > 0 {
		call = call.withLimit(min(known, slices.Max(limits)))
	}
	result, err := c.send(ctx, call)
	for _, limit := range limits {
		if err != nil || limit <= known || !result.cutOffByReasoning() {
			continue
		}
		result, err = c.send(ctx, call.withLimit(limit))
		if !chat.IsBadRequest(result.Failure) && !isUnsent(result.Failure) { // a refused limit must not fail later calls
			c.raisedLimits[call.model()] = limit
			c.warnOnce(call, fmt.Sprintf("the model's reasoning used up the token limit, so it is now %d", limit))
		}
	}
	return result, err
}

func (r Result) cutOffByReasoning() bool {
	reportsReasoning := r.Tokens != nil && r.Tokens.Reasoning > 0
	reasoned := reportsReasoning || r.Text == "" || chat.WithoutReasoning(r.Text) != r.Text
	return r.FinishReason == "length" && reasoned
}
