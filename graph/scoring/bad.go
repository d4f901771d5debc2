package scoring

import (
	"cmp"
	"math"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// IsBad applies a definition, which may be nil, to the scores of one answer. known is false if it does not say what they mean.
func IsBad(definition *pb.ScoreDefinition, scores ...*pb.Score) (bad, known bool) {
	var all Ratings
	for _, s := range scores {
		all = append(all, Rating{Number: number(s.Value.AsInterface()), Label: cmp.Or(s.Value.GetStringValue(), s.Label)})
	}
	scale := New(definition.GetName(), definition, Overrides{})
	lowest, highest := scale.Range()
	outside := all.Mean() < lowest || all.Mean() > highest
	if outside && !scale.JudgesNumbers() {
		return false, false
	}
	return scale.Judge(all)
}

func number(value any) float64 {
	switch value {
	case false:
		return 0
	case true:
		return 1
	}
	if n, ok := value.(float64); ok {
		return n
	}
	return math.NaN()
}

// NoModel is the model in the metadata of a check's score.
const NoModel = "no model"
