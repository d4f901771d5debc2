package record

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// screen passes a node and the texts of its layout to the plugins, and marks what they change. If they refuse, it adds
// that to the result under field and returns false.
func (p *planner) screen(n *pb.Node, l *layout, field string) bool {
	if l != nil && l.screened != nil {
		if l.screened.Refused {
			return false
		}
		markChanged(n, partsField)
	}
	if p.server.Screen == nil {
		return true
	}
	graph.SetID(n, n.Id)
	before, recording := Texts(n), n.Recording
	var ok bool
	if n.Type == messageType {
		ok = p.screenText(n, "role", recording.Role, field, &recording.Text) && p.screenText(n, "part", "name", field, &recording.Name)
	} else {
		n.Recording = nil // plugins that were built before this field must be able to return the node
		ok = p.pass(n, p.nodes[n.Id] != nil, field)
		n.Recording = recording
	}
	for i, text := range Texts(n) {
		if text != before[i] && ok {
			markChanged(n, graph.TextFields()[i])
		}
	}
	return ok && p.screenLayout(n, l, field)
}

// screenLayout passes every text of a layout to the plugins. Binary data is not text, and is not shown.
func (p *planner) screenLayout(n *pb.Node, l *layout, field string) bool {
	if l == nil || p.server.Screen == nil {
		return true
	}
	one := func(kind string, text *string) bool {
		before := *text
		ok := p.screenText(n, "part", kind, field, text)
		if *text != before {
			markChanged(n, partsField)
		}
		return ok
	}
	for i := range l.Parts {
		part := &l.Parts[i]
		if kind := string(part.Kind); !one(kind, &part.Text) || !one(kind, &part.URL) || !one(kind, &part.Filename) {
			return false
		}
	}
	for i := range l.Handoffs {
		if !one("handoff", &l.Handoffs[i].Arguments) {
			return false
		}
	}
	return true
}

// screenText shows a text for which plugins know no record as the content of a prompt. An entry of its custom metadata
// says what it is. Only changes to the content are kept.
func (p *planner) screenText(owner *pb.Node, key, value, field string, text *string) bool {
	if *text == "" {
		return true
	}
	n := AsPrompt(owner, *text, key, value)
	ok := p.pass(n, false, field)
	*text = n.GetPrompt().GetContent()
	return ok
}

// AsPrompt returns a prompt that stands for a text of a node before plugins.
func AsPrompt(owner *pb.Node, text, key, value string) *pb.Node {
	return &pb.Node{Id: owner.Id, Type: promptType, SessionId: owner.SessionId, NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{
		Id: owner.Id, SessionId: owner.SessionId, Content: text, Metadata: &pb.PromptMetadata{Model: unknownModel, Custom: map[string]string{key: value}},
	}}}
}

func (p *planner) pass(n *pb.Node, update bool, field string) bool {
	if p.err != nil {
		return false
	}
	refusal, err := p.server.Screen(n, update)
	if refusal != nil {
		p.result.Refused = append(p.result.Refused, Refusal{Field: field, Reason: refusal.Error()})
	}
	return p.ok(err) && refusal == nil
}

func markChanged(n *pb.Node, field string) {
	if r := n.Recording; !slices.Contains(r.Changed, field) {
		r.Changed = append(r.Changed, field)
	}
}
