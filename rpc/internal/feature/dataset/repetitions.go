package dataset

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// An outcome is what a comparison needs of a result, or of the mean of several.
type outcome struct {
	at      graph.Position
	crashed bool
	scores  map[string]*structpb.Value
	// labels has the labels of the categorical scores whose values are numbers.
	labels map[string]string
	// itemTime is when a result read its stored item, and content identifies what the item held then.
	itemTime time.Time
	content  contentDigest
	// These are set only in a mean: completed counts the results that did not crash, and values has their scores.
	completed int
	values    tally
}

// maxUnscoredShare is the share of a run's repetitions that may lack a score before the evidence counts as missing.
const maxUnscoredShare = 0.1

// A coverage counts the completed repetitions of the items that have a score, and how many of those repetitions lack
// the score.
type coverage struct{ completed, unscored int }

func (c *coverage) add(mean *outcome, name string) {
	if scored := len(mean.values[name]); scored > 0 {
		c.completed += mean.completed
		c.unscored += mean.completed - scored
	}
}

func (c *coverage) isLow() bool { return float64(c.unscored) > maxUnscoredShare*float64(c.completed) }

func (c *coverage) gap(run, name string) *pb.EvidenceGap {
	message := fmt.Sprintf("%d of the %s's %d repetitions lack the score %q", c.unscored, run, c.completed, name)
	return &pb.EvidenceGap{Kind: "unscored", Score: name, Message: message}
}

// outcome returns what a comparison needs of a task. It leaves out texts and corrections, which are not ratings.
func (t *task) outcome() *outcome {
	scores := maps.Clone(t.Scores)
	for _, name := range t.textScores {
		delete(scores, name)
	}
	return &outcome{crashed: t.Error != "", scores: scores, labels: t.labels, content: t.statedContent()}
}

func (o *outcome) hasCrashed() bool { return o.crashed }

// average combines the results of one item. Crashed results count only if all results crashed. It returns nil if there
// are no results.
func (c *comparison) average(all []*outcome) *outcome {
	completed := slices.DeleteFunc(slices.Clone(all), (*outcome).hasCrashed)
	if len(completed) == 0 {
		return cmp.Or(all...)
	}
	values := tally{}
	for _, o := range completed {
		for name, value := range o.scores {
			values[name] = append(values[name], value)
		}
	}
	mean := &outcome{scores: map[string]*structpb.Value{}, completed: len(completed), values: values}
	for name := range values {
		mean.scores[name] = c.score(name).mean(values[name])
	}
	return mean
}

// mean returns the mean of the numbers and ranked labels or, without any, the most frequent label.
func (s *comparedScore) mean(values []*structpb.Value) *structpb.Value {
	if len(values) == 1 {
		return values[0]
	}
	var total, numbers float64
	counts := map[string]int{}
	for _, v := range values {
		counts[v.GetStringValue()]++
		if number, ok := s.number(v); ok {
			total += number
			numbers++
		}
	}
	if numbers > 0 {
		return structpb.NewNumberValue(total / numbers)
	}
	labels := slices.Sorted(maps.Keys(counts))
	return structpb.NewStringValue(slices.MaxFunc(labels, func(a, b string) int { return counts[a] - counts[b] }))
}

// showExample returns the first result on a side of a pair that shows its change, with the mean scores of that side.
// If either side has repetitions, both show ranked labels and booleans as numbers.
func (r *reader) showExample(c *comparison, side, other []*outcome, shows func(*outcome) bool) *pb.DatasetRunItem {
	if len(side) == 0 {
		return nil
	}
	shown := r.showResult(r.at(side[max(0, slices.IndexFunc(side, shows))].at))
	if len(side) > 1 {
		shown.AveragedRepetitions = length(side)
	}
	if max(len(side), len(other)) == 1 {
		return shown
	}
	for name, mean := range c.average(side).scores {
		if number, ok := c.score(name).number(mean); ok {
			mean = structpb.NewNumberValue(rounded(number))
		}
		shown.Scores[name] = mean
	}
	return shown
}
