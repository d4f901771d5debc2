package memory

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// OwnText returns the text of the prompt at a position, without what its call recalled.
func OwnText(v graph.View, prompt *pb.Node, at graph.Position) (string, error) {
	return (&Recaller{View: v}).ownText(prompt, at)
}

// isTurn reports whether a prompt or a response is part of a conversation. The output of extraction is not, because it
// includes the facts that were rejected.
func isTurn(n *pb.Node) bool { return !stored.IsAside(stored.Call(n)) }
