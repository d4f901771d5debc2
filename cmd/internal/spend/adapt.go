package spend

// This file gives a reasoning model enough tokens, and reports how calls were changed for their models.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Warnings returns how the calls so far were changed for their models. Each warning has been printed once.
func (c *Caller) Warnings() []string { return c.warnings }

func (c *Caller) warnOnce(call Call, texts ...string) {
	for _, text := range texts {
		warning := call.model() + ": " + text
		if !slices.Contains(c.warnings, warning) {
			c.warnings = append(c.warnings, warning)
			c.server.PrintWarnings([]string{warning})
		}
	}
}

// sendForReasoning is like send, and applies [Call.ReasoningLimit].
func (c *Caller) sendForReasoning(ctx context.Context, call Call) (Result, error) {
	if call.ReasoningLimit == 0 {
		return c.send(ctx, call)
	}
	if !slices.Contains(c.reasoningModels, call.model()) {
		result, err := c.send(ctx, call)
		if err != nil || !result.cutOffByReasoning() {
			return result, err
		}
		c.reasoningModels = append(c.reasoningModels, call.model())
		c.warnOnce(call, fmt.Sprintf("the model's reasoning used up the token limit, so it is now %d", call.ReasoningLimit))
		call.OutputTokens = call.ReasoningLimit // no call has yet shown what a whole answer costs
	}
	call.Body = maps.Clone(call.Body)
	call.Body["max_tokens"] = call.ReasoningLimit
	return c.send(ctx, call)
}

func (r Result) cutOffByReasoning() bool {
	reportsReasoning := r.Tokens != nil && r.Tokens.Reasoning > 0
	reasoned := reportsReasoning || r.Text == "" || strings.HasPrefix(r.Text, "<think>")
	return r.FinishReason == "length" && reasoned
}
