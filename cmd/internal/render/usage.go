package render

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// FormatCSV is the format of commands whose result is one table.
const FormatCSV Format = "csv"

// CSV prints a table as RFC 4180. Unsafe characters are escaped as in a table, and a cell that a spreadsheet would take for
// a formula gets a leading apostrophe.
func (o *Printer) CSV(heading []string, rows [][]string) error {
	records := slices.Concat([][]string{heading}, rows)
	for i, row := range records {
		records[i] = make([]string, len(row))
		for j, cell := range row {
			cell = Sanitize(cell)
			if strings.IndexAny(strings.TrimLeftFunc(cell, unicode.IsSpace), "=+-@＝＋－＠") == 0 {
				cell = "'" + cell
			}
			records[i][j] = formulaAfterSemicolon.Replace(cell)
		}
	}
	return csv.NewWriter(o.W).WriteAll(records)
}

// formulaAfterSemicolon protects the spreadsheets that split a CSV file at semicolons, as they do in much of Europe.
var formulaAfterSemicolon = strings.NewReplacer(";=", ";'=", ";+", ";'+", ";-", ";'-", ";@", ";'@", `;"`, `;'"`)

func integer(n int64) string { return strconv.FormatInt(n, 10) }

// decimal formats a number in full, and an absent one as nothing.
func decimal(f *float64) string {
	if f == nil {
		return ""
	}
	return strconv.FormatFloat(*f, 'f', -1, 64)
}

// usageHeading names the cells of usageCells.
var usageHeading = strings.Fields(`calls failed_calls prompt_tokens completion_tokens total_tokens cached_tokens cache_creation_tokens
	reasoning_tokens calls_without_tokens cost unpriced_calls latency_mean_ms latency_p50_ms latency_p90_ms latency_p95_ms latency_p99_ms
	tool_calls tool_failures tool_mean_ms tool_p50_ms tool_p90_ms tool_p95_ms tool_p99_ms`)

func usageCells(r *pb.UsageRow) []string {
	latency := func(l *pb.Latency) []string {
		if l == nil {
			return make([]string, 5)
		}
		return []string{decimal(&l.MeanMs), decimal(&l.P50Ms), decimal(&l.P90Ms), decimal(&l.P95Ms), decimal(&l.P99Ms)}
	}
	return slices.Concat([]string{
		integer(r.GetCalls()), integer(r.GetFailedCalls()), integer(r.GetPromptTokens()), integer(r.GetCompletionTokens()),
		integer(r.GetTotalTokens()), integer(r.GetCachedTokens()), integer(r.GetCacheCreationTokens()), integer(r.GetReasoningTokens()),
		integer(r.GetCallsWithoutTokens()), decimal(r.Cost), integer(r.GetUnpricedCalls()),
	}, latency(r.GetLatency()), []string{integer(r.GetToolCalls()), integer(r.GetToolFailures())}, latency(r.GetToolLatency()))
}

// UsageCSV returns the heading and the rows of a reply, with every figure and without the total.
func UsageCSV(groupBy []string, reply *pb.UsageResponse) (heading []string, rows [][]string) {
	for _, r := range reply.GetRows() {
		var cells []string
		for _, dimension := range groupBy {
			cells = append(cells, r.GetGroup()[dimension])
		}
		rows = append(rows, append(cells, usageCells(r)...))
	}
	return slices.Concat(groupBy, usageHeading), rows
}

// costText never shows unpriced calls as free. A plus sign marks a cost that leaves some out.
func costText(r *pb.UsageRow) string {
	switch {
	case r.GetCalls() == 0:
		return "-"
	case r.Cost == nil:
		return "unpriced"
	}
	text := fmt.Sprintf("%.4f", r.GetCost())
	if r.GetCost() > 0 && r.GetCost() < 0.00005 {
		text = "<0.0001"
	}
	if r.GetUnpricedCalls() > 0 {
		text += "+"
	}
	return text
}

// tokensText shows a count that no call has stated as a dash.
func tokensText(r *pb.UsageRow, n int64) string {
	if n == 0 && r.GetCallsWithoutTokens() == r.GetCalls() {
		return "-"
	}
	return integer(n)
}

func percentileTexts(l *pb.Latency) []string {
	if l == nil {
		return []string{"-", "-"}
	}
	return []string{fmt.Sprintf("%.0f", l.P50Ms), fmt.Sprintf("%.0f", l.P95Ms)}
}

