package render

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/transcript"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// TreeOptions control how a session tree is drawn.
type TreeOptions struct {
	// Full shows complete texts instead of one line each.
	Full bool
	IDs  bool
	// Selective is true if a walk shows only the nodes that match.
	Selective bool
	// Width is the line width in columns.
	Width int
}

// minTextWidth is the number of columns that a text keeps even if its prefix and notes leave fewer.
const minTextWidth = 20

// A treeNode is a node with its children.
type treeNode struct {
	node     *pb.Node
	children []*treeNode
}

// A treeDrawer collects the lines of a tree.
type treeDrawer struct {
	TreeOptions
	tree  *SessionTree
	lines []string
	// questions has, by the id of a prompt, its text as it was resent. That lacks the documents, so it suits one line.
	questions map[string]string
}

// DrawSessionTree draws a session: a heading, the tree, and totals.
func DrawSessionTree(s *SessionTree, o TreeOptions) string {
	d := &treeDrawer{TreeOptions: o, tree: s, questions: map[string]string{}}
	d.lines = append(d.lines, fmt.Sprintf("session %s  %s  %s",
		Sanitize(s.session.GetId()), SessionState(s.session), Timestamp(s.session.GetCreatedAt())))
	if m := s.session.GetMetadata(); len(m) > 0 {
		d.lines = append(d.lines, Truncate(oneLine(metadataLine(m)), d.Width))
	}
	if s.archived {
		return strings.Join(append(d.lines, "└─ the content is in the vault; restore it with: memory-graph archive restore "+
			Sanitize(s.session.GetId())), "\n")
	}
	originals := transcript.Originals(s.nodes, func(id string) string { return s.follows[id] })
	var nodes []*pb.Node
	for _, n := range s.nodes {
		if original := originals[n.Id]; original != "" {
			d.questions[original] = n.GetPrompt().GetContent()
		} else {
			nodes = append(nodes, n)
		}
	}
	roots := buildTree(nodes, originals)
	for i, r := range roots {
		d.draw(r, "", i == len(roots)-1)
	}
	if len(roots) == 0 {
		d.lines = append(d.lines, "└─ nothing yet")
	}
	if len(originals) > 0 {
		d.lines = append(d.lines, "not shown: "+plural.Count(len(originals), "resent message")+"; see -o json")
	}
	d.lines = append(d.lines, totalsOf(nodes).String())
	return strings.Join(d.lines, "\n")
}

// metadataLine formats metadata. The keys that an import added are the least informative, so they come last.
func metadataLine(m map[string]string) string {
	own, added := make(map[string]string), make(map[string]string)
	for k, v := range m {
		if strings.HasPrefix(k, "import_") {
			added[k] = v
		} else {
			own[k] = v
		}
	}
	return strings.TrimSpace(KeyValues(own) + "  " + KeyValues(added))
}

// String formats the totals as one line.
func (t Totals) String() string {
	tools := plural.Count(t.ToolInvocations, "tool call")
	if t.FailedTools > 0 {
		tools += fmt.Sprintf(" (%d failed)", t.FailedTools)
	}
	line := plural.Count(t.Prompts, "prompt") + ", " + plural.Count(t.Responses, "response") + ", " + tools
	usage := &pb.TokenUsage{PromptTokens: t.PromptTokens, CompletionTokens: t.CompletionTokens, TotalTokens: t.TotalTokens}
	if used := tokens(usage); used != "" {
		line += ", " + strings.Replace(used, " (", plural.Choose(t.TotalTokens, " token (", " tokens ("), 1)
	}
	if t.DurationMs > 0 {
		line += ", " + millis(t.DurationMs)
	}
	return line
}

// buildTree attaches each node to the parent that its record names. A node whose parent was deleted becomes a root.
func buildTree(nodes []*pb.Node, originals map[string]string) []*treeNode {
	leaves := make(map[string]*treeNode, len(nodes))
	for _, n := range nodes {
		leaves[n.GetId()] = &treeNode{node: n}
	}
	var roots []*treeNode
	for _, n := range nodes {
		l := leaves[n.GetId()]
		parentID := n.GetResponse().GetPromptId() + n.GetToolInvocation().GetResponseId()
		parent := leaves[cmp.Or(originals[parentID], parentID)]
		if parent == nil || parent == l {
			roots = append(roots, l)
			continue
		}
		parent.children = append(parent.children, l)
	}
	return roots
}

func (d *treeDrawer) draw(l *treeNode, indent string, last bool) {
	branch, below := "├─ ", indent+"│  "
	if last {
		branch, below = "└─ ", indent+"   "
	}
	trunk := below
	if len(l.children) > 0 {
		trunk += "│  "
	} else {
		trunk += "   "
	}
	switch l.node.GetType() {
	case pb.NodeType_NODE_TYPE_TOOL_INVOCATION:
		d.tool(l.node, indent+branch, trunk)
	default:
		d.message(l.node, indent+branch, trunk)
	}
	for i, c := range l.children {
		d.draw(c, below, i == len(l.children)-1)
	}
}

