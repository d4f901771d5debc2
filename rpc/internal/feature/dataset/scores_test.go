package dataset

import (
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestASingleRepetitionIsReturnedAsStored(t *testing.T) {
	f := start(t)
	reply := do(f, f.PutRun, `{"run": {"name": "r"}, "items": [{"item_id": "i", "repetition": 1, "output": "a"}]}`)
	f.want("a", reply.Items[0].Output.GetStringValue())
}

func TestAResultHasTheMeanOfItsRatersNewestNumbers(t *testing.T) {
	rating := func(source string, number float64) *pb.StoredScore {
		return &pb.StoredScore{Source: source, DataType: "numeric", Number: &number}
	}
	for want, all := range map[float64][]*pb.StoredScore{
		1:   {rating("eval", 1), rating("eval", 0)},
		0.5: {rating("eval", 1), rating("eval", 0), rating("annotation", 0)},
	} {
		if got := combinedValue(all).GetNumberValue(); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}
