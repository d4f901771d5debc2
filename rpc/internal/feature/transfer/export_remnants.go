package transfer

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// sendRemnants sends the prompts, responses and tool invocations of an evicted session, if all its remnants are stored.
func (ex *export) sendRemnants(at graph.Position) error {
	session, err := stored.Decode(ex.view.NodeAt(at))
	if err != nil {
		return err
	}
	if complete, err := remnants.Complete(ex.remnants.View, session.GetId()); err != nil || !complete {
		return err
	}
	var members []stored.Node
	for n, err := range stored.Walk(ex.remnants, graph.Walk{Session: at}) {
		if err != nil {
			return err
		}
		if n.Type == stored.PromptType || n.Type == stored.ResponseType || n.Type == stored.ToolType {
			members = append(members, n)
		}
	}
	slices.SortFunc(members, func(a, b stored.Node) int { return cmp.Compare(a.Record.Position, b.Record.Position) })
	for _, n := range members {
		if err := ex.reserve(n.Node); err != nil {
			return err
		}
		ex.message.Nodes = append(ex.message.Nodes, n.Node)
	}
	return nil
}
