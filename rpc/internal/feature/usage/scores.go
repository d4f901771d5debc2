package usage

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// This file sums scores and filters by them.

// Limits of a request and of a row.
const (
	maxScoreFilters = 16
	maxScoreNames   = 100
	maxScoreLabels  = 50
)

// setScoreValue splits a number into integers, so that sums are exact to 15 decimal places and can be subtracted.
func (t *totals) setScoreValue(value float64) {
	whole, fraction := math.Modf(max(-maxAmount, min(value, maxAmount)))
	t.counters[numericScores], t.counters[scoreUnits] = 1, int64(whole)
	t.setStated(fraction)
}

func (t *totals) scoreSum() float64 { return float64(t.counters[scoreUnits]) + t.stated() }

// scores returns the summaries by name, or nil.
func (t *tally) scores() map[string]*pb.ScoreSummary {
	var all map[string]*pb.ScoreSummary
	var byName tally
	for l, sum := range *t {
		if l.score == "" {
			continue
		}
		if all == nil {
			all = map[string]*pb.ScoreSummary{}
		}
		s := cmp.Or(all[l.score], &pb.ScoreSummary{Labels: map[string]int64{}})
		all[l.score] = s
		s.Count += sum.counters[count]
		if l.label != "" {
			s.Labels[l.label] = sum.counters[count]
		}
		byName.of(line{score: l.score}).add(sum, 1)
	}
	keepMostFrequent(all, maxScoreNames, (*pb.ScoreSummary).GetCount)
	for name, s := range all {
		sum := byName.of(line{score: name})
		numbers := sum.counters[numericScores]
		s.Mean = rounded(sum.scoreSum()/float64(numbers), numbers > 0)
		keepMostFrequent(s.Labels, maxScoreLabels, func(n int64) int64 { return n })
	}
	return all
}

// scoreLimitWarnings returns a warning if the summaries of a total have reached a limit.
func scoreLimitWarnings(all map[string]*pb.ScoreSummary) []string {
	for _, s := range all {
		if len(all) == maxScoreNames || len(s.Labels) == maxScoreLabels {
			return []string{fmt.Sprintf("a row has only its %d most frequent score names, and %d labels of each", maxScoreNames, maxScoreLabels)}
		}
	}
	return nil
}

func keepMostFrequent[V any](m map[string]V, limit int, countOf func(V) int64) {
	if len(m) <= limit {
		return
	}
	names := slices.SortedFunc(maps.Keys(m), func(a, b string) int {
		return cmp.Or(cmp.Compare(countOf(m[b]), countOf(m[a])), strings.Compare(a, b))
	})
	for _, name := range names[limit:] {
		delete(m, name)
	}
}

// A scoreFilter is a condition on one score. Without an operator, any value meets it.
type scoreFilter struct {
	name, operator, label string
	// number is set if the label is also a number or a boolean.
	number *float64
}

// A name is quoted if it contains an operator.
var scoreCondition = regexp.MustCompile(`(?s)^\s*(?:"(.+?)"|([^<>=]*?))\s*(?:(<=|>=|!=|==|<|>|=)\s*(.*?))?\s*$`)

func parseScoreFilters(field string, conditions []string) (filters []scoreFilter, err error) {
	if len(conditions) > maxScoreFilters {
		return nil, graph.Invalidf(field, "has %d entries, at most %d", len(conditions), maxScoreFilters)
	}
	for _, text := range conditions {
		if len(text) > 4*graph.MaxNameBytes {
			return nil, graph.Invalidf(field, "has an entry of %d bytes, at most %d", len(text), 4*graph.MaxNameBytes)
		}
		parts := scoreCondition.FindStringSubmatch(text) // every text matches
		f := scoreFilter{name: parts[1] + parts[2], operator: parts[3], label: parts[4]}
		number := cmp.Or(map[string]string{"true": "1", "false": "0"}[strings.ToLower(f.label)], f.label)
		if value, err := strconv.ParseFloat(number, 64); err == nil && !math.IsNaN(value) {
			var t totals
			t.setScoreValue(value) // round as the scores were rounded
			f.number = new(t.scoreSum())
		}
		if f.name == "" || f.operator != "" && f.label == "" || strings.ContainsAny(f.operator, "<>") && f.number == nil {
			return nil, graph.Invalidf(field, "%.64q is not a condition such as helpful, helpful<0.5 or tone=rude", text)
		}
		filters = append(filters, f)
	}
	return filters, nil
}

func (f scoreFilter) matches(score *fact) bool {
	if score.score != f.name || f.operator == "" {
		return score.score == f.name
	}
	relation := "" // of different labels, and of a label and a number
	if f.number != nil && score.counters[numericScores] > 0 {
		relation = [...]string{"<", "=", ">"}[1+cmp.Compare(score.scoreSum(), *f.number)]
	} else if score.label == f.label {
		relation = "="
	}
	if f.operator == "!=" {
		return relation != "="
	}
	return relation != "" && strings.Contains(f.operator, relation)
}

// hasScores reports whether each filter is met by a score of a session or of a call, given by its key.
func (r *Reader) hasScores(ctx context.Context, key []byte, filters []scoreFilter) (bool, error) {
	if len(filters) == 0 {
		return true, nil
	}
	unmet := slices.Clone(filters)
	err := r.scanEntries(ctx, derived.Range{Kind: kindScore, Prefix: key}, func(e *entry) (bool, error) {
		unmet = slices.DeleteFunc(unmet, func(f scoreFilter) bool { return f.matches(&e.fact) })
		return len(unmet) > 0, nil
	})
	return len(unmet) == 0, err
}
