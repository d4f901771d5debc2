package extract

import (
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/budget"
)

// estimateTokens returns the tokens to reserve for a call. They stay charged if the call's usage is never known.
func estimateTokens(system, input string) int64 {
	return int64(len(system)+len(input))/3 + maxOutputTokens
}

// checkBudget refuses a model call once the budget is used up.
func checkBudget(b budget.Counter, limit int64) error {
	if b.Used() < limit {
		return nil
	}
	return &graph.Error{Kind: graph.Exhausted, Reason: reasonBudget, Message: fmt.Sprintf(
		"extraction has used %d of the tenant's %d tokens for today: wait until 00:00 UTC, or raise EXTRACTION_DAILY_TOKENS", b.Used(), limit)}
}
