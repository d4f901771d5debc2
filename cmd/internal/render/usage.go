package render

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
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
			records[i][j] = EscapeFormula(Sanitize(cell))
		}
	}
	return csv.NewWriter(o.W).WriteAll(records)
}

// EscapeFormula puts an apostrophe before what a spreadsheet would evaluate in a cell of a CSV file.
func EscapeFormula(cell string) string {
	if isFormula(cell) {
		cell = "'" + cell
	}
	return formulaAfterSemicolon.Replace(cell)
}

var negativeNumber = regexp.MustCompile(`^-\d+(\.\d+)?(e[-+]\d+)?$`)

// isFormula reports whether a spreadsheet could evaluate a cell. A negative number, such as a score, must stay a number.
func isFormula(cell string) bool {
	start := strings.TrimLeftFunc(cell, unicode.IsSpace)
	return strings.IndexAny(start, "=+-@＝＋－＠") == 0 && !negativeNumber.MatchString(cell)
}

// formulaAfterSemicolon protects the spreadsheets that split a CSV file at semicolons, as they do in much of Europe.
// They also begin a row at a line break in a cell.
var formulaAfterSemicolon = strings.NewReplacer(";=", ";'=", ";+", ";'+", ";-", ";'-", ";@", ";'@", `;"`, `;'"`,
	"\n=", "\n'=", "\n+", "\n'+", "\n-", "\n'-", "\n@", "\n'@", "\r=", "\r'=", "\r+", "\r'+", "\r-", "\r'-", "\r@", "\r'@")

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
	tool_calls tool_failures tool_mean_ms tool_p50_ms tool_p90_ms tool_p95_ms tool_p99_ms currency
	first_token_mean_ms first_token_p50_ms first_token_p90_ms first_token_p95_ms first_token_p99_ms
	embedding_calls embedding_failures embedding_tokens embedding_cost rerank_calls rerank_failures rerank_tokens rerank_cost
	lost_tokens lost_cost scores`)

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
	}, latency(r.GetLatency()), []string{integer(r.GetToolCalls()), integer(r.GetToolFailures())}, latency(r.GetToolLatency()),
		[]string{r.GetCurrency()}, latency(r.GetTimeToFirstToken()), []string{
			integer(r.GetEmbeddingCalls()), integer(r.GetEmbeddingFailures()), integer(r.GetEmbeddingTokens()), decimal(r.EmbeddingCost),
			integer(r.GetRerankCalls()), integer(r.GetRerankFailures()), integer(r.GetRerankTokens()), decimal(r.RerankCost),
			integer(r.GetLostTokens()), decimal(r.LostCost), scoreSummaryText(r.GetScores()),
		})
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

// allCalls counts chat, embedding and reranking calls.
func allCalls(r *pb.UsageRow) int64 { return r.GetCalls() + r.GetEmbeddingCalls() + r.GetRerankCalls() }

// isBilled reports whether a row has a model call, or a step such as an advisor's, which has tokens but is no call.
func isBilled(r *pb.UsageRow) bool { return allCalls(r) > 0 || r.GetTotalTokens() > 0 }

// withCurrency appends a currency, if there is one.
func withCurrency(text, currency string) string { return strings.TrimSpace(text + " " + currency) }

// costText never shows unpriced calls as free. A plus sign marks a cost that leaves some out.
func costText(r *pb.UsageRow) string {
	switch {
	case !isBilled(r):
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

func embeddedTokensText(r *pb.UsageRow) string {
	if r.GetEmbeddingTokens() == 0 && r.GetEmbeddingCalls() > 0 {
		return "-"
	}
	return integer(r.GetEmbeddingTokens())
}

func percentileTexts(l *pb.Latency) []string {
	if l == nil {
		return []string{"-", "-"}
	}
	return []string{fmt.Sprintf("%.0f", l.P50Ms), fmt.Sprintf("%.0f", l.P95Ms)}
}

// errorWidth is wider than other cells, because many errors begin alike.
const errorWidth = 120

// UsageTable formats a reply with its total, and says which calls the cost leaves out.
func UsageTable(groupBy []string, reply *pb.UsageResponse) string {
	total := reply.GetTotal()
	if len(reply.GetRows()) == 0 && total.GetOtherFailures() == 0 {
		return "no calls or tool invocations match"
	}
	heading := []string{
		"calls", "failed", "input", "cached", "output", "reasoning", withCurrency("cost", reply.GetCurrency()),
		"p50 ms", "p95 ms", "tool calls", "tool failures",
	}
	hasOtherCalls := allCalls(total) > total.GetCalls()
	figures := func(r *pb.UsageRow) []string {
		cells := slices.Concat([]string{
			integer(r.GetCalls()), integer(r.GetFailedCalls()), tokensText(r, r.GetPromptTokens()), tokensText(r, r.GetCachedTokens()),
			tokensText(r, r.GetCompletionTokens()), tokensText(r, r.GetReasoningTokens()), costText(r),
		}, percentileTexts(r.GetLatency()), []string{integer(r.GetToolCalls()), integer(r.GetToolFailures())})
		if hasOtherCalls {
			cells = append(cells, integer(r.GetEmbeddingCalls()), embeddedTokensText(r), integer(r.GetRerankCalls()))
		}
		return cells
	}
	if hasOtherCalls {
		heading = append(heading, "embeddings", "embedded tokens", "rerankings")
	}
	if !isBilled(total) {
		heading = []string{"tool calls", "tool failures", "p50 ms", "p95 ms"}
		figures = func(r *pb.UsageRow) []string {
			return append([]string{integer(r.GetToolCalls()), integer(r.GetToolFailures())}, percentileTexts(r.GetToolLatency())...)
		}
	}
	cells := func(r *pb.UsageRow) []string {
		lost := []string{"", ""}
		if slices.Contains(groupBy, "cache_cause") {
			lost = []string{integer(r.GetLostTokens()), costText(&pb.UsageRow{Calls: 1, Cost: r.LostCost})}
		}
		others := ""
		if total.GetOtherFailures() > 0 {
			others = integer(r.GetOtherFailures())
		}
		return slices.Concat(figures(r), lost, []string{others, scoreSummaryText(r.GetScores())})
	}
	var rows [][]string
	for _, r := range reply.GetRows() {
		labels := make([]string, len(groupBy))
		for i, dimension := range groupBy {
			labels[i] = cmp.Or(r.GetGroup()[dimension], "(none)")
		}
		rows = append(rows, append(labels, cells(r)...))
	}
	hasUngroupedFailures := len(groupBy) > 0 && total.GetOtherFailures() > 0
	if len(rows) > 1 || reply.GetTruncated() || hasUngroupedFailures {
		rows = append(rows, slices.Concat([]string{"total"}, make([]string, max(0, len(groupBy)-1)), cells(total)))
	}
	optional := []string{"lost tokens", "lost cost", "other failures", "scores"}
	heading, rows = withoutEmpty(slices.Concat(groupBy, heading, optional), rows, optional...)
	table := Table(heading, rows)
	if slices.Contains(groupBy, "error") {
		table = TableWithCellWidth(heading, rows, errorWidth)
	}
	return table + "\n" + listPricesNote(reply) + unpricedNote(reply)
}

func listPricesNote(reply *pb.UsageResponse) string {
	if reply.GetDefaultPricesDate() == "" {
		return ""
	}
	return "\nThe cost uses the list prices of " + Sanitize(reply.GetDefaultPricesDate()) + ".\n"
}

func unpricedNote(reply *pb.UsageResponse) string {
	total, models := reply.GetTotal(), reply.GetUnpricedModels()
	if total.GetUnpricedCalls() == 0 {
		return ""
	}
	note := fmt.Sprintf("\nThe cost leaves out %d of %s, for lack of a price or of token counts.\n",
		total.GetUnpricedCalls(), plural.Count(allCalls(total), "call"))
	if len(models) > 0 {
		note += "No price for: " + Truncate(oneLine(strings.Join(models, ", ")), 300) + "\n" +
			"Set one with: memory-graph price set MODEL INPUT_PRICE OUTPUT_PRICE\n"
	}
	if len(models) > 0 && reply.GetDefaultPricesDate() == "" && cmp.Or(reply.GetCurrency(), "USD") == "USD" {
		note += "If the list prices are off, add them with: memory-graph price defaults on\n"
	}
	return note
}

// SessionSummaryTable formats sessions with their totals, one row each.
func SessionSummaryTable(sessions []*pb.SessionSummary) string {
	var rows [][]string
	currency := ""
	for _, s := range sessions {
		u := s.GetUsage()
		currency = cmp.Or(currency, u.GetCurrency())
		rows = append(rows, []string{
			s.GetId(), s.GetState(), Timestamp(s.GetLastActivityAt()), integer(s.GetTurns()), integer(u.GetCalls()),
			tokensText(u, u.GetTotalTokens()), costText(u),
			integer(u.GetFailedCalls() + u.GetToolFailures() + u.GetEmbeddingFailures() + u.GetRerankFailures() + u.GetOtherFailures()),
			scoreSummaryText(s.GetScores()), strings.Join(s.GetModels(), ","), s.GetMetadata()["session_key"], s.GetFirstPrompt(),
		})
	}
	heading, rows := withoutEmpty([]string{
		"id", "state", "last activity", "turns", "calls", "tokens", withCurrency("cost", currency), "failures",
		"scores", "models", "key", "first prompt",
	}, rows, "scores")
	return TableWithCellWidth(heading, rows, 40)
}

// SessionSummaryFields formats the totals of one session.
func SessionSummaryFields(s *pb.SessionSummary) string {
	u := s.GetUsage()
	return Fields("id", s.GetId(), "state", s.GetState(), "started", Timestamp(s.GetStartedAt()), "last activity", Timestamp(s.GetLastActivityAt()),
		"turns", integer(s.GetTurns()),
		"calls", fmt.Sprintf("%d (%d failed, %d unpriced)", u.GetCalls(), u.GetFailedCalls(), u.GetUnpricedCalls()),
		"input tokens", tokensText(u, u.GetPromptTokens()), "output tokens", tokensText(u, u.GetCompletionTokens()),
		"embeddings", fmt.Sprintf("%d (%s tokens)", u.GetEmbeddingCalls(), embeddedTokensText(u)), "rerankings", integer(u.GetRerankCalls()),
		"cost", withCurrency(costText(u), u.GetCurrency()),
		"tool calls", fmt.Sprintf("%d (%d failed)", u.GetToolCalls(), u.GetToolFailures()), "models", strings.Join(s.GetModels(), ", "),
		"agents", strings.Join(s.GetAgents(), ", "), "tools", strings.Join(s.GetTools(), ", "), "metadata", KeyValues(s.GetMetadata()),
		"environments", strings.Join(s.GetEnvironments(), ", "),
		"releases", strings.Join(s.GetReleases(), ", "),
		"tags", strings.Join(s.GetTags(), ", "),
		"scores", scoreSummaryText(s.GetScores()), "first prompt", oneLine(s.GetFirstPrompt()))
}