// UsageTable formats a reply with its total, and says which calls the cost leaves out.
func UsageTable(groupBy []string, reply *pb.UsageResponse) string {
	total := reply.GetTotal()
	if len(reply.GetRows()) == 0 {
		return "no calls or tool invocations match"
	}
	heading := []string{"calls", "failed", "input", "cached", "output", "reasoning", "cost", "p50 ms", "p95 ms", "tool calls", "tool failures"}
	figures := func(r *pb.UsageRow) []string {
		return slices.Concat([]string{
			integer(r.GetCalls()), integer(r.GetFailedCalls()), tokensText(r, r.GetPromptTokens()), tokensText(r, r.GetCachedTokens()),
			tokensText(r, r.GetCompletionTokens()), tokensText(r, r.GetReasoningTokens()), costText(r),
		}, percentileTexts(r.GetLatency()), []string{integer(r.GetToolCalls()), integer(r.GetToolFailures())})
	}
	if total.GetCalls() == 0 {
		heading = []string{"tool calls", "tool failures", "p50 ms", "p95 ms"}
		figures = func(r *pb.UsageRow) []string {
			return append([]string{integer(r.GetToolCalls()), integer(r.GetToolFailures())}, percentileTexts(r.GetToolLatency())...)
		}
	}
	var rows [][]string
	for _, r := range reply.GetRows() {
		labels := make([]string, len(groupBy))
		for i, dimension := range groupBy {
			labels[i] = cmp.Or(r.GetGroup()[dimension], "(none)")
		}
		rows = append(rows, append(labels, figures(r)...))
	}
	if len(rows) > 1 || reply.GetTruncated() {
		rows = append(rows, slices.Concat([]string{"total"}, make([]string, max(0, len(groupBy)-1)), figures(total)))
	}
	return Table(slices.Concat(groupBy, heading), rows) + "\n" + unpricedNote(reply)
}

func unpricedNote(reply *pb.UsageResponse) string {
	total, models := reply.GetTotal(), reply.GetUnpricedModels()
	if total.GetUnpricedCalls() == 0 {
		return ""
	}
	note := fmt.Sprintf("\nThe cost leaves out %d of %d calls: %d without token counts, %d without a price.\n", total.GetUnpricedCalls(),
		total.GetCalls(), total.GetCallsWithoutTokens(), total.GetUnpricedCalls()-total.GetCallsWithoutTokens())
	if len(models) > 0 {
		note += "No price for: " + Truncate(oneLine(strings.Join(models, ", ")), 300) + "\n" +
			"Set one with: memory-graph price set MODEL INPUT_PRICE OUTPUT_PRICE\n"
	}
	return note
}

// PriceRows returns the heading and the rows of a price table.
func PriceRows(table *pb.PriceTable) (heading []string, rows [][]string) {
	for _, p := range table.GetPrices() {
		rows = append(rows, []string{p.GetModel(), decimal(p.Input), decimal(p.Output), decimal(p.CachedInput), decimal(p.CacheCreation)})
	}
	return []string{"model", "input", "output", "cached_input", "cache_creation"}, rows
}

// SessionSummaryTable formats sessions with their totals, one row each.
func SessionSummaryTable(sessions []*pb.SessionSummary) string {
	var rows [][]string
	for _, s := range sessions {
		u := s.GetUsage()
		rows = append(rows, []string{
			s.GetId(), s.GetState(), Timestamp(s.GetLastActivityAt()), integer(s.GetTurns()), integer(u.GetCalls()),
			tokensText(u, u.GetTotalTokens()), costText(u), integer(u.GetFailedCalls() + u.GetToolFailures()), strings.Join(s.GetModels(), ","),
			s.GetMetadata()["session_key"], s.GetFirstPrompt(),
		})
	}
	return TableWithCellWidth([]string{"id", "state", "last activity", "turns", "calls", "tokens", "cost", "failures", "models", "key", "first prompt"}, rows, 40)
}

// SessionSummaryFields formats the totals of one session.
func SessionSummaryFields(s *pb.SessionSummary) string {
	u := s.GetUsage()
	return Fields("id", s.GetId(), "state", s.GetState(), "started", Timestamp(s.GetStartedAt()), "last activity", Timestamp(s.GetLastActivityAt()),
		"turns", integer(s.GetTurns()), "calls", fmt.Sprintf("%d (%d failed, %d unpriced)", u.GetCalls(), u.GetFailedCalls(), u.GetUnpricedCalls()),
		"input tokens", tokensText(u, u.GetPromptTokens()), "output tokens", tokensText(u, u.GetCompletionTokens()), "cost", costText(u),
		"tool calls", fmt.Sprintf("%d (%d failed)", u.GetToolCalls(), u.GetToolFailures()), "models", strings.Join(s.GetModels(), ", "),
		"agents", strings.Join(s.GetAgents(), ", "), "tools", strings.Join(s.GetTools(), ", "), "metadata", KeyValues(s.GetMetadata()),
		"first prompt", oneLine(s.GetFirstPrompt()))
}
