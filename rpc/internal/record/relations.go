package record

import (
	"cmp"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/txn"
)

// relate plans the edges from a response to its agent and to recalled memories, and from its prompt to a template.
// tookOver means that the response was inferred until now.
func (p *planner) relate(response *pb.Node, c *call, addsInput, tookOver bool) {
	stored := response.Recording.Call
	agentID, memoryIDs := stored.AgentId, stored.MemoryIds
	if agentID == "" && c.Agent != "" {
		agentID = p.agent(c.Agent)
	}
	if len(memoryIDs) == 0 {
		memoryIDs = c.MemoryIDs
	}
	if agentID != stored.AgentId || len(memoryIDs) != len(stored.MemoryIds) || tookOver {
		n := p.edit(response)
		n.Recording.Call.AgentId, n.Recording.Call.MemoryIds = agentID, memoryIDs
		p.put(n, "")
		if agentID != "" {
			p.link(n.Id, agentID, pb.EdgeType_EDGE_TYPE_HANDLED_BY, nil)
		}
		for _, id := range memoryIDs {
			if memory := p.node(id); memory != nil && !graph.Hidden(memory.Type) {
				p.link(n.Id, id, pb.EdgeType_EDGE_TYPE_REFERENCES, map[string]string{"context_type": "memory"})
			}
		}
	}
	if tookOver {
		p.retimeTools(response)
	}
	if prompt := p.node(response.GetResponse().GetPromptId()); c.Template != nil && addsInput && prompt.GetPrompt() != nil {
		p.instantiate(prompt, c.Template)
	}
}

// agent returns the id of the agent with a name, and plans it if there is none. It returns "" if a plugin refuses.
func (p *planner) agent(name string) string {
	// Unlike a session key, a name that plugins leave alone needs no plain key: the attribute index finds it.
	key := p.sum("agent", name)
	if n := p.newest(key); n != nil {
		return n.Id
	}
	for e, err := range p.view.Walk(graph.Walk{Type: agentType, Attribute: &graph.Attribute{Key: "name", Value: name}, OldestFirst: true}) {
		if !p.ok(err) {
			return ""
		}
		return p.nodeAt(e.Position).GetId()
	}
	return p.putShared(&pb.Node{Type: agentType, NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: name, Status: "idle"}}}, key, "agent")
}

// putShared plans an agent or a template under a lookup key, and returns its id, or "" if a plugin refuses it.
func (p *planner) putShared(n *pb.Node, key []byte, field string) string {
	n.Id, n.Recording = txn.NewID(), &pb.Recording{Keys: [][]byte{key}}
	if !p.screen(n, nil, field) {
		return ""
	}
	p.put(n, "")
	return n.Id
}

// maxBindingsBytes keeps the values of a template within the limit of an edge's properties.
const maxBindingsBytes = graph.MaxMetadataBytes / 2

// instantiate plans the edge from a prompt to the template that it was rendered from.
func (p *planner) instantiate(prompt *pb.Node, t *Template) {
	id := t.ID
	if id == "" {
		key := p.sum("template", t.Name, t.Version, t.Text)
		id = p.newest(key).GetId()
		if id == "" {
			id = p.putShared(newTemplate(t), key, "template")
		}
	}
	template := p.node(id).GetTemplate()
	if template == nil {
		return
	}
	properties := map[string]string{"template_version": template.Version}
	// A plugin recognizes a secret by the words around it, which a value lacks. If it changed the prompt, no value is kept.
	if values := message.JSONText(t.Variables); len(t.Variables) > 0 && len(values) <= maxBindingsBytes && len(prompt.GetRecording().GetChanged()) == 0 {
		if p.screenText(prompt, "variable_bindings", "template.variables", &values) {
			properties["variable_bindings"] = clip(values, maxBindingsBytes)
		}
	}
	p.link(prompt.Id, id, pb.EdgeType_EDGE_TYPE_INSTANTIATES, properties)
}

// newTemplate returns the node of a declared template. A version that is not MAJOR.MINOR.PATCH is kept in its metadata.
func newTemplate(t *Template) *pb.Node {
	data := &pb.TemplateNode{Name: cmp.Or(t.Name, "unnamed"), TemplateText: t.Text, Version: t.Version}
	n := &pb.Node{NodeData: &pb.Node_Template{Template: data}}
	if graph.CheckNode("", n) != nil {
		data.Version, data.Metadata = "1.0.0", map[string]string{"version": t.Version}
	}
	for _, name := range slices.Sorted(maps.Keys(t.Variables)) {
		data.Variables = append(data.Variables, &pb.VariableSpec{Name: clip(name, len(name))})
		if graph.CheckNode("", n) != nil {
			data.Variables = data.Variables[:len(data.Variables)-1]
		}
	}
	return n
}
