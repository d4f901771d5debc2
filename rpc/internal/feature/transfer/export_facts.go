package transfer

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/facts"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// archivedFacts sends the prompts, responses and tool invocations of an evicted session, if all its facts are stored.
func (ex *export) archivedFacts(at graph.Position) error {
	session, err := stored.Decode(ex.view.NodeAt(at))
	if err != nil {
		return err
	}
	if complete, err := facts.Complete(ex.facts.View, session.GetId()); err != nil || !complete {
		return err
	}
	var members []stored.Node
	for n, err := range stored.Walk(ex.facts, graph.Walk{Session: at}) {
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
