package provenance

import (
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// The values of ProvenanceNode.prominence.
const (
	likelySource = "source"
	pathToSource = "path"
	history      = "history"
)

const (
	// A context shows unfolded the latest shownMessages messages of the current turn, and the latest shownSources
	// messages that are a source or lead to one.
	shownMessages, shownSources = 5, 3
	// minFolded is the fewest messages that are worth folding.
	minFolded = 3
)

// setProminence marks the nodes of an upstream reply.
func setProminence(reply *pb.ProvenanceResponse) {
	unplaced := map[string]*pb.ProvenanceNode{}
	for _, n := range reply.Nodes {
		unplaced[n.Id] = n
	}
	children := map[string][]*pb.ProvenanceNode{}
	related := map[[2]string]bool{}
	for _, e := range reply.Edges {
		if n := unplaced[e.ToNodeId]; n.GetDepth() > 0 {
			children[e.FromNodeId] = append(children[e.FromNodeId], n)
			delete(unplaced, n.Id)
		}
		if e.Relation != saw {
			related[[2]string{e.FromNodeId, e.ToNodeId}] = true
		}
	}
	for _, n := range slices.Backward(reply.Nodes) { // children first
		isFailedTool := n.Type == toolType && n.Status == "failed"
		switch {
		case n.Depth == 0: // the start of the walk gets no prominence
		case n.Type == stored.DocumentType, n.Type == memoryType, isFailedTool:
			n.Prominence = likelySource
		case slices.ContainsFunc(children[n.Id], hasSource):
			n.Prominence = pathToSource
		}
		markHistory(children[n.Id], func(id string) bool { return related[[2]string{n.Id, id}] })
	}
}

func hasSource(n *pb.ProvenanceNode) bool { return n.Prominence != "" }

// markHistory marks the earlier messages among the children of a node. isRelated reports whether the node has a
// relation other than "saw" to a child.
func markHistory(children []*pb.ProvenanceNode, isRelated func(id string) bool) {
	var earlier []*pb.ProvenanceNode
	messages, sources := shownMessages, shownSources
	for _, n := range slices.Backward(children) {
		switch {
		case isRelated(n.Id), message.Role(n.Role).IsInstruction(): // never folded
		case hasSource(n) && sources > 0:
			sources--
		case messages > 0:
			messages--
		default:
			earlier = append(earlier, n)
		}
		if n.Type == promptType {
			messages = 0
		}
	}
	if len(earlier) < minFolded {
		return
	}
	for _, n := range earlier {
		n.Prominence = history
	}
}
