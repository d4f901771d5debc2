package scoring

import (
	"math"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestAScaleFollowsOverridesThenTheDefinitionThenTheNumbers(t *testing.T) {
	number := func(n float64) Rating { return Rating{Number: n} }
	label := func(l string) Rating { return Rating{Number: math.NaN(), Label: l} }
	risk := &pb.ScoreDefinition{Direction: Lower, Min: new(0.0), Max: new(10.0)}
	tone := &pb.ScoreDefinition{Labels: []*pb.ScoreLabel{{Label: "a", Good: true}, {Label: "b"}}}
	ranked := &pb.ScoreDefinition{Labels: []*pb.ScoreLabel{{Label: "a", Value: new(1.0)}, {Label: "b", Value: new(3.0)}}}
	for i, c := range []struct {
		definition *pb.ScoreDefinition
		overrides  Overrides
		good, bad  Rating
		condition  string
		assumed    bool
	}{
		{good: number(0.5), bad: number(0.4), condition: "n<0.5", assumed: true},
		{good: number(5), bad: number(1), condition: "n<3", assumed: true},
		{overrides: Overrides{LowerIsBetter: true}, good: number(0), bad: number(1), condition: "n>0.5"},
		{definition: risk, good: number(5), bad: number(6), condition: "n>5"},
		{definition: risk, overrides: Overrides{Below: new(2.0)}, good: number(9), bad: number(1), condition: "n<2"},
		{definition: &pb.ScoreDefinition{Direction: Lower, Threshold: new(0.0)}, good: number(0), bad: number(0.1), condition: "n>0"},
		{definition: tone, good: Rating{Number: 0, Label: "a"}, bad: label("c"), condition: "n=@bad"},
		{definition: tone, overrides: Overrides{BadLabels: []string{"a"}}, good: label("b"), bad: label("a"), condition: "n=a"},
		{definition: ranked, good: label("b"), bad: label("a"), condition: "n=@bad", assumed: true},
	} {
		s := New("n", c.definition, c.overrides)
		s.Observe(c.good.Number)
		s.Observe(c.bad.Number)
		got := [...]float64{s.BadShare(Ratings{c.good}), s.BadShare(Ratings{c.bad}), s.BadShare(Ratings{c.good, c.bad})}
		if got != [...]float64{0, 1, 0.5} {
			t.Errorf("case %d: the bad shares are %v", i, got)
		}
		if s.Condition() != c.condition || (s.Assumption() != "") != c.assumed {
			t.Errorf("case %d: got %s, %q", i, s.Condition(), s.Assumption())
		}
	}
}
