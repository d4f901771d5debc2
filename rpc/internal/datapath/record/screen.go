package record

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// screen passes a node and the texts of its layout to the plugins, and marks what they change. If they refuse, it adds
// that to the result under field and returns false.
func (p *planner) screen(n *pb.Node, l *recorded.Layout, field string) bool {
	if l != nil && l.Screened != nil {
		if l.Screened.Refused {
			return false
		}
		markChanged(n, stored.PartsField)
	}
	if !p.txn.HasPlugins() {
		return true
	}
	graph.SetID(n, n.Id)
	before := stored.Texts(n)
	ok := p.Err == nil && p.screenToolResult(n, field) && p.accepted(field)(p.txn.Screen(n, p.Nodes[n.Id] != nil))
	for i, text := range stored.Texts(n) {
		if text != before[i] && ok {
			markChanged(n, graph.TextFields()[i])
		}
	}
	return ok && p.screenLayout(n, l, field)
}

// screenToolResult passes the encoded text files in a tool's result to the plugins. A result that has a part of an
// unknown kind is stored as JSON text, not as parts.
func (p *planner) screenToolResult(n *pb.Node, field string) (ok bool) {
	text := graph.TextField(n, stored.ResultField)
	if n.Recording.Role == string(message.Tool) {
		text = &n.Recording.Text
	}
	ok = true
	if text != nil {
		message.EditEmbedded(text, func(file *string) { ok = ok && p.screenText(n, string(message.File), field, file) })
	}
	return ok
}

// screenLayout passes every text of a layout to the plugins. They cannot read binary data, so a session that must
// have none loses those parts.
func (p *planner) screenLayout(n *pb.Node, l *recorded.Layout, field string) bool {
	if l == nil {
		return true
	}
	ok := true
	editor := func(kind string) message.Editor {
		return func(text *string) {
			before := *text
			ok = ok && p.screenText(n, kind, field, text)
			if *text != before {
				markChanged(n, stored.PartsField)
			}
		}
	}
	kept := l.Parts[:0]
	for _, part := range l.Parts {
		if binary := part.EditTexts(editor(string(part.Kind))); !binary || !ok || p.acceptsBinary(field) {
			kept = append(kept, part)
		} else {
			markChanged(n, stored.PartsField)
		}
	}
	l.Parts = kept
	for i := range l.Handoffs {
		editor("handoff")(&l.Handoffs[i].Arguments)
	}
	return ok
}

// acceptsBinary reports whether the current session takes binary data, and else adds a refusal to the result.
func (p *planner) acceptsBinary(field string) bool {
	return p.accepted(field + ".content")(p.snap.RefuseUnscreened(p.Node(p.current.ID).GetSession(), "binary data"))
}

// screenText passes a text that is in no field of its node to the plugins. part says what it is.
func (p *planner) screenText(owner *pb.Node, part, field string, text *string) bool {
	return p.Err == nil && p.accepted(field)(p.txn.ScreenText(owner, part, text))
}

// accepted returns a function that takes the outcome of a screening, and adds a refusal to the result under field.
func (p *planner) accepted(field string) func(refusal, err error) bool {
	return func(refusal, err error) bool {
		if refusal != nil {
			p.result.Refused = append(p.result.Refused, Refusal{Field: field, Reason: refusal.Error()})
		}
		return p.OK(err) && refusal == nil
	}
}

func markChanged(n *pb.Node, field string) {
	if r := n.Recording; !slices.Contains(r.Changed, field) {
		r.Changed = append(r.Changed, field)
	}
}
