package importer

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// Records is how many nodes and edges were read.
func (s Summary) Records() int64 {
	return s.Sessions + s.Prompts + s.Responses + s.ToolInvocations + s.Templates + s.Agents + s.Memories + s.Scores + s.Edges
}

// add adds the records of a graph, or subtracts them. Shared and keyed records count only if seen lacks them.
func (s *Summary) add(g Graph, by int64, seen *records.IDSet) {
	for _, n := range g.Shared {
		if seen.Add(n.Id) {
			s.count(n, by)
		}
	}
	for _, n := range g.Nodes {
		if !g.Keyed || seen.Add(n.Id) {
			s.count(n, by)
		}
	}
	for _, e := range g.Edges {
		if !g.Keyed || seen.Add(e.Id) {
			s.Edges += by
		}
	}
}

func (s *Summary) count(n *pb.Node, by int64) {
	switch n.Type {
	case pb.NodeType_NODE_TYPE_SESSION:
		s.Sessions += by
	case pb.NodeType_NODE_TYPE_PROMPT:
		s.Prompts += by
	case pb.NodeType_NODE_TYPE_RESPONSE:
		s.Responses += by
	case pb.NodeType_NODE_TYPE_TOOL_INVOCATION:
		s.ToolInvocations += by
		if n.GetToolInvocation().GetStatus() == records.StatusFailed {
			s.FailedToolInvocations += by
		}
	case pb.NodeType_NODE_TYPE_AGENT:
		s.Agents += by
	case pb.NodeType_NODE_TYPE_TEMPLATE:
		s.Templates += by
	case pb.NodeType_NODE_TYPE_MEMORY:
		s.Memories += by
	default: // hidden, as in every count
	}
}
