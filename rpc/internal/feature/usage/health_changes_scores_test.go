package usage

import (
	"math"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func toneScale() *scoring.Scale {
	labels := []*pb.ScoreLabel{{Label: "polite", Good: true}, {Label: "rude"}}
	return scoring.New("tone", &pb.ScoreDefinition{Labels: labels}, scoring.Overrides{})
}

func TestAConditionCanMatchOnlyPossibleValues(t *testing.T) {
	stars := &pb.ScoreDefinition{Min: new(1.0), Max: new(5.0)}
	ratings := map[*scoring.Scale]scoring.Rating{
		toneScale(): {Number: math.NaN(), Label: "polite"},
		scoring.New("helpful", nil, scoring.Overrides{}): {Number: 1},
		scoring.New("words", nil, scoring.Overrides{}):   {Number: 40},
		scoring.New("stars", stars, scoring.Overrides{}): {Number: 4},
	}
	for condition, want := range map[string]bool{
		"helpful=no": false, "helpful>80": false, "tone=rdue": false, "tone<1": false, "haluc>0.5": false, "stars<1": false,
		"helpful=false": true, "tone=rude": true, "tone=@bad": true, "tone!=polite": true, "stars=2": true, "words>900": true,
	} {
		filters, err := parseScoreFilters("low_score", []string{condition})
		if err != nil {
			t.Fatal(err)
		}
		got := false
		for scale, r := range ratings {
			scale.Observe(r.Number)
			got = got || filters[0].canMatch(scale, []comparedRating{{Rating: r}})
		}
		if got != want {
			t.Errorf("%s: got %v", condition, got)
		}
	}
}

func TestGoodSelectsWhatIsJudgedAndNotBad(t *testing.T) {
	r := &Reader{definedScales: map[string]*scoring.Scale{"tone": toneScale()}}
	matches, err := r.matcherOf(scoreFilter{name: "tone", operator: "=", label: "@good"})
	if err != nil {
		t.Fatal(err)
	}
	for label, want := range map[string]bool{"polite": true, "rude": false, "": false} {
		if matches(scoring.Ratings{{Number: math.NaN(), Label: label}}) != want {
			t.Errorf("%q: want %v", label, want)
		}
	}
}
