package dataset

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
)

// maxLabels bounds the labels in the summary of a score, as in usage.
const maxLabels = 50

// addScores adds the scores of a task's calls and trace to the task, unless the task already has a score with that
// name.
func (r *reader) addScores(t *task) {
	var all []*pb.StoredScore
	if t.TraceId != "" {
		found, err := score.OfTrace(r.withRemnants, t.TraceId)
		r.ok(err)
		all = slices.DeleteFunc(found, func(s *pb.StoredScore) bool { return s.SpanId != "" && !t.covers(s.SpanId) })
	}
	for _, id := range slices.Sorted(maps.Keys(t.calls)) {
		found, err := score.OfResponse(r.withRemnants, id)
		r.ok(err)
		all = append(all, found...)
	}
	slices.SortStableFunc(all, func(a, b *pb.StoredScore) int { return b.Timestamp.AsTime().Compare(a.Timestamp.AsTime()) })
	byName := map[string][]*pb.StoredScore{}
	for _, s := range all {
		byName[s.Name] = append(byName[s.Name], s)
	}
	for _, s := range all {
		if t.Scores[s.Name] != nil {
			continue
		}
		if s.DataType == score.Text || s.DataType == score.Correction {
			t.textScores = append(t.textScores, s.Name)
		}
		t.Scores[s.Name] = combinedValue(byName[s.Name])
		t.labels[s.Name] = s.Label
	}
}

// combinedValue returns the value of the scores with one name, which are ordered newest first. Each rater's newest
// number counts, and several raters give their mean. For labels and texts, only the newest value counts.
func combinedValue(all []*pb.StoredScore) *structpb.Value {
	type rater struct{ source, credential string }
	seen := map[rater]bool{}
	var ratings scoring.Ratings
	for _, s := range all {
		by := rater{source: s.Source, credential: s.WrittenBy}
		if s.Number != nil && !seen[by] {
			seen[by] = true
			ratings = append(ratings, scoring.Rating{Number: *s.Number})
		}
	}
	newest := score.Value(all[0])
	number, isNumeric := numberOf(newest)
	if !isNumeric || len(ratings) < 2 || ratings.Mean() == number {
		return newest
	}
	return structpb.NewNumberValue(ratings.Mean())
}

func (r *reader) runScores(runID string) map[string]*pb.ScoreSummary {
	found, err := score.OfRun(r.Graph, runID)
	r.ok(err)
	scores := tally{}
	for _, s := range found {
		scores[s.Name] = append(scores[s.Name], score.Value(s))
	}
	return scores.summaries()
}

// numberOf returns a number, or a boolean as 1 or 0.
func numberOf(v *structpb.Value) (float64, bool) {
	if v.GetBoolValue() {
		return 1, true
	}
	switch v.GetKind().(type) {
	case *structpb.Value_NumberValue, *structpb.Value_BoolValue:
		return v.GetNumberValue(), true
	}
	return 0, false
}

// A tally holds the values of scores by name.
type tally map[string][]*structpb.Value

func (t tally) summaries() map[string]*pb.ScoreSummary {
	all := map[string]*pb.ScoreSummary{}
	for name, values := range t {
		s := &pb.ScoreSummary{Count: int64(len(values)), Labels: map[string]int64{}}
		var total, numbers float64
		for _, v := range values {
			if number, ok := numberOf(v); ok {
				total += number
				numbers++
				s.Mean = new(total / numbers)
			} else if label := v.GetStringValue(); len(label) <= graph.MaxNameBytes {
				s.Labels[label]++
			}
		}
		labels := slices.SortedFunc(maps.Keys(s.Labels), func(a, b string) int {
			return cmp.Or(cmp.Compare(s.Labels[b], s.Labels[a]), cmp.Compare(a, b))
		})
		for _, rare := range labels[min(len(labels), maxLabels):] {
			delete(s.Labels, rare)
		}
		all[name] = s
	}
	return all
}
