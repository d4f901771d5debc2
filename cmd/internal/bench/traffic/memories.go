package traffic

import (
	"fmt"
	"math/rand/v2"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// FactsPerTurn is the number of memories that a turn leaves.
const FactsPerTurn = 10

// fact returns a fact that the user stated in the turn. It has a word that no other fact has, as a name would be.
func (u Turn) fact(i int) string {
	name := fmt.Sprint(u.name, i)
	return words(rand.New(rand.NewChaCha8([32]byte(fmt.Appendf(nil, "%32s", name)))), 9) + " " + name
}

// Memories returns the request that stores the turn's facts, with its prompt as their source.
func (u Turn) Memories(promptID string) *pb.BatchMemoriesRequest {
	batch := &pb.BatchMemoriesRequest{}
	for i := range FactsPerTurn {
		batch.Puts = append(batch.Puts, &pb.PutMemoryRequest{User: u.user, Text: u.fact(i), SourceIds: []string{promptID}})
	}
	return batch
}

// Recall returns a later message of the turn's user, which mentions one of its facts.
func (u Turn) Recall(random *rand.Rand, profile bool) *pb.RecallRequest {
	return &pb.RecallRequest{User: u.user, Q: u.fact(random.IntN(FactsPerTurn)) + " " + words(random, 5), Profile: profile}
}
