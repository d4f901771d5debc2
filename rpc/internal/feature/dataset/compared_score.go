package dataset

import (
	"cmp"
	"fmt"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/stats"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A comparedScore collects the values of one score over the items of a comparison.
type comparedScore struct {
	*scoring.Scale
	// goodIsZero makes a good label count as 0, because lower is better.
	goodIsZero bool
	// hasNumbers is false if all values are labels.
	hasNumbers bool
	// scored counts the items that have the score in the candidate, and paired counts the items that have it in both
	// runs.
	scored, paired int
	// baseline and candidate have the means of the items with a number in both runs.
	baseline, candidate                 []float64
	baselineCoverage, candidateCoverage coverage
	// rangeWarning is set if a result has a number that the definition does not allow.
	rangeWarning string
	judgesDiffer bool
}

func (s *comparedScore) number(v *structpb.Value) (float64, bool) {
	if label := v.GetStringValue(); label != "" && s.JudgesLabels() {
		v = structpb.NewBoolValue(s.IsBadLabel(label) == s.goodIsZero)
	}
	return numberOf(v)
}

// add counts the means of one item. was is nil if the baseline lacks the score.
func (s *comparedScore) add(was, is *structpb.Value) {
	s.scored++
	if was != nil {
		s.paired++
	}
	before, wasNumber := s.number(was)
	after, isNumber := s.number(is)
	if wasNumber && isNumber {
		s.baseline = append(s.baseline, before)
		s.candidate = append(s.candidate, after)
		s.Observe(before)
		s.Observe(after)
	}
}

func (s *comparedScore) improvement(before, after float64) float64 {
	if s.LowerIsBetter() {
		return rounded(before - after)
	}
	return rounded(after - before)
}

// worst returns the worst value of the score, or nil if that is unknown. Values between 0 and 1 imply that range.
func (s *comparedScore) worst() *float64 {
	lowest, highest := s.Definition().Min, s.Definition().Max
	from, to := s.Range()
	if isUnitRange := from == 0 && to == 1; isUnitRange || !s.hasNumbers {
		lowest, highest = new(0.0), new(1.0)
	}
	if s.LowerIsBetter() {
		return highest
	}
	return lowest
}

// sample returns the improvements of the items.
func (s *comparedScore) sample() stats.Paired {
	lowest, highest := s.Range()
	sample := stats.Paired{Step: cmp.Or(highest-lowest, 1)}
	for i, before := range s.baseline {
		sample.Differences = append(sample.Differences, s.improvement(before, s.candidate[i]))
	}
	return sample
}

// compare tests the score at a significance level.
func (s *comparedScore) compare(level, tolerance float64) *pb.ScoreComparison {
	sample := s.sample()
	worst := s.worst()
	counts := map[pairChange]int32{}
	var baseline, candidate, possibleDrop float64
	canFall := 0
	for i, difference := range sample.Differences {
		baseline += s.baseline[i]
		candidate += s.candidate[i]
		counts[changeOf(difference, tolerance)]++
		if worst == nil {
			canFall++
		} else if drop := max(s.improvement(*worst, s.baseline[i]), -difference); drop > 0 {
			canFall++
			possibleDrop += drop
		}
	}
	n := float64(len(s.baseline))
	result := &pb.ScoreComparison{
		Name: s.Name, Items: length(s.baseline), BaselineMean: rounded(baseline / n), CandidateMean: rounded(candidate / n),
		Better: counts[better], Worse: counts[worse], Improvement: s.improvement(baseline/n, candidate/n),
		PValue: rounded(sample.PValue()), LowerIsBetter: s.LowerIsBetter(), DirectionAssumed: s.hasNumbers && !s.HasDirection(),
	}
	result.Significant = result.PValue < level
	detectable := sample.DetectableDrop(level)
	low, high := sample.Interval()
	if worst != nil {
		result.PossibleDrop = new(rounded(possibleDrop / n))
		detectable = min(detectable, *result.PossibleDrop)
		low = max(low, -sample.Step)
		high = min(high, sample.Step)
	}
	if n > 1 {
		result.IntervalLow = new(min(rounded(low), result.Improvement))
		result.IntervalHigh = new(max(rounded(high), result.Improvement))
	}
	if canFall >= stats.MinPairs(level) {
		result.DetectableDrop = new(rounded(detectable))
	}
	return result
}

// gap returns why the score could not have shown a regression, or nil. result is nil if no numbers were compared.
func (s *comparedScore) gap(result *pb.ScoreComparison, level float64) *pb.EvidenceGap {
	gap := &pb.EvidenceGap{Score: s.Name}
	switch {
	case s.rangeWarning != "":
		gap.Kind = "out_of_range"
		gap.Message = s.rangeWarning
	case s.judgesDiffer && s.paired > 0:
		gap.Kind = "different_judges"
		gap.Message = fmt.Sprintf("the judge %q had another model or prompt in each run, so its scores are not comparable; "+
			"repeat a run under a new name with the other's judge and --judge-model", s.Name)
	case s.candidateCoverage.isLow():
		return s.candidateCoverage.gap("candidate", s.Name)
	case s.baselineCoverage.isLow():
		return s.baselineCoverage.gap("baseline", s.Name)
	case 2*s.paired < s.scored:
		gap.Kind = "unpaired"
		gap.Message = fmt.Sprintf("the baseline has %q for only %d of the candidate's %d scored items", s.Name, s.paired, s.scored)
	case result == nil, result.Significant, result.DetectableDrop != nil:
		return nil
	case result.PossibleDrop != nil && *result.PossibleDrop == 0:
		gap.Kind = "worst_baseline"
		gap.Message = fmt.Sprintf("%q cannot get worse: every item of the baseline has the worst value", s.Name)
	default:
		gap.Kind = "few_items"
		gap.Message = fmt.Sprintf("no drop of %q can be significant: that needs at least %d items that can get worse",
			s.Name, stats.MinPairs(level))
	}
	return gap
}
