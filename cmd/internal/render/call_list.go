package render

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func optionalInteger(n *int64) string {
	if n == nil {
		return ""
	}
	return integer(*n)
}

// scoreSummaryText formats the mean and the labels of each score, with their counts.
func scoreSummaryText(scores map[string]*pb.ScoreSummary) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(scores)) {
		s := scores[name]
		if s.Mean != nil {
			parts = append(parts, fmt.Sprintf("%s=%.4g (%d)", name, *s.Mean, s.Count))
		}
		for _, label := range slices.Sorted(maps.Keys(s.Labels)) {
			parts = append(parts, fmt.Sprintf("%s=%s (%d)", name, label, s.Labels[label]))
		}
	}
	return strings.Join(parts, ", ")
}

// withoutEmpty removes those of the named columns that are empty in every row.
func withoutEmpty(heading []string, rows [][]string, names ...string) ([]string, [][]string) {
	for _, name := range names {
		at := slices.Index(heading, name)
		if slices.ContainsFunc(rows, func(row []string) bool { return row[at] != "" }) {
			continue
		}
		heading = slices.Delete(heading, at, at+1)
		for i := range rows {
			rows[i] = slices.Delete(rows[i], at, at+1)
		}
	}
	return heading, rows
}

// CallTable formats model calls, one row each.
func CallTable(calls []*pb.CallSummary) string {
	if len(calls) == 0 {
		return "no calls match"
	}
	var rows [][]string
	currency := ""
	for _, c := range calls {
		currency = cmp.Or(currency, c.Currency)
		rows = append(rows, []string{
			c.ResponseId, c.CallId, Timestamp(c.StartTime), c.Model, cmp.Or(optionalInteger(c.LatencyMs), "-"),
			tokensText(nil, c.TotalTokens), costText(&pb.UsageRow{Calls: 1, Cost: c.Cost}), c.FinishReason,
			scoreSummaryText(c.Scores), cacheLossText(c), interruptionMark(c.Outcome) + cmp.Or(c.Error, c.Output, archivedMark(c.Archived)),
		})
	}
	heading := []string{
		"response", "call id", "started", "model", "ms", "tokens", withCurrency("cost", currency), "finish", "scores",
		"lost tokens", "error or output",
	}
	return Table(withoutEmpty(heading, rows, "call id", "finish", "scores", "lost tokens"))
}

// cacheLossText returns the tokens that a call lost to a miss of the prompt cache, with the cause.
func cacheLossText(c *pb.CallSummary) string {
	if c.LostTokens == 0 {
		return ""
	}
	return fmt.Sprintf("%d (%s)", c.LostTokens, c.CacheCause)
}

// CallCSV returns the heading and the rows of a list of calls.
func CallCSV(calls []*pb.CallSummary) (heading []string, rows [][]string) {
	for _, c := range calls {
		rows = append(rows, []string{
			c.ResponseId, c.CallId, c.SessionId, c.TraceId, c.Kind, c.Model, c.StartTime.AsTime().Format(time.RFC3339Nano),
			optionalInteger(c.LatencyMs), decimal(c.Cost), c.Currency, integer(c.PromptTokens), integer(c.CompletionTokens),
			integer(c.CachedTokens), c.FinishReason, strconv.FormatBool(c.Failed), c.Error, c.Agent, c.Template, c.TemplateVersion,
			c.Environment, c.Release, strings.Join(c.Tags, ","), KeyValues(c.CallMetadata), scoreSummaryText(c.Scores),
			c.CacheCause, integer(c.LostTokens), decimal(c.LostCost), c.Output,
		})
	}
	return strings.Fields(`response_id call_id session_id trace_id kind model start_time latency_ms cost currency
		prompt_tokens completion_tokens cached_tokens finish_reason failed error agent template template_version
		environment release tags call_metadata scores cache_cause lost_tokens lost_cost output`), rows
}

// ToolCallTable formats tool invocations, one row each.
func ToolCallTable(tools []*pb.ToolInvocationSummary) string {
	if len(tools) == 0 {
		return "no tool invocations match"
	}
	var rows [][]string
	for _, t := range tools {
		rows = append(rows, []string{
			t.Id, Timestamp(t.Timestamp), t.ToolName, t.Status, cmp.Or(optionalInteger(t.DurationMs), "-"),
			cmp.Or(t.Parameters, archivedMark(t.Archived)), interruptionMark(t.Outcome) + cmp.Or(t.Error, t.Result),
		})
	}
	return Table([]string{"id", "time", "tool", "status", "ms", "parameters", "error or result"}, rows)
}

// ToolCallCSV returns the heading and the rows of a list of tool invocations.
func ToolCallCSV(tools []*pb.ToolInvocationSummary) (heading []string, rows [][]string) {
	for _, t := range tools {
		rows = append(rows, []string{
			t.Id, t.ResponseId, t.SessionId, t.TraceId, t.ToolName, t.Status, t.Timestamp.AsTime().Format(time.RFC3339Nano),
			optionalInteger(t.DurationMs), t.Parameters, t.Result, t.Error, t.Model, t.Agent,
		})
	}
	return strings.Fields(`id response_id session_id trace_id tool_name status timestamp duration_ms parameters result error
		model agent`), rows
}

// archivedMark stands for a text that is only in an archive.
func archivedMark(isArchived bool) string {
	if isArchived {
		return "(archived)"
	}
	return ""
}
