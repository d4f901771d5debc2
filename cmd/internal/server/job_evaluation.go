package server

import (
	"context"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/evaluate"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// setScoreRuleRunner lets the server run its score rules with the code of `score run`.
func setScoreRuleRunner(api *rpc.Config) {
	api.ScoreRules.Check = evaluate.CheckRule
	api.ScoreRules.Open = func(t *rpc.ScoreRuleTask) func(context.Context) (time.Duration, error) {
		return evaluate.NewWatcher(t.Conn, t, t.Rule, t.Checkpoint).Step
	}
}
