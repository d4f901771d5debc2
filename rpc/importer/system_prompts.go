package importer

// This file keeps system prompts consistent with erasures. One that an erasure deletes during the import is sent again
// with its edge, and that of an erased chat is not stored.

import (
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

// writeShared sends the new agents and templates of a graph in the chunk of its session, so that the server refuses them
// together. It returns the graph's system prompts by id.
func (m *merger) writeShared(g sourcedGraph) (map[string]*pb.Node, error) {
	systemPrompts := map[string]*pb.Node{}
	var unsent []*pb.Node
	for _, n := range g.Shared {
		if recorded.IsSystemPrompt(n) && g.sessionID() != "" {
			systemPrompts[n.Id] = n
		}
		if m.handled.Add(n.Id) {
			unsent = append(unsent, n)
		}
	}
	var err error
	if len(unsent) > 0 && len(systemPrompts) > 0 {
		group := slices.Concat(unsent, g.Nodes[:1])
		err = m.sender.keepTogether(len(group), proto.Size(&pb.ImportRequest{Nodes: group})+len(group)*recordOverhead)
	}
	for i := 0; i < len(unsent) && err == nil; i++ {
		err = m.sender.node(unsent[i], origin{source: g.source, where: g.Where, systemPrompt: systemPrompts[unsent[i].Id]})
	}
	return systemPrompts, err
}

// dropSystemPrompts removes the system prompts from a chunk. Those that an accepted session needs follow with their edge.
func (c *chunk) dropSystemPrompts() {
	for i, from := range slices.Backward(c.nodesOf) {
		if from.systemPrompt != nil {
			c.req.Nodes = slices.Delete(c.req.Nodes, i, i+1)
			c.nodesOf = slices.Delete(c.nodesOf, i, i+1)
		}
	}
}

// needsSystemPrompt reports whether an id is that of a system prompt at which an edge of the chunk ends.
func (c *chunk) needsSystemPrompt(id string) bool {
	return id != "" && slices.ContainsFunc(c.edgesOf, func(from origin) bool { return from.systemPrompt.GetId() == id })
}

// sendWithSystemPrompt commits the only edge of a chunk atomically with the system prompt at its end.
func (d *delivery) sendWithSystemPrompt(c *chunk) error {
	req := &pb.ImportRequest{Nodes: []*pb.Node{c.edgesOf[0].systemPrompt}, Edges: c.req.Edges, WithoutPlugins: c.req.WithoutPlugins}
	answer, err := sendOne(d.ctx, d.client, req)
	d.count(answer)
	if isRefusal(err) {
		d.refuse(c, err)
		return nil
	}
	return err
}
