package console

// This file describes an answer that has no text by what it does instead.

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// maxNamedTargets bounds the tool invocations and the hand-offs that are read for one answer.
const maxNamedTargets = 4

// answerText returns the text of a response, or else names the tools that it calls or the agents that it hands off to.
func (c *console) answerText(v *visit, responseID, text string) string {
	if strings.TrimSpace(text) != "" {
		return text
	}
	if tools := c.targetNames(v, responseID, pb.EdgeType_EDGE_TYPE_INVOKES); tools != "" {
		return "Calls " + tools
	}
	if agents := c.targetNames(v, responseID, pb.EdgeType_EDGE_TYPE_TRANSFERS_TO); agents != "" {
		return "Hands off to " + agents
	}
	return ""
}

// describeAnswer applies answerText to a node of a provenance walk, if that is a response.
func (c *console) describeAnswer(v *visit, n *pb.ProvenanceNode) {
	if n.GetType() == pb.NodeType_NODE_TYPE_RESPONSE && !n.Deleted {
		n.Text = c.answerText(v, n.Id, n.Text)
	}
}

// targetNames lists the tools or agents at the first edges of a type.
func (c *console) targetNames(v *visit, id string, edgeType pb.EdgeType) string {
	reply, err := c.graph.GetEdges(v.ctx, &pb.GetEdgesRequest{NodeId: id, Type: &edgeType, PageSize: maxNamedTargets})
	var names []string
	for _, edge := range reply.GetEdges() {
		n, nodeErr := c.graph.GetNode(v.ctx, &pb.GetNodeRequest{NodeId: edge.ToNodeId})
		err = cmp.Or(err, nodeErr)
		name := excerpt(cmp.Or(n.GetToolInvocation().GetToolName(), n.GetAgent().GetName()), 80)
		if name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if err != nil && !hasStatus(err, http.StatusNotFound) { // an archived response is not in the graph
		v.noteCut("The tools of some answers are not named: %s", problem(err))
	}
	if len(names) > 0 && reply.NextPageToken != "" {
		names = append(names, "…")
	}
	return strings.Join(names, ", ")
}
