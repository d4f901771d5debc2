package record

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/stored"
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
	if !p.txn.HasPlugins() {
		return true
	}
	graph.SetID(n, n.Id)
	before := stored.Texts(n)
	ok := p.err == nil && p.accepted(field)(p.txn.Screen(n, p.nodes[n.Id] != nil))
	for i, text := range stored.Texts(n) {
		if text != before[i] && ok {
			markChanged(n, graph.TextFields()[i])
		}
	}
	return ok && p.screenLayout(n, l, field)
}

// screenLayout passes every text of a layout to the plugins. Binary data is not text, and is not shown.
func (p *planner) screenLayout(n *pb.Node, l *layout, field string) bool {
	if l == nil || !p.txn.HasPlugins() {
		return true
	}
	one := func(kind string, text *string) bool {
		before := *text
		ok := p.screenText(n, kind, field, text)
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

// screenText passes a text that is in no field of its node to the plugins. part says what it is.
func (p *planner) screenText(owner *pb.Node, part, field string, text *string) bool {
	return p.err == nil && p.accepted(field)(p.txn.ScreenText(owner, part, text))
}

// accepted returns a function that takes the outcome of a screening, and adds a refusal to the result under field.
func (p *planner) accepted(field string) func(refusal, err error) bool {
	return func(refusal, err error) bool {
		if refusal != nil {
			p.result.Refused = append(p.result.Refused, Refusal{Field: field, Reason: refusal.Error()})
		}
		return p.ok(err) && refusal == nil
	}
}

func markChanged(n *pb.Node, field string) {
	if r := n.Recording; !slices.Contains(r.Changed, field) {
		r.Changed = append(r.Changed, field)
	}
}
