package mcp

import (
	"context"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// withheldText replaces the text of a node that a source quarantine affects.
const withheldText = "[withheld by a source quarantine]"

// quarantined returns the ids of the nodes that a quarantine affects, and of the prompts that contain an affected document.
func quarantined[N interface{ GetId() string }](ctx context.Context, c *Client, nodes []N) (map[string]bool, error) {
	req := &pb.CheckQuarantineRequest{}
	for _, n := range nodes {
		req.NodeIds = append(req.NodeIds, n.GetId())
	}
	reply, err := graphgrpc.NewQuarantineServiceClient(c.Conn).Check(ctx, req)
	withheld := map[string]bool{}
	for id := range reply.GetQuarantineIds() {
		withheld[id] = true
	}
	for _, id := range reply.GetPastedIntoIds() {
		withheld[id] = true
	}
	return withheld, err
}
