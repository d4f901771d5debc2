package score

import (
	"math/rand/v2"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Each session has one of 20 sources, and up to 30 answers that all get the same score.
func TestOnlyASourceThatMattersIsBeyondChance(t *testing.T) {
	const trials = 200
	random := rand.New(rand.NewPCG(1, 2))
	simulate := func(badRateOfFirst float64) (first, others int) {
		for range trials {
			evidence := newSourceEvidence()
			var sources [20]pb.ScoreSource
			for session := range graph.Position(600) {
				rate := 0.2
				if session%20 == 0 {
					rate = badRateOfFirst
				}
				bad := float64(int(random.Float64() + rate))
				for range 1 + random.IntN(30) {
					evidence.all.add(session, bad)
					evidence.of(&sources[session%20]).add(session, bad)
				}
			}
			evidence.markBeyondChance()
			for i := range sources {
				if sources[i].BeyondChance && i == 0 {
					first++
				} else if sources[i].BeyondChance {
					others++
				}
			}
		}
		return first, others
	}
	if first, others := simulate(0.2); first+others > trials*falseAlarmRate {
		t.Errorf("%d sources are marked in %d trials with random scores", first+others, trials)
	}
	if first, _ := simulate(0.8); first < trials*0.9 {
		t.Errorf("the bad source is marked in %d of %d trials", first, trials)
	}
}