// message draws a prompt or a response: its type, time, text, and notes in brackets.
func (d *treeDrawer) message(n *pb.Node, branch, trunk string) {
	text, name := n.GetPrompt().GetContent(), "prompt"
	if n.GetType() == pb.NodeType_NODE_TYPE_RESPONSE {
		text, name = n.GetResponse().GetContent(), "response"
	}
	text = cmp.Or(text, noText)
	notes := d.notes(n)
	head := branch + name + timeOfDay(n) + "  "
	if !d.Full {
		d.lines = append(d.lines, d.line(head, oneLine(cmp.Or(d.questions[n.GetId()], text)), notes))
		return
	}
	d.lines = append(d.lines, strings.TrimRight(head+notes, " "))
	d.block(trunk, "", text)
}

// tool draws a tool call: its name, parameters and result.
func (d *treeDrawer) tool(n *pb.Node, branch, trunk string) {
	v := n.GetToolInvocation()
	outcome := Sanitize(v.GetStatus())
	if v.GetDurationMs() > 0 {
		outcome += " in " + millis(v.GetDurationMs())
	}
	if v.GetRetryCount() > 0 {
		outcome += " after " + plural.Count(v.GetRetryCount(), "retry")
	}
	head := branch + "tool " + oneLine(v.GetToolName()) + "  "
	id := ""
	if d.IDs {
		id = "[" + Sanitize(n.GetId()) + "]"
	}
	answer := v.GetResult() + v.GetError()
	if !d.Full {
		text := oneLine(v.GetParameters())
		width := max(minTextWidth, (d.Width-DisplayWidth(head)-DisplayWidth(outcome)-DisplayWidth(id)-6)/2)
		if text != "" {
			text = Truncate(text, width) + "  "
		}
		text += "→ " + outcome
		if answer != "" {
			text += ": " + oneLine(answer)
		}
		d.lines = append(d.lines, d.line(head, text, id))
		return
	}
	d.lines = append(d.lines, strings.TrimRight(head+"→ "+outcome+"  "+id, " "))
	d.block(trunk, "in:  ", v.GetParameters())
	d.block(trunk, "out: ", answer)
}

// line joins head, text and notes, and truncates the text if the line is too long.
func (d *treeDrawer) line(head, text, notes string) string {
	if notes != "" {
		notes = "  " + notes
	}
	width := max(minTextWidth, d.Width-DisplayWidth(head)-DisplayWidth(notes))
	return head + Truncate(text, width) + notes
}

// block draws a complete text, each line prefixed with trunk.
func (d *treeDrawer) block(trunk, label, text string) {
	if text == "" {
		return
	}
	for i, l := range sanitizeLines(text) {
		if i > 0 {
			label = strings.Repeat(" ", len(label))
		}
		d.lines = append(d.lines, strings.TrimRight(trunk+label+l, " "))
	}
}

func timeOfDay(n *pb.Node) string {
	if nodeTime(n) == nil {
		return ""
	}
	return "  " + nodeTime(n).AsTime().Format(time.TimeOnly)
}

// notes returns the bracketed details that follow a message.
func (d *treeDrawer) notes(n *pb.Node) string {
	var notes []string
	add := func(s string) {
		if s != "" {
			notes = append(notes, oneLine(s))
		}
	}
	if d.IDs {
		add(n.GetId())
	}
	if r := n.GetResponse(); r != nil {
		add(modelName(r.GetMetadata().GetModel()))
		add(millis(r.GetMetadata().GetLatencyMs()))
		if used := r.GetTokenUsage(); used.GetTotalTokens() > 0 {
			add(fmt.Sprintf("%d+%d tokens", used.GetPromptTokens(), used.GetCompletionTokens()))
		}
		if reason := r.GetMetadata().GetFinishReason(); reason != "stop" {
			add(reason)
		}
	}
	for _, e := range d.tree.edges[n.GetId()] {
		if !d.inherited(n, e) {
			add(d.relation(e))
		}
	}
	if len(notes) == 0 {
		return ""
	}
	return "[" + strings.Join(notes, " · ") + "]"
}

// inherited reports whether e leads to the only agent of the response's prompt, which the tree has already shown.
func (d *treeDrawer) inherited(n *pb.Node, e *pb.Edge) bool {
	agents, same := 0, false
	for _, p := range d.tree.edges[n.GetResponse().GetPromptId()] {
		if p.GetType() == pb.EdgeType_EDGE_TYPE_HANDLED_BY {
			agents++
			same = same || p.GetToNodeId() == e.GetToNodeId()
		}
	}
	return e.GetType() == pb.EdgeType_EDGE_TYPE_HANDLED_BY && same && agents == 1
}

func modelName(model string) string {
	if model == "unknown" {
		return ""
	}
	return model
}

// relation describes the target of an edge.
func (d *treeDrawer) relation(e *pb.Edge) string {
	to := e.GetToNodeId()
	switch n := d.tree.related[to].GetNodeData().(type) {
	case *pb.Node_Agent:
		to = n.Agent.GetName()
	case *pb.Node_Template:
		to = n.Template.GetName()
	}
	to = Truncate(oneLine(to), MaxCellWidth)
	switch e.GetType() {
	case pb.EdgeType_EDGE_TYPE_HANDLED_BY:
		return "agent " + to
	case pb.EdgeType_EDGE_TYPE_INSTANTIATES:
		return "template " + to
	case pb.EdgeType_EDGE_TYPE_TRANSFERS_TO:
		return "handed to " + to
	default:
		return "see " + to
	}
}
