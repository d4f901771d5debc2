package fsm

// This file lists the nodes that a write needs. A proposer keeps a write that lacks one out of the log, and apply has it
// purged if it got there all the same (late_writes.go).

import (
	"iter"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A Reference is a node that a command needs, with the names that apply uses when it is missing.
type Reference struct{ Resource, Label, ID string }

// MissingReference returns the first node that a command refers to and that a view lacks.
func MissingReference(v graph.View, c *logpb.Command) (_ Reference, isMissing bool, _ error) {
	for r := range references(c) {
		_, ok, err := v.NodeByID(r.ID)
		if err != nil {
			return Reference{}, false, err
		}
		if !ok {
			return r, true, nil
		}
	}
	return Reference{}, false, nil
}

// HasReferences reports whether [MissingReference] has anything to look for.
func HasReferences(c *logpb.Command) bool {
	for range references(c) {
		return true
	}
	return false
}

// references yields the nodes that a command with caller-supplied text needs and does not create itself.
func references(c *logpb.Command) iter.Seq[Reference] {
	return func(yield func(Reference) bool) {
		var nodes []*pb.Node
		var edges []*pb.Edge
		switch op := c.Operation.(type) {
		case *logpb.Command_CreateNodes:
			nodes = op.CreateNodes.Nodes
		case *logpb.Command_Instantiate:
			nodes = []*pb.Node{op.Instantiate.Prompt}
		case *logpb.Command_CreateEdge:
			edges = []*pb.Edge{op.CreateEdge.Edge}
		case *logpb.Command_UpdateNode:
			if op.UpdateNode.Node.GetSession() == nil { // apply refuses that as invalid
				yield(Reference{"node", "Node", op.UpdateNode.Node.GetId()})
			}
		case *logpb.Command_WriteRecords:
			for _, s := range op.WriteRecords.Sessions {
				if !yield(Reference{"session", "Session", s.Id}) {
					return
				}
			}
			for _, n := range op.WriteRecords.Nodes {
				if len(n.Digest) == 0 && !yield(Reference{"node", "Node", n.Id}) { // the source of a memory
					return
				}
			}
		case *logpb.Command_Import:
			if id := op.Import.RestoredSession; id != "" {
				yield(Reference{"session", "Session", id})
				return
			}
			nodes, edges = op.Import.Nodes, op.Import.Edges
		}
		seen := map[string]bool{"": true}
		need := func(r Reference) bool {
			first := !seen[r.ID]
			seen[r.ID] = true
			return !first || yield(r)
		}
		for _, n := range nodes {
			if !need(parentOf(n, c.GetImport() != nil)) {
				return
			}
			seen[n.GetId()] = true
		}
		for _, e := range edges {
			if !need(Reference{"node", "Node", e.GetFromNodeId()}) || !need(Reference{"node", "Node", e.GetToNodeId()}) {
				return
			}
		}
	}
}

// parentOf returns the node through which a new node belongs to a session, or the zero reference. An imported node may
// name its session and have no parent.
func parentOf(n *pb.Node, imported bool) Reference {
	switch {
	case n.GetPrompt() != nil:
		return Reference{"session", "Session", n.GetPrompt().SessionId}
	case graph.Hidden(n.GetType()):
		return Reference{"session", "Session", n.SessionId}
	case n.GetResponse() == nil && n.GetToolInvocation() == nil:
		return Reference{}
	case imported && n.SessionId != "":
		return Reference{"session", "Session", n.SessionId}
	case n.GetResponse() != nil:
		return Reference{"prompt", "Prompt", n.GetResponse().PromptId}
	default:
		return Reference{"response", "Response", n.GetToolInvocation().ResponseId}
	}
}
