package recorded

import (
	"encoding/json"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// An Item is a message of a context.
type Item struct {
	message.Message
	// NodeID is empty if the message is deleted or refused.
	NodeID                    string
	Deleted, Refused, Changed bool
	// appended marks a block that the model saw at the end of the user message before it.
	appended bool
}

// Chat renders the item in OpenAI chat form, with its marks.
func (it Item) Chat() map[string]any {
	it.Parts = slices.Clone(it.Parts)
	for i, p := range it.Parts {
		it.Parts[i] = p.Standard()
		if p.Kind == message.Other {
			it.Parts[i].Text = string(exactJSON(p.Text))
		}
	}
	o := it.AnnotatedChat()
	for mark, set := range map[string]bool{"deleted": it.Deleted, "refused": it.Refused, "changed": it.Changed} {
		if set {
			o[mark] = true
		}
	}
	return o
}

// exactJSON turns the integers of valid JSON that a double would round into strings.
func exactJSON(text string) []byte {
	if data := []byte(text); json.Valid(data) {
		return textfile.QuoteLargeIntegers(data)
	}
	return []byte(text)
}

// PlaceOf returns where the text of a stored message with a role stood in its request.
func PlaceOf(role message.Role) message.Place {
	switch role {
	case keyed.ToolsRole:
		return message.InTools
	case keyed.ParametersRole:
		return message.InSettings
	}
	return message.InContent
}

// shownItem is ItemOf for a reader. It masks the credentials that releases before 0.8.0 stored.
func shownItem(r *stored.Cache, e *pb.ContextEntry) Item {
	it := ItemOf(r, e)
	place := PlaceOf(it.Role)
	// Those releases kept a span's item additional_tools as the text of a developer message.
	textMayHaveTools := place != message.InContent || it.Role == message.Developer
	for i, p := range it.Parts {
		if p.Kind == message.Other || textMayHaveTools {
			it.Parts[i].Text = message.MaskCredentials(p.Text, place)
		}
	}
	return it
}

// ReadItem returns the message of an entry for a reader, with its reasoning.
func ReadItem(v graph.View, e *pb.ContextEntry) (Item, error) {
	r := stored.NewCache(v)
	it := shownItem(r, e)
	return it, r.Err
}

// ItemOf reads the message of an entry. It does not cache the nodes, which may be large.
func ItemOf(r *stored.Cache, e *pb.ContextEntry) Item {
	it := Item{Message: message.Message{Role: message.Role(e.GetRole()), ToolCallID: e.GetToolCallId()}}
	if e != nil && e.NodeId == "" {
		it.Refused = true
		return it
	}
	n := r.Decode(r.View.NodeByID(e.GetNodeId()))
	it.Deleted = n == nil
	it.Refused = n.GetRecording().GetRefused()
	if it.Deleted || it.Refused {
		return it
	}
	field := stored.ContentField
	l := readLayout(r, n)
	it.Name = stored.Speaker(n)
	switch d := n.NodeData.(type) {
	case *pb.Node_Prompt:
	case *pb.Node_Response:
		addToolCalls(r, &it, n, l)
	case *pb.Node_ToolInvocation:
		field = stored.ResultField
		if e.Named {
			it.Name = d.ToolInvocation.ToolName
		}
	default:
		it.Name = n.GetRecording().GetName()
	}
	it.NodeID = n.Id
	it.IsError = e.IsError
	it.Changed = it.Changed || slices.ContainsFunc(n.GetRecording().GetChanged(), func(f string) bool { return f == field || f == stored.PartsField })
	it.Parts = message.NewText(it.Role, r.Text(n, field)).Parts
	if l != nil {
		it.Parts = l.parts(r.Text(n, field))
	}
	return it
}

// addToolCalls adds the tool calls of a response to its item. One that was deleted or refused is left out, which is a change.
func addToolCalls(r *stored.Cache, it *Item, response *pb.Node, l *Layout) {
	for i, id := range response.GetRecording().GetToolInvocationIds() {
		if l != nil {
			if at := slices.IndexFunc(l.Handoffs, func(h handoff) bool { return h.Index == i }); at >= 0 {
				it.ToolCalls = append(it.ToolCalls, l.Handoffs[at].ToolCall)
				continue
			}
		}
		tool := r.Decode(r.View.NodeByID(id))
		if tool.GetToolInvocation() == nil {
			it.Changed = true
			continue
		}
		if isHosted(tool) {
			continue
		}
		it.Changed = it.Changed || slices.Contains(tool.GetRecording().GetChanged(), stored.ParametersField)
		it.ToolCalls = append(it.ToolCalls, message.ToolCall{
			ID: tool.GetRecording().GetToolCallId(), Name: tool.GetToolInvocation().ToolName, Arguments: r.Text(tool, stored.ParametersField),
		})
	}
}

// HostedMetadata marks the invocation of one of the provider's own tools. A context shows it as a part of its message.
const HostedMetadata = "hosted"

func isHosted(tool *pb.Node) bool {
	return tool.GetToolInvocation().GetMetadata()[HostedMetadata] == "true"
}

// StoredTextField returns the name of the text of a node to which its recalled passages refer.
func StoredTextField(n *pb.Node) string {
	if n.GetToolInvocation() != nil {
		return stored.ResultField
	}
	return stored.ContentField
}
