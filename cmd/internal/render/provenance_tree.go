package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// relationPhrases words each relation from the dependent node (upstream) and from its source (downstream). A relation that
// is not listed is shown by its name.
var relationPhrases = map[string][2]string{
	"saw":               {"saw", "seen by"},
	"responds_to":       {"answers", "answered by"},
	"invoked_by":        {"called by", "called"},
	"handled_by":        {"handled by", "handled"},
	"instantiates":      {"rendered from", "rendered as"},
	"inherits":          {"inherits from", "inherited by"},
	"references":        {"references", "referenced by"},
	"received_handoff":  {"hand-off from", "handed off to"},
	"continues_handoff": {"took over from", "taken over by"},
	"recalled":          {"recalled", "recalled by"},
	"retrieved":         {"retrieved", "retrieved by"},
	"derived_from":      {"derived from", "source of"},
	"supersedes":        {"supersedes", "superseded by"},
	"resent_from":       {"resent from", "resent as"},
	"follows":           {"follows", "followed by"},
	"belongs_to":        {"belongs to", "contains"},
	"member":            {"contains", "contains"},
}

func relationPhrase(e *pb.ProvenanceEdge, downstream bool) string {
	phrases := relationPhrases[e.GetRelation()]
	phrase := phrases[0]
	if downstream {
		phrase = phrases[1]
	}
	return cmp.Or(phrase, oneLine(e.GetRelation()))
}

// provenanceHeading says what a node is, such as "tool get_weather (failed)". It is sanitized.
func provenanceHeading(n *pb.ProvenanceNode) string {
	kind := NodeTypeName(n.GetType())
	switch n.GetType() {
	case pb.NodeType_NODE_TYPE_UNSPECIFIED:
		kind = "node"
	case pb.NodeType_NODE_TYPE_TOOL_INVOCATION:
		kind = "tool"
	case pb.NodeType_NODE_TYPE_MESSAGE:
		kind = cmp.Or(n.GetRole(), "message")
	}
	notes := []string{n.GetModel(), n.GetVersion()}
	if n.GetStatus() != "success" {
		notes = append(notes, n.GetStatus())
	}
	switch {
	case n.GetDeleted():
		notes = append(notes, "deleted")
	case n.GetRefused():
		notes = append(notes, "refused")
	case n.GetArchived():
		notes = append(notes, "archived")
	case n.GetChanged():
		notes = append(notes, "changed")
	}
	heading := Truncate(oneLine(strings.ToLower(kind)+" "+n.GetName()), MaxCellWidth)
	notes = slices.DeleteFunc(notes, func(s string) bool { return s == "" })
	if len(notes) > 0 {
		heading += " (" + oneLine(strings.Join(notes, ", ")) + ")"
	}
	return heading
}

// provenanceText returns the text of a node as one sanitized line.
func provenanceText(n *pb.ProvenanceNode) string {
	text := oneLine(n.GetText())
	if n.GetArguments() != "" {
		return strings.TrimSuffix(Truncate(oneLine(n.GetArguments()), 30)+" → "+text, " → ")
	}
	return text
}

// A provenanceBranch is a line of the tree.
type provenanceBranch struct {
	node *pb.ProvenanceNode
	// edge is nil for the start, and for a node whose path from the start is not in the reply.
	edge *pb.ProvenanceEdge
	// repeated marks a node that has its children in another place.
	repeated bool
}

// rank orders siblings: sources, the paths to sources, and the rest.
func (b *provenanceBranch) rank() int {
	return -slices.Index([]string{"path", "source"}, b.node.GetProminence())
}

// IsHistory reports whether a node is an earlier message, which a tree folds.
func IsHistory(n *pb.ProvenanceNode) bool { return n.GetProminence() == "history" }

type provenanceDrawer struct {
	treeDrawer
	branches map[string][]*provenanceBranch
	inferred bool
}

// ProvenanceTree draws a provenance graph as a tree. Each node is expanded once, at its least depth. Likely sources
// come first, and history is folded unless o.Full is set.
func ProvenanceTree(p *pb.ProvenanceResponse, o TreeOptions) string {
	if len(p.GetNodes()) == 0 {
		return ""
	}
	d := &provenanceDrawer{treeDrawer: treeDrawer{TreeOptions: o}}
	d.arrange(p)
	start := p.Nodes[0]
	d.drawBranch(&provenanceBranch{node: start}, "", "", start.GetSessionId())
	if len(p.Nodes) == 1 && !p.GetTruncated() {
		nothing := "nothing "
		if o.Selective {
			nothing = "no match "
		}
		d.lines = append(d.lines, "└─ "+nothing+strings.Replace(oneLine(p.GetDirection()), "both", "in either direction", 1))
	}
	if d.inferred {
		d.lines = append(d.lines, "? inferred from the order of events, not recorded")
	}
	const advice = ": raise --depth or --limit, or start at one of them"
	if slices.ContainsFunc(p.Nodes, (*pb.ProvenanceNode).GetTruncated) {
		d.lines = append(d.lines, "truncated at the nodes marked [more]"+advice)
	}
	if hidden := p.GetTruncatedAt(); len(hidden) > 0 {
		d.lines = append(d.lines, "truncated at nodes that are not shown, such as "+Sanitize(hidden[0])+advice)
	}
	return strings.Join(d.lines, "\n")
}

