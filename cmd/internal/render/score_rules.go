package render

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// ScoreRules shows each rule with its status.
func ScoreRules(r *pb.ListScoreRulesResponse) string {
	if len(r.Rules) == 0 {
		return "no score rules"
	}
	var blocks []string
	for _, rule := range r.Rules {
		blocks = append(blocks, ScoreRule(rule))
	}
	return strings.Join(blocks, "\n")
}

// ScoreRule shows a rule with its status.
func ScoreRule(r *pb.ScoreRule) string {
	s := r.Status
	fields := []string{
		"rule", r.Name, "judge", r.Judge, "model", r.Model, "sample", fmt.Sprint(r.Sample), "selection", CompactJSON(r.Selection),
		"created", Timestamp(r.CreatedAt), "backlog", fmt.Sprint(s.GetBacklog()),
	}
	if s.GetOldestWaitingAt() != nil {
		fields = append(fields, "waiting since", Timestamp(s.OldestWaitingAt))
	}
	for _, outcome := range slices.Sorted(maps.Keys(s.GetTraces())) {
		fields = append(fields, strings.ReplaceAll(outcome, "_", " "), fmt.Sprint(s.Traces[outcome]))
	}
	spent := plural.Count(s.GetInputTokens()+s.GetOutputTokens(), "token")
	if s.GetCost() > 0 {
		spent += fmt.Sprintf(", %.4f %s", s.Cost, s.Currency)
	}
	fields = append(fields, "skipped because", s.GetSkipReason(), "model calls", fmt.Sprint(s.GetCalls()), "spent", spent)
	if s.GetFailing() {
		fields = append(fields, "state", "failing")
	}
	if s.GetLastError() != "" {
		fields = append(fields, "last error", Timestamp(s.LastErrorAt)+": "+s.LastError)
	}
	return Fields(fields...)
}
