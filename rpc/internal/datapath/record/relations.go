package record

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/toolcalls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// relate plans the edges from a response to its agent and to recalled memories, and from its prompt to a template.
// tookOver means that the response was inferred until now.
func (w *callWriter) relate(response *pb.Node, c *request.Prepared, addsInput, tookOver bool) {
	modelCall := response.Recording.Call
	agentID := modelCall.AgentId
	memoryIDs := modelCall.MemoryIds
	if agentID == "" && c.Agent != "" {
		agentID = w.tools.Agent(c.Agent)
	}
	if len(memoryIDs) == 0 {
		memoryIDs = c.MemoryIDs
	}
	if agentID != modelCall.AgentId || len(memoryIDs) != len(modelCall.MemoryIds) || tookOver {
		n := w.draft.Edit(response)
		n.Recording.Call.AgentId = agentID
		n.Recording.Call.MemoryIds = memoryIDs
		w.draft.Put(n, "")
		if agentID != "" {
			w.draft.Link(n.Id, agentID, pb.EdgeType_EDGE_TYPE_HANDLED_BY, nil)
		}
		for _, id := range memoryIDs {
			if memory := w.draft.Node(id); memory != nil && !graph.Hidden(memory.Type) {
				w.draft.Link(n.Id, id, pb.EdgeType_EDGE_TYPE_REFERENCES, map[string]string{"context_type": "memory"})
			}
		}
	}
	if tookOver {
		toolcalls.RetimeTools(w.draft, response)
	}
	w.linkTemplate(response, c, addsInput)
}

// promptOf returns the managed prompt that a call names. It need not be stored here.
func promptOf(d *txn.Draft, c *request.Prepared) (name, version string) {
	switch t := c.Template; {
	case t.NamesPrompt():
		return t.Name, t.Version
	case t != nil && d.Node(t.ID).GetRecording().GetPromptVersion() != nil:
		return d.Node(t.ID).GetTemplate().GetName(), stored.TemplateVersion(d.Node(t.ID))
	}
	return c.PromptName, c.PromptVersion
}

// linkTemplate links the prompt of a response to the managed prompt of its call, which any report of the call may
// name, or else to the template that was declared with the input.
func (w *callWriter) linkTemplate(response *pb.Node, c *request.Prepared, addsInput bool) {
	prompt := w.draft.Node(response.GetResponse().GetPromptId())
	modelCall := stored.Call(response)
	if prompt.GetPrompt() == nil {
		return
	}
	if modelCall.PromptName != "" {
		version, err := stored.PromptVersion(w.draft.Snap.Graph, modelCall.PromptName, modelCall.PromptVersion)
		if w.draft.OK(err) && version.Node != nil {
			if !hasEdge(w.draft, prompt.Id, pb.EdgeType_EDGE_TYPE_INSTANTIATES, version.Record.Position) {
				w.instantiate(prompt, modelCall, &request.Template{ID: version.Id, Variables: cmp.Or(c.Template, &request.Template{}).Variables})
			}
			return
		}
	}
	if c.Template != nil && addsInput && !c.Template.NamesPrompt() {
		w.instantiate(prompt, modelCall, c.Template)
	}
}

// hasEdge reports whether a stored edge of a type leads from one node to another.
func hasEdge(d *txn.Draft, fromID string, t pb.EdgeType, to graph.Position) bool {
	rec, found, err := d.View.NodeByID(fromID)
	if !d.OK(err) || !found {
		return false
	}
	for e, err := range d.View.Edges(graph.EdgeWalk{Node: rec.Position, Type: t}) {
		if !d.OK(err) || e.To == to {
			return true
		}
	}
	return false
}

// maxBindingsBytes keeps the values of a template within the limit of an edge's properties.
const maxBindingsBytes = graph.MaxMetadataBytes / 2

// instantiate plans the edge from a prompt to the template that it was rendered from.
func (w *callWriter) instantiate(prompt *pb.Node, call *pb.ModelCall, t *request.Template) {
	id := t.ID
	if id == "" {
		key := w.draft.Digests().Sum("template", t.Name, t.Version, t.Text)
		id = w.draft.Newest(key).GetId()
		if id == "" {
			id = w.plugins.PutShared(newTemplate(t), key, "template")
		}
	}
	template := w.draft.Node(id)
	if template.GetTemplate() == nil {
		return
	}
	properties := map[string]string{"template_version": stored.TemplateVersion(template)}
	values := message.JSONText(t.Variables)
	// A plugin recognizes a secret by the words around it, which a value lacks. If it changed the input, no value is kept.
	if len(values) > maxBindingsBytes {
		w.notes.Warn(recorded.CutReason, fmt.Sprintf("the template's values were left out: they exceed %d bytes", maxBindingsBytes))
	} else if len(t.Variables) > 0 && !masksInput(w.draft, prompt, call) {
		if w.plugins.Text(prompt, "variable_bindings", "template.variables", &values) {
			properties["variable_bindings"] = truncate.Bytes(values, maxBindingsBytes)
		}
	}
	w.draft.Link(prompt.Id, id, pb.EdgeType_EDGE_TYPE_INSTANTIATES, properties)
}

// masksInput reports whether a plugin changed a prompt, or changed or refused another message of its call.
func masksInput(d *txn.Draft, prompt *pb.Node, call *pb.ModelCall) bool {
	masked := len(prompt.GetRecording().GetChanged()) > 0
	if !d.Txn.HasPlugins() {
		return masked
	}
	for _, run := range call.GetContext() {
		id := run.LastEntryId
		for i := uint32(0); i < run.Count && !masked; i++ {
			entry := stored.Entry(d.Node(id))
			n := d.Node(entry.GetNodeId())
			masked = n == nil || len(n.GetRecording().GetChanged()) > 0
			id = entry.GetParentId()
		}
	}
	return masked
}

// newTemplate returns the node of a declared template. A version that is not MAJOR.MINOR.PATCH is kept in its metadata.
func newTemplate(t *request.Template) *pb.Node {
	data := &pb.TemplateNode{Name: cmp.Or(t.Name, "unnamed"), TemplateText: t.Text, Version: t.Version}
	n := &pb.Node{NodeData: &pb.Node_Template{Template: data}}
	if graph.CheckNode("", n) != nil {
		data.Version = stored.SemanticVersion(t.Version)
		data.Metadata = map[string]string{stored.VersionMetadata: t.Version}
	}
	for _, name := range slices.Sorted(maps.Keys(t.Variables)) {
		data.Variables = append(data.Variables, &pb.VariableSpec{Name: truncate.Bytes(name, len(name))})
		if graph.CheckNode("", n) != nil {
			data.Variables = data.Variables[:len(data.Variables)-1]
		}
	}
	return n
}
