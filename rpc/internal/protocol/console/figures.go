package console

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// figures are totals with the filters that select their calls, so that each can link to those.
type figures struct {
	*pb.UsageRow
	filters url.Values
	// definitions is nil where scores have no colors.
	definitions definitionReader
	// withoutAsides is set if the totals have no call of a judge, a replay or extraction.
	withoutAsides bool
}

// SessionFigures returns the totals of a session.
func (v *visit) SessionFigures(s *pb.SessionSummary) figures {
	f := v.Figures(s.Usage, "session_id", s.Id)
	f.withoutAsides = !slices.Contains(s.Environments, stored.ExperimentEnvironment) && !slices.Contains(s.Agents, stored.ExtractionService)
	return f
}

// Figures returns totals with their filters, given as names and values. Without any, those are the page's selection.
func (v *visit) Figures(row *pb.UsageRow, filters ...string) figures {
	if len(filters) == 0 {
		return figures{UsageRow: row, filters: v.selected, definitions: v.definitions}
	}
	return figures{definitions: v.definitions}.of(row, filters...).ofAllTime()
}

// of returns the totals of a part of the calls. An empty value selects the calls that state none.
func (f figures) of(row *pb.UsageRow, filters ...string) figures {
	query := url.Values{}
	for name, values := range f.filters {
		query[name] = nonEmpty(values)
	}
	for pair := range slices.Chunk(filters, 2) {
		name, value := pair[0], pair[1]
		if value != strings.TrimSpace(value) && slices.Contains(nameParameters, name) {
			query.Set("exact", "1")
		}
		switch {
		case value == "":
			query.Add("without", name)
		case !slices.Contains(repeatedFilters, name):
			query.Set(name, value)
		case !slices.Contains(query[name], value):
			query.Add(name, value)
		}
	}
	return figures{UsageRow: row, filters: query, definitions: f.definitions}
}

// repeatedFilters are the parameters that may have several values, which must all hold.
var repeatedFilters = []string{"tag", "score", "metadata", "call_metadata", "edge"}

// To returns the URL of a list for these totals, with further parameters.
func (f figures) To(page string, parameters ...string) string {
	if f.withoutAsides && page == "calls" {
		parameters = slices.Concat(parameters, []string{"exclude_asides", "1"})
	}
	return page + "?" + f.of(nil, parameters...).filters.Encode()
}

// CallFailures counts the failed chat, embedding and reranking calls.
func (f figures) CallFailures() int64 {
	return f.GetFailedCalls() + f.GetEmbeddingFailures() + f.GetRerankFailures()
}

// A scoreFigure is the mean of a score, or the count of one of its labels.
type scoreFigure struct{ Name, Value, Title, Link, Verdict string }

// maxScoreFigures bounds the scores in one cell of a table.
const maxScoreFigures = 12

// ScoreFigures returns the scores by name.
func (f figures) ScoreFigures() (all []scoreFigure) {
	for _, name := range slices.Sorted(maps.Keys(f.GetScores())) {
		s, condition := f.Scores[name], scoring.Quote(name)
		title := plural(s.Count, "score")
		if s.Mean != nil {
			verdict := f.definitions.verdict(name, scoring.Rating{Number: *s.Mean})
			all = append(all, scoreFigure{name, fmt.Sprintf("%.4g", *s.Mean), title, f.To("calls", "score", condition), verdict})
		}
		for _, label := range slices.Sorted(maps.Keys(s.Labels)) {
			verdict := f.definitions.verdict(name, scoring.Rating{Number: math.NaN(), Label: label})
			value := excerpt(label, 40) + " × " + count(s.Labels[label])
			all = append(all, scoreFigure{name, value, title, f.To("calls", "score", condition+"="+label), verdict})
		}
	}
	if len(all) > maxScoreFigures {
		return append(all[:maxScoreFigures], scoreFigure{count(len(all) - maxScoreFigures), "more", "All scores", f.To("scores"), ""})
	}
	return all
}

// byFrequency returns the names of scores, the most frequent first.
func byFrequency(scores map[string]*pb.ScoreSummary) []string {
	return slices.SortedFunc(maps.Keys(scores), func(a, b string) int {
		return cmp.Or(cmp.Compare(scores[b].Count, scores[a].Count), cmp.Compare(a, b))
	})
}
