//test:norace-file

package apitest

import (
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestALegalHoldProtectsAnAgentWithManyEdges(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	agent := a.agent("busy")
	other := a.prompt(a.session().Id, "q")
	var chunks []*pb.ImportRequest
	for i := range 5 {
		chunk := &pb.ImportRequest{}
		for j := range 500 {
			edge := &pb.Edge{Id: fmt.Sprint("e", i, "-", j), FromNodeId: agent.Id, ToNodeId: other.Id, Type: pb.EdgeType_EDGE_TYPE_REFERENCES}
			chunk.Edges = append(chunk.Edges, edge)
		}
		chunks = append(chunks, chunk)
	}
	must[*pb.ImportResponse](t)(a.importChunks(chunks...))
	held := a.prompt(a.session().Id, "q")
	edge := &pb.Edge{FromNodeId: held.Id, ToNodeId: agent.Id, Type: pb.EdgeType_EDGE_TYPE_HANDLED_BY}
	must[*pb.Edge](t)(a.CreateEdge(a.ctx(), &pb.CreateEdgeRequest{Edge: edge}))
	a.hold(held.SessionId, "case 12")
	_, err := a.DeleteNode(a.ctx(), &pb.DeleteNodeRequest{NodeId: agent.Id})
	wantRefusal(t, err, codes.FailedPrecondition, graph.ReasonHeld, held.SessionId)
	a.hold(held.SessionId, "")
	must[*emptypb.Empty](t)(a.DeleteNode(a.ctx(), &pb.DeleteNodeRequest{NodeId: agent.Id}))
}
