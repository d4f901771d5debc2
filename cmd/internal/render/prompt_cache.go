package render

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// lostCostText is a dash if nothing was lost.
func lostCostText(tokens int64, cost *float64, currency string) string {
	if tokens == 0 || cost == nil {
		currency = ""
	}
	return withCurrency(costText(&pb.UsageRow{Calls: min(tokens, 1), Cost: cost}), currency)
}

// CacheDiagnosis describes why one call hit or missed the prompt cache.
func CacheDiagnosis(d *pb.CacheDiagnosis) string {
	pairs := []string{
		"response", d.GetResponseId(), "previous", d.GetPreviousResponseId(), "cause", d.GetCause() + ": " + d.GetSummary(),
		"input", fmt.Sprintf("%s, %d cached", plural.Count(d.GetPromptTokens(), "token"), d.GetCachedTokens()),
	}
	if lost := d.GetLostTokens(); lost > 0 {
		pairs = append(pairs, "lost", fmt.Sprintf("about %s, %s", plural.Count(lost, "token"),
			lostCostText(lost, d.LostCost, d.GetCurrency())))
	}
	if diff := d.GetFirstDifference(); diff.GetBefore() != diff.GetAfter() {
		pairs = append(pairs, "differs at", fmt.Sprintf("%s[%d], byte %d", diff.GetPart(), diff.GetIndex(), diff.GetOffset()),
			"before", strconv.Quote(diff.GetBefore()), "after", strconv.Quote(diff.GetAfter()))
	}
	return Fields(pairs...)
}

// CacheReport draws the causes as a table, and then their examples.
func CacheReport(r *pb.CacheReport) string {
	if len(r.GetCauses()) == 0 {
		return "No calls match."
	}
	var rows [][]string
	var notes []string
	hasUnknown := false
	for _, c := range append(slices.Clip(r.GetCauses()), r.GetTotal()) {
		lost := integer(c.GetLostTokens())
		isTotalWithUnknown := c.GetCause() == "" && hasUnknown
		if c.GetLostTokens() == 0 && (c.GetCause() == "unknown" || isTotalWithUnknown) {
			lost = "unknown"
			hasUnknown = true
		}
		rows = append(rows, []string{
			cmp.Or(c.GetCause(), "total"), integer(c.GetCalls()), integer(c.GetPromptTokens()), integer(c.GetCachedTokens()),
			lost, lostCostText(c.GetLostTokens(), c.LostCost, r.GetCurrency()),
		})
		if e := c.GetExample(); e != nil {
			notes = append(notes, Sanitize(c.GetCause()+": "+e.GetSummary()), Sanitize("    in response "+e.GetResponseId()))
		}
	}
	notes = append(notes, "Losses are estimates.")
	if models := r.GetUnpricedModels(); len(models) > 0 {
		notes = append(notes, fmt.Sprintf("The cost leaves out models without a price, such as %q: see memory-graph price set.", models[0]))
	}
	table := Table([]string{"CAUSE", "CALLS", "INPUT", "CACHED", "LOST TOKENS", "LOST COST"}, rows)
	return strings.TrimRight(table, "\n") + "\n\n" + strings.Join(notes, "\n")
}

// ContextDiff draws the difference of two contexts.
func ContextDiff(d *pb.ContextDiff) string {
	if len(d.GetLines()) == 0 {
		return "The contexts are equal."
	}
	lines := []string{Sanitize("--- " + d.GetResponseId()), Sanitize("+++ " + d.GetOtherResponseId())}
	for _, line := range d.GetLines() {
		lines = append(lines, Sanitize(line.GetOp()+" "+line.GetText()))
	}
	return strings.Join(lines, "\n")
}
