package usage

// This file selects calls and traces by their scores.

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
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// maxScoreFilters bounds the score filters of a request.
const maxScoreFilters = 16

// scoreLimitWarnings returns a warning if the summaries of a total have reached a limit.
func scoreLimitWarnings(all map[string]*pb.ScoreSummary) []string {
	for _, s := range all {
		if len(all) == maxScoreNames || len(s.Labels) == maxScoreLabels {
			return []string{fmt.Sprintf("a row has only its %d most frequent score names, and %d labels of each", maxScoreNames, maxScoreLabels)}
		}
	}
	return nil
}

// A scoreFilter is a condition on the scores with one name. Without an operator, any value meets it.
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
			f.number = new(roundScore(value))
		}
		lacksValue := f.operator != "" && f.label == "" && !f.selectsUnscored()
		lacksNumber := f.comparesMean() && f.number == nil
		if f.name == "" || lacksValue || lacksNumber {
			return nil, graph.Invalidf(field, "%.64q is not a condition such as helpful, helpful<0.5 or tone=rude", text)
		}
		filters = append(filters, f)
	}
	return filters, nil
}

// roundScore rounds a number as the totals do.
func roundScore(value float64) float64 {
	var t totals
	t.setScoreValue(value)
	return t.scoreSum()
}

func (f scoreFilter) selectsUnscored() bool { return f.operator == "=" && f.label == "" }
func (f scoreFilter) comparesMean() bool    { return strings.ContainsAny(f.operator, "<>") }

func (f scoreFilter) usesDefinition() bool {
	isJudgment := f.label == scoring.BadValue || f.label == scoring.GoodValue
	return f.operator == "=" && isJudgment
}

// matchesRatings applies the filter to one answer: < and > to its mean, and = and != to each rating.
func (f scoreFilter) matchesRatings(all scoring.Ratings) bool {
	if f.comparesMean() {
		return f.matchesRating(scoring.Rating{Number: all.Mean()})
	}
	return slices.ContainsFunc(all, f.matchesRating)
}

func (f scoreFilter) matchesRating(r scoring.Rating) bool {
	if f.label == "" {
		return true
	}
	// relation is how the rating compares with the filter's value. It stays empty for two different labels, and for a
	// label against a number.
	relation := ""
	if f.number != nil && !math.IsNaN(r.Number) {
		relation = [...]string{"<", "=", ">"}[1+cmp.Compare(roundScore(r.Number), *f.number)]
	} else if r.Label == f.label {
		relation = "="
	}
	if f.operator == "!=" {
		return relation != "="
	}
	return relation != "" && strings.Contains(f.operator, relation)
}

// A ratedAnswer is the target that several raters can share: a call, or else a trace without calls, or else a session.
type ratedAnswer struct {
	call  graph.Position
	trace traceKey
}

// matchingTraces returns the traces in which an answer meets a filter. The function each supplies the scores. For a
// filter that selects unscored traces, it returns the opposite: the traces that have the score.
func (r *Reader) matchingTraces(f scoreFilter, each func(visit func(*entry) error) error) (map[traceKey]bool, error) {
	matches, err := r.matcherOf(f)
	if err != nil {
		return nil, err
	}
	answers := map[ratedAnswer]scoring.Ratings{}
	err = each(func(e *entry) error {
		if e.score == f.name {
			key := ratedAnswer{call: e.call, trace: e.trace}
			answers[key] = append(answers[key], scoring.Rating{Number: e.number, Label: e.label})
		}
		return nil
	})
	traces := map[traceKey]bool{}
	for answer, ratings := range answers {
		if matches(ratings) {
			traces[answer.trace] = true
		}
	}
	return traces, err
}

// matcherOf returns the test of an answer's ratings. It reads the score's definition if the filter refers to that.
func (r *Reader) matcherOf(f scoreFilter) (_ func(scoring.Ratings) bool, err error) {
	if !f.usesDefinition() {
		return f.matchesRatings, nil
	}
	if r.definedScales == nil {
		r.definedScales = map[string]*scoring.Scale{}
	}
	if r.definedScales[f.name] == nil {
		r.definedScales[f.name], err = recorded.ScoreScale(r.View, f.name, scoring.Overrides{})
	}
	scale := r.definedScales[f.name]
	if !scale.JudgesNumbers() && !scale.JudgesLabels() {
		return nil, cmp.Or[error](err, graph.Invalidf("score",
			"%s needs a definition of %.64q with good labels, or with a direction and a range or threshold", f.label, f.name))
	}
	return func(all scoring.Ratings) bool {
		bad, known := scale.Judge(all)
		return known && bad == (f.label == scoring.BadValue)
	}, nil
}

// hasScores reports whether a session or a call, given by its key, meets all filters.
func (r *Reader) hasScores(ctx context.Context, key []byte, filters []scoreFilter) (bool, error) {
	for _, f := range filters {
		found, err := r.matchingTraces(f, func(visit func(*entry) error) error {
			return r.scanEntries(ctx, derived.Range{Kind: kindScore, Prefix: key}, func(e *entry) (bool, error) { return true, visit(e) })
		})
		hasMatch := len(found) > 0
		if err != nil || hasMatch == f.selectsUnscored() {
			return false, err
		}
	}
	return true, nil
}

// filterByScores finds the traces that meet each score filter. A page of unscored traces looks up only its candidates, unless it
// must count them all.
func (l *traceListing) filterByScores(filters []scoreFilter) error {
	for _, f := range filters {
		if f.selectsUnscored() && l.total == nil {
			l.unscored.names = append(l.unscored.names, f.name)
			continue
		}
		traces, err := l.matchingTraces(f, func(visit func(*entry) error) error { return l.eachOfTraces([]class{scoreClass}, visit) })
		if err != nil {
			return err
		}
		if l.req.WithSessionScores && !f.selectsUnscored() {
			if err := l.addScoredSessions(traces, f); err != nil {
				return err
			}
		}
		if f.selectsUnscored() {
			maps.Copy(traces, l.unscored.excluded)
			l.unscored.excluded = traces
		} else {
			l.require(traces)
		}
	}
	return nil
}

// An unscoredFilter selects the traces that are not excluded, and have no score with one of the names.
type unscoredFilter struct {
	names    []string
	excluded map[traceKey]bool
}

func (f unscoredFilter) matches(r *Reader, trace traceKey) (bool, error) {
	for _, name := range f.names {
		if days, err := r.scoreDays(trace, name); err != nil || len(days) > 0 {
			return false, err
		}
	}
	return !f.excluded[trace], nil
}

// scoreDays returns the days, in order, on which the scores of a trace with a name count.
func (r *Reader) scoreDays(trace traceKey, name string) (days []int64, err error) {
	err = scanRows(r.Rows, derived.Range{Kind: kindTraceTotal, Prefix: trace[:]}, func(key, _ []byte) (bool, error) {
		d := decoder{rest: key[len(trace):]}
		dayBucket := d.ordered()
		if d.cell().score == name {
			days = append(days, dayBucket)
		}
		return true, d.err
	})
	return slices.Compact(days), err
}
