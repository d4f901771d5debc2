package rpc

import (
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// recordCommit updates the metrics for a command that was applied. A replayed result is not counted again.
func (s *Server) recordCommit(c *logpb.Command, r fsm.Result, took time.Duration) {
	if r.Replayed {
		return
	}
	m := telemetry.Change{Took: took, Edges: r.EdgesCreated}
	switch op := c.Operation.(type) {
	case *logpb.Command_Import:
		m.Nodes = int(r.Imported.NodesCreated)
	case *logpb.Command_Instantiate:
		m.Instantiations = 1
		m.Nodes, m.Prompts = 1, 1
	case *logpb.Command_CreateSession:
		m.Nodes = 1
	case *logpb.Command_CreateNodes:
		for _, n := range r.Nodes {
			recordCreatedNode(&m, n)
		}
	case *logpb.Command_WriteRecords:
		created, replaced := record.Changed(op.WriteRecords)
		for _, n := range created {
			recordCreatedNode(&m, n)
		}
		for _, n := range replaced {
			if n.GetRecording().GetResultDigest() == nil { // a result only repeats the duration of an earlier execution
				recordToolDuration(&m, n)
			}
		}
		for _, w := range op.WriteRecords.Writes {
			if w.GetLink().GetType() == pb.EdgeType_EDGE_TYPE_TRANSFERS_TO {
				m.Handoffs++
			}
		}
	case *logpb.Command_UpdateNode:
		recordToolDuration(&m, firstNode(r))
	case *logpb.Command_CreateEdge:
		if op.CreateEdge.GetEdge().GetType() == pb.EdgeType_EDGE_TYPE_TRANSFERS_TO {
			m.Handoffs = 1
		}
	}
	s.metrics.Committed(m)
}

func recordCreatedNode(m *telemetry.Change, n *pb.Node) {
	m.Nodes++
	switch n.GetType() {
	case pb.NodeType_NODE_TYPE_PROMPT:
		m.Prompts++
	case pb.NodeType_NODE_TYPE_RESPONSE:
		m.Responses++
	case pb.NodeType_NODE_TYPE_TOOL_INVOCATION:
		m.Tools++
		recordToolDuration(m, n)
	}
}

// recordToolDuration records the duration of a tool invocation that has finished.
func recordToolDuration(m *telemetry.Change, n *pb.Node) {
	if n.GetRecording() != nil && n.Recording.ExecutionDigest == nil {
		return // only its result was reported
	}
	if t := n.GetToolInvocation(); t.GetStatus() == "success" || t.GetStatus() == "failed" {
		m.ToolDurations = append(m.ToolDurations, time.Duration(t.GetDurationMs())*time.Millisecond)
	}
}
