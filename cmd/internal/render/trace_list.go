package render

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// TraceTable formats traces, one row each.
func TraceTable(traces []*pb.TraceSummary) string {
	if len(traces) == 0 {
		return "no traces match"
	}
	var rows [][]string
	currency := ""
	for _, t := range traces {
		usage := cmp.Or(t.Usage, &pb.UsageRow{})
		currency = cmp.Or(currency, usage.Currency)
		outcome := interruptionMark(t.Outcome) + cmp.Or(t.Answer, archivedMark(t.Archived))
		if t.Failed {
			outcome = strings.TrimSuffix("failed: "+t.Error, ": ")
		}
		if t.Incomplete {
			outcome = "(incomplete) " + outcome
		}
		duration := cmp.Or(traceDuration(t), "-")
		rows = append(rows, []string{
			t.TraceId, Timestamp(t.StartTime), t.Name, t.User, duration, integer(usage.Calls),
			tokensText(usage, usage.TotalTokens), costText(usage), scoreSummaryText(usage.Scores), t.Question, outcome,
		})
	}
	heading := []string{
		"trace", "started", "name", "user", "ms", "calls", "tokens", withCurrency("cost", currency), "scores", "question",
		"error or answer",
	}
	return Table(withoutEmpty(heading, rows, "user", "scores"))
}

// TraceCSV returns the heading and the rows of a list of traces.
func TraceCSV(traces []*pb.TraceSummary) (heading []string, rows [][]string) {
	for _, t := range traces {
		usage := cmp.Or(t.Usage, &pb.UsageRow{})
		rows = append(rows, []string{
			t.TraceId, t.Name, t.SessionId, t.SessionKey, t.User, t.StartTime.AsTime().Format(time.RFC3339Nano),
			traceDuration(t), strconv.FormatBool(t.Failed), t.Error, t.Environment, t.Release, strings.Join(t.Tags, ","),
			integer(usage.Calls), integer(usage.TotalTokens), decimal(usage.Cost), usage.Currency, scoreSummaryText(usage.Scores),
			t.Question, t.Answer,
		})
	}
	return strings.Fields(`trace_id name session_id session_key user start_time duration_ms failed error environment release tags
		calls total_tokens cost currency scores question answer`), rows
}

// traceDuration returns milliseconds, or "" if they are unknown.
func traceDuration(t *pb.TraceSummary) string {
	if t.DurationUnknown {
		return ""
	}
	return integer(t.DurationMs)
}
