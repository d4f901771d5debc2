package record

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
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
			if memory := p.Node(id); memory != nil && !graph.Hidden(memory.Type) {
				p.link(n.Id, id, pb.EdgeType_EDGE_TYPE_REFERENCES, map[string]string{"context_type": "memory"})
			}
		}
	}
	if tookOver {
		p.retimeTools(response)
	}
	p.linkTemplate(response, c, addsInput)
}

// namesPrompt reports whether t, which may be nil, refers to a managed prompt by its name and version.
func (t *Template) namesPrompt() bool {
	return t != nil && t.ID == "" && t.Text == "" && t.Name != "" && t.Version != ""
}

// promptOf returns the managed prompt that a call names. It need not be stored here.
func (p *planner) promptOf(c *call) (name, version string) {
	switch t := c.Template; {
	case t.namesPrompt():
		return t.Name, t.Version
	case t != nil && p.Node(t.ID).GetRecording().GetPromptVersion() != nil:
		return p.Node(t.ID).GetTemplate().GetName(), stored.TemplateVersion(p.Node(t.ID))
	}
	return c.PromptName, c.PromptVersion
}

// linkTemplate links the prompt of a response to the managed prompt of its call, which any report of the call may
// name, or else to the template that was declared with the input.
func (p *planner) linkTemplate(response *pb.Node, c *call, addsInput bool) {
	prompt, recorded := p.Node(response.GetResponse().GetPromptId()), stored.Call(response)
	if prompt.GetPrompt() == nil {
		return
	}
	if recorded.PromptName != "" {
		version, err := stored.PromptVersion(p.snap.Graph, recorded.PromptName, recorded.PromptVersion)
		if p.OK(err) && version.Node != nil {
			if !p.instantiates(prompt, version.Record.Position) {
				p.instantiate(prompt, recorded, &Template{ID: version.Id, Variables: cmp.Or(c.Template, &Template{}).Variables})
			}
			return
		}
	}
	if c.Template != nil && addsInput && !c.Template.namesPrompt() {
		p.instantiate(prompt, recorded, c.Template)
	}
}

// instantiates reports whether a stored edge joins a prompt and a template.
func (p *planner) instantiates(prompt *pb.Node, template graph.Position) bool {
	rec, found, err := p.View.NodeByID(prompt.Id)
	if !p.OK(err) || !found {
		return false
	}
	for e, err := range p.View.Edges(graph.EdgeWalk{Node: rec.Position, Type: pb.EdgeType_EDGE_TYPE_INSTANTIATES}) {
		if !p.OK(err) || e.To == template {
			return true
		}
	}
	return false
}

// agent returns the id of the agent with a name, and plans it if there is none. It returns "" if a plugin refuses.
func (p *planner) agent(name string) string {
	// Unlike a session key, a name that plugins leave alone needs no plain key: the attribute index finds it.
	key := p.Sum("agent", name)
	if n := p.newest(key); n != nil {
		return n.Id
	}
	for e, err := range p.View.Walk(graph.Walk{Type: stored.AgentType, Attribute: &graph.Attribute{Key: "name", Value: name}, OldestFirst: true}) {
		if !p.OK(err) {
			return ""
		}
		return p.NodeAt(e.Position).GetId()
	}
	return p.putShared(&pb.Node{Type: stored.AgentType, NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: name, Status: "idle"}}}, key, "agent")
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
func (p *planner) instantiate(prompt *pb.Node, call *pb.ModelCall, t *Template) {
	id := t.ID
	if id == "" {
		key := p.Sum("template", t.Name, t.Version, t.Text)
		id = p.newest(key).GetId()
		if id == "" {
			id = p.putShared(newTemplate(t), key, "template")
		}
	}
	template := p.Node(id)
	if template.GetTemplate() == nil {
		return
	}
	properties := map[string]string{"template_version": stored.TemplateVersion(template)}
	values := message.JSONText(t.Variables)
	// A plugin recognizes a secret by the words around it, which a value lacks. If it changed the input, no value is kept.
	if len(values) > maxBindingsBytes {
		p.warn(recorded.CutReason, fmt.Sprintf("the template's values were left out: they exceed %d bytes", maxBindingsBytes))
	} else if len(t.Variables) > 0 && !p.masksInput(prompt, call) {
		if p.screenText(prompt, "variable_bindings", "template.variables", &values) {
			properties["variable_bindings"] = recorded.Clip(values, maxBindingsBytes)
		}
	}
	p.link(prompt.Id, id, pb.EdgeType_EDGE_TYPE_INSTANTIATES, properties)
}

// masksInput reports whether a plugin changed a prompt, or changed or refused another message of its call.
func (p *planner) masksInput(prompt *pb.Node, call *pb.ModelCall) bool {
	masked := len(prompt.GetRecording().GetChanged()) > 0
	if !p.txn.HasPlugins() {
		return masked
	}
	for _, run := range call.GetContext() {
		id := run.LastEntryId
		for i := uint32(0); i < run.Count && !masked; i++ {
			entry := stored.Entry(p.Node(id))
			n := p.Node(entry.GetNodeId())
			masked = n == nil || len(n.GetRecording().GetChanged()) > 0
			id = entry.GetParentId()
		}
	}
	return masked
}

// newTemplate returns the node of a declared template. A version that is not MAJOR.MINOR.PATCH is kept in its metadata.
func newTemplate(t *Template) *pb.Node {
	data := &pb.TemplateNode{Name: cmp.Or(t.Name, "unnamed"), TemplateText: t.Text, Version: t.Version}
	n := &pb.Node{NodeData: &pb.Node_Template{Template: data}}
	if graph.CheckNode("", n) != nil {
		data.Version = stored.SemanticVersion(t.Version)
		data.Metadata = map[string]string{stored.VersionMetadata: t.Version}
	}
	for _, name := range slices.Sorted(maps.Keys(t.Variables)) {
		data.Variables = append(data.Variables, &pb.VariableSpec{Name: recorded.Clip(name, len(name))})
		if graph.CheckNode("", n) != nil {
			data.Variables = data.Variables[:len(data.Variables)-1]
		}
	}
	return n
}
