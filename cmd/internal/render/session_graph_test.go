package render

import (
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestADiagramWarnsOfOmittedEdgesAndDrawsArchivedOnesSolid(t *testing.T) {
	for omitted := range int32(2) {
		g := &SessionGraph{byID: map[string]*graphNode{}, listed: map[graphEdge]bool{}}
		g.add(&pb.SessionGraph{
			Nodes: []*pb.SessionGraphNode{
				{Node: &pb.ProvenanceNode{Id: "a"}, OmittedEdges: omitted}, {Node: &pb.ProvenanceNode{Id: "b", Archived: true}},
			},
			Edges: []*pb.SessionGraphEdge{{FromNodeId: "a", ToNodeId: "b", Relation: "REFERENCES"}},
		})
		text, warnings := g.Diagram(FormatDOT)
		if len(warnings) != int(omitted) || !strings.Contains(text, `n0 -> n1 [label="REFERENCES"];`) {
			t.Errorf("%d omitted edges: got %q and\n%s", omitted, warnings, text)
		}
	}
}
