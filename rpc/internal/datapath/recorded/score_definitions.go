package recorded

import (
	"github.com/google/uuid"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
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

// ScoreScale returns the meaning of the scores with a name, defined or not.
func ScoreScale(v graph.View, name string, overrides scoring.Overrides) (*scoring.Scale, error) {
	definition, err := ScoreDefinition(v, name)
	return scoring.New(name, definition, overrides), err
}