// arrange assigns the edges to their parents. Of two edges between the same nodes, the one that is not "saw" is drawn.
// A node to which no edge leads stands below the start.
func (d *provenanceDrawer) arrange(p *pb.ProvenanceResponse) {
	start := p.Nodes[0].GetId()
	placed := map[string]bool{start: true}
	children := branchesByParent(p)
	d.branches = map[string][]*provenanceBranch{}
	for _, n := range p.Nodes {
		parent := n.GetId()
		if !placed[parent] {
			d.branches[start] = append(d.branches[start], &provenanceBranch{node: n})
			placed[parent] = true
		}
		drawn := map[string]*provenanceBranch{}
		for _, b := range children[parent] {
			child := b.node.GetId()
			if first := drawn[child]; first != nil && first.edge.GetRelation() == "saw" {
				first.edge = b.edge
				continue
			}
			// The order of the conversation already shows which response answers a prompt or calls a tool.
			if r := b.edge.GetRelation(); placed[child] && (r == "responds_to" || r == "invoked_by") {
				continue
			}
			b.repeated = placed[child]
			d.branches[parent] = append(d.branches[parent], b)
			drawn[child] = b
			placed[child] = true
		}
	}
}

// branchesByParent groups the edges by the node from which the walk followed them.
func branchesByParent(p *pb.ProvenanceResponse) map[string][]*provenanceBranch {
	places := map[string]int{}
	for i, n := range p.Nodes {
		places[n.GetId()] = i
	}
	branches := map[string][]*provenanceBranch{}
	for _, e := range p.GetEdges() {
		parent, child := e.GetFromNodeId(), e.GetToNodeId()
		leadsBack := p.GetDirection() == "both" && places[child] < places[parent]
		if p.GetDirection() == "downstream" || leadsBack {
			parent, child = child, parent
		}
		branches[parent] = append(branches[parent], &provenanceBranch{node: p.Nodes[places[child]], edge: e})
	}
	return branches
}

// drawBranch draws a node and its children. session is that of its parent.
func (d *provenanceDrawer) drawBranch(b *provenanceBranch, branch, below, session string) {
	n, head := b.node, branch
	if b.edge == nil && n.GetDepth() > 0 {
		head += fmt.Sprintf("at depth %d: ", n.GetDepth())
	}
	if b.edge != nil {
		head += relationPhrase(b.edge, b.edge.GetFromNodeId() == n.GetId())
		if b.edge.GetInferred() {
			head += "?"
			d.inferred = true
		}
		head += " "
	}
	var notes []string
	if d.IDs || n.GetDeleted() || n.GetTruncated() {
		notes = append(notes, Sanitize(n.GetId()))
	}
	if id := n.GetSessionId(); id != "" && id != session {
		notes = append(notes, "session "+Sanitize(id))
	}
	if n.GetTruncated() {
		notes = append(notes, "more")
	}
	bracketed := ""
	if len(notes) > 0 {
		bracketed = "[" + strings.Join(notes, "] [") + "]"
	}
	head, text := head+provenanceHeading(n), provenanceText(n)
	if text != "" {
		head += "  "
	}
	d.lines = append(d.lines, d.line(head, text, bracketed))
	if properties := b.edge.GetProperties(); len(properties) > 0 {
		trunk := "   "
		if !b.repeated && len(d.branches[n.GetId()]) > 0 {
			trunk = "│  "
		}
		d.lines = append(d.lines, d.line(below+trunk, oneLine(KeyValues(properties)), ""))
	}
	if b.repeated {
		return
	}
	d.drawChildren(n, below)
}

func (d *provenanceDrawer) drawChildren(n *pb.ProvenanceNode, below string) {
	children := d.branches[n.GetId()]
	if !d.Full {
		children = slices.DeleteFunc(slices.Clone(children), func(b *provenanceBranch) bool { return IsHistory(b.node) && !b.repeated })
		slices.SortStableFunc(children, func(a, b *provenanceBranch) int { return a.rank() - b.rank() })
	}
	folded := len(d.branches[n.GetId()]) - len(children)
	for i, child := range children {
		if i < len(children)-1 || folded > 0 {
			d.drawBranch(child, below+"├─ ", below+"│  ", n.GetSessionId())
		} else {
			d.drawBranch(child, below+"└─ ", below+"   ", n.GetSessionId())
		}
	}
	if folded > 0 {
		d.lines = append(d.lines, fmt.Sprintf("%s└─ saw %s (--history shows %s)", below,
			plural.Count(folded, "more message"), plural.Choose(folded, "it", "them")))
	}
}
