package dataset

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// significanceLevel is the accepted probability of a false difference, over all scores of a comparison.
const significanceLevel = 0.05

// A pairChange is the value of DatasetRunPair.change. Lower values need attention first.
type pairChange int

const (
	worse pairChange = iota
	crashed
	missing
	changed
	better
	same
	unpaired
)

func (c pairChange) String() string {
	return [...]string{"worse", "crashed", "missing", "changed", "better", "same", "unpaired"}[c]
}

// A comparison classifies pairs of results, and sums them up as a verdict.
type comparison struct {
	req *pb.CompareDatasetRunsRequest
	// goodLabels maps the name of a score to its good labels.
	goodLabels map[string][]string
	counts     [unpaired + 1]int32
	definition func(name string) *pb.ScoreDefinition
	scores     map[string]*comparedScore
}

func newComparison(req *pb.CompareDatasetRunsRequest) (*comparison, error) {
	c := &comparison{req: req, goodLabels: map[string][]string{}, scores: map[string]*comparedScore{}}
	if max(len(req.Scores), len(req.LowerIsBetter), len(req.GoodLabels)) > maxScores {
		return nil, graph.Invalidf("scores", "and lower_is_better and good_labels have at most %d entries each", maxScores)
	}
	if !(req.Tolerance >= 0) { // also refuses NaN
		return nil, graph.Invalidf("tolerance", "must be 0 or more")
	}
	for _, entry := range req.GoodLabels {
		name, label, _ := strings.Cut(entry, "=")
		if label == "" {
			return nil, graph.Invalidf("good_labels", "%.80q must be NAME=LABEL", entry)
		}
		c.goodLabels[name] = append(c.goodLabels[name], label)
	}
	return c, nil
}

// checkNames refuses a score that neither run has, because a misspelled name would hide a regression.
func (c *comparison) checkNames(baseline, candidate *pb.DatasetRunSummary) error {
	for _, name := range slices.Concat(c.req.Scores, c.req.LowerIsBetter, slices.Sorted(maps.Keys(c.goodLabels))) {
		if baseline.GetScores()[name] == nil && candidate.GetScores()[name] == nil {
			return graph.Invalidf("scores", "no result of either run has the score %.80q", name)
		}
	}
	return nil
}

func (c *comparison) score(name string) *comparedScore {
	if known := c.scores[name]; known != nil {
		return known
	}
	overrides := scoring.Overrides{LowerIsBetter: slices.Contains(c.req.LowerIsBetter, name), GoodLabels: c.goodLabels[name]}
	s := &comparedScore{Scale: scoring.New(name, c.definition(name), overrides)}
	reversesLabels := overrides.LowerIsBetter && overrides.GoodLabels != nil
	s.goodIsZero = s.LowerIsBetter() && !reversesLabels
	c.scores[name] = s
	return s
}

func (c *comparison) selects(name string) bool {
	return len(c.req.Scores) == 0 || slices.Contains(c.req.Scores, name)
}

// ratings returns the scores of a result. A score with a number and a label counts by its label if the labels have a
// stated meaning and the numbers have no stated direction.
func (c *comparison) ratings(o *outcome) map[string]*structpb.Value {
	for name, value := range o.scores {
		s := c.score(name)
		if label := o.labels[name]; label != "" && s.JudgesLabels() && !s.HasDirection() {
			o.scores[name] = structpb.NewStringValue(label)
		} else if number, isNumber := numberOf(value); isNumber {
			s.hasNumbers = true
			if s.rangeWarning == "" && c.selects(name) {
				s.rangeWarning = s.RangeWarning(number)
			}
		}
	}
	return o.scores
}

// add counts the means of one item.
func (c *comparison) add(baseline, candidate *outcome) {
	if candidate == nil || candidate.crashed {
		return
	}
	for name, value := range candidate.scores {
		if c.selects(name) {
			s := c.score(name)
			s.add(baseline.scores[name], value)
			s.baselineCoverage.add(baseline, name)
			s.candidateCoverage.add(candidate, name)
		}
	}
}

// classify returns the change between two outcomes, and its reason. Either may be nil.
func (c *comparison) classify(baseline, candidate *outcome) (pairChange, string) {
	switch {
	case candidate == nil:
		return missing, "no result"
	case candidate.crashed:
		return crashed, ""
	case baseline == nil:
		return unpaired, "new item"
	}
	reasons := map[pairChange][]string{}
	overall := same
	if baseline.crashed {
		overall = better
		reasons[better] = []string{"no longer crashes"}
	}
	for _, name := range slices.Sorted(maps.Keys(baseline.scores)) {
		if !c.selects(name) {
			continue
		}
		was, is := baseline.scores[name], candidate.scores[name]
		if change := c.classifyScore(c.score(name), was, is); change != same {
			overall = min(overall, change)
			reasons[change] = append(reasons[change], fmt.Sprintf("%s: %s → %s", name, scoreText(was), scoreText(is)))
		}
	}
	if reasons[missing] != nil { // a threshold that allows worse items must not hide this
		overall = missing
	}
	return overall, strings.Join(reasons[overall], ", ")
}

