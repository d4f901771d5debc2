package recorded

import (
	"github.com/google/uuid"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// The directions of a score: which numbers are better.
const (
	HigherIsBetter = "higher"
	LowerIsBetter  = "lower"
)

// ScoreDefinitionID returns the node id of a score's definition. It derives from the name, so an import cannot add a second.
func ScoreDefinitionID(name string) string {
	return uuid.NewSHA1(uuid.NameSpaceOID, []byte("score definition "+name)).String()
}

// ScoreDefinition returns the definition of the scores with a name, or nil.
func ScoreDefinition(v graph.View, name string) (*pb.ScoreDefinition, error) {
	n, err := stored.Decode(v.NodeByID(ScoreDefinitionID(name)))
	return n.GetRecording().GetScoreDefinition(), err
}
