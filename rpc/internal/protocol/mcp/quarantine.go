package mcp

import (
	"context"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// The texts that replace those of withheld nodes.
const (
	quarantinedText = "[withheld by a source quarantine]"
	forgottenText   = "[withheld: it may repeat a forgotten or deleted memory]"
)

// withheldTexts returns the replacement for the text of each node that a quarantine affects, that contains an affected
// document, or that may show a forgotten fact.
func withheldTexts[N interface{ GetId() string }](ctx context.Context, c *Client, nodes []N) (map[string]string, error) {
	req := &pb.CheckQuarantineRequest{IncludeForgotten: true}
	for _, n := range nodes {
		req.NodeIds = append(req.NodeIds, n.GetId())
	}
	reply, err := graphgrpc.NewQuarantineServiceClient(c.Conn).Check(ctx, req)
	if isUnimplemented(err) { // a server of an earlier release has no quarantines
		return nil, nil
	}
	withheld := map[string]string{}
	for _, id := range reply.GetForgottenIds() {
		withheld[id] = forgottenText
	}
	for id := range reply.GetQuarantineIds() {
		withheld[id] = quarantinedText
	}
	for _, id := range reply.GetPastedIntoIds() {
		withheld[id] = quarantinedText
	}
	return withheld, err
}