func scoreText(v *structpb.Value) string {
	if number, ok := v.AsInterface().(float64); ok {
		return fmt.Sprintf("%.6g", number)
	}
	return fmt.Sprintf("%.40v", cmp.Or(v.AsInterface(), "none"))
}

func (c *comparison) classifyScore(s *comparedScore, was, is *structpb.Value) pairChange {
	before, wasNumber := s.number(was)
	after, isNumber := s.number(is)
	switch {
	case is == nil:
		return missing
	case wasNumber && isNumber:
		return changeOf(s.improvement(before, after), c.req.Tolerance)
	case proto.Equal(was, is):
		return same
	}
	return changed
}

func changeOf(improvement, tolerance float64) pairChange {
	switch {
	case improvement > tolerance:
		return better
	case improvement < -tolerance:
		return worse
	}
	return same
}

// level returns the significance level of one score, with Bonferroni's correction for the number of scores that differ
// between the runs.
func (c *comparison) level() float64 {
	var tests float64
	for _, s := range c.scores {
		if len(s.baseline) > 0 && s.sample().Differs() {
			tests++
		}
	}
	return significanceLevel / max(1, tests)
}

func (c *comparison) verdict() *pb.DatasetVerdict {
	v := &pb.DatasetVerdict{
		Worse: c.counts[worse], Crashed: c.counts[crashed], Missing: c.counts[missing], Changed: c.counts[changed],
		Better: c.counts[better], Same: c.counts[same], Unpaired: c.counts[unpaired],
	}
	level := c.level()
	paired := 0
	for _, name := range slices.Sorted(maps.Keys(c.scores)) {
		s := c.scores[name]
		paired += s.paired
		var result *pb.ScoreComparison
		if len(s.baseline) > 0 {
			result = s.compare(level, c.req.Tolerance)
			v.Scores = append(v.Scores, result)
		}
		if gap := s.gap(result, level); gap != nil {
			v.MissingEvidence = append(v.MissingEvidence, gap)
		}
	}
	if paired == 0 {
		v.MissingEvidence = []*pb.EvidenceGap{{Kind: "unpaired", Message: "no item has a score in both runs"}}
	}
	v.Assumption = assumptionOf(v.Scores)
	v.Outcome, v.Summary = outcomeOf(v)
	return v
}

func assumptionOf(scores []*pb.ScoreComparison) string {
	var names []string
	for _, s := range scores {
		if s.DirectionAssumed {
			names = append(names, strconv.Quote(s.Name))
		}
	}
	if names == nil {
		return ""
	}
	return "Assuming that higher is better for " + strings.Join(names, ", ") + ". To set a direction, run: memory-graph score define"
}

func outcomeOf(v *pb.DatasetVerdict) (outcome, summary string) {
	var worsened, improved []string
	for _, s := range v.Scores {
		if s.Significant && s.Improvement < 0 {
			worsened = append(worsened, strconv.Quote(s.Name))
		} else if s.Significant {
			improved = append(improved, strconv.Quote(s.Name))
		}
	}
	hasGap := func(kind string) bool {
		return slices.ContainsFunc(v.MissingEvidence, func(gap *pb.EvidenceGap) bool { return gap.Kind == kind })
	}
	switch {
	case worsened != nil:
		return "worse", "The candidate is worse in " + strings.Join(worsened, ", ") + ", by more than chance."
	case v.Crashed+v.Missing > 0:
		return "incomplete", "Results of the candidate crashed or are missing, so its means do not cover all items."
	case hasGap("out_of_range"):
		return "inconclusive", "A score has a value outside its defined range."
	case hasGap("different_judges"):
		return "inconclusive", "The runs had different judges."
	case improved != nil:
		return "better", "The candidate is better in " + strings.Join(improved, ", ") + ", by more than chance."
	case len(v.Scores) == 0:
		return "inconclusive", "No item has a numeric score in both runs."
	case v.Worse+v.Better+v.Changed > 0:
		return "inconclusive", "The difference between the scores may be chance."
	}
	return "same", "No item got better or worse."
}
