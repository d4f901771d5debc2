package toolcalls

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// Agent returns the id of the agent with a name, and plans it if there is none. It returns "" if a plugin refuses.
func (w Writer) Agent(name string) string {
	// Unlike a session key, a name that plugins leave alone needs no plain key: the attribute index finds it.
	key := w.draft.Digests().Sum("agent", name)
	if n := w.draft.Newest(key); n != nil {
		return n.Id
	}
	for e, err := range w.draft.View.Walk(graph.Walk{Type: stored.AgentType, Attribute: &graph.Attribute{Key: "name", Value: name}, OldestFirst: true}) {
		if !w.draft.OK(err) {
			return ""
		}
		return w.draft.NodeAt(e.Position).GetId()
	}
	return w.plugins.PutShared(&pb.Node{Type: stored.AgentType, NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: name, Status: "idle"}}}, key, "agent")
}
