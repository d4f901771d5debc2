package console

import (
	"cmp"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// The geometry of the provenance picture, in pixels. The relation of a card stands in the gap above it.
	whyWidth   = 1080
	cardHeight = 52
	columnGap  = 32
	rowGap     = 22
	// maxWhyColumns is how many columns fit a window. A deeper tree is shown as an outline.
	maxWhyColumns = 4

	defaultWhyDepth = 3
	maxWhyNodes     = 150
	// maxFoldedWhyNodes replaces maxWhyNodes if a long history has used that up.
	maxFoldedWhyNodes = 1000
	maxLikelySources  = 4
)

// A card is a node of the picture, or stands for the Folded messages of a context.
type card struct {
	*pb.ProvenanceNode
	box
	// Via is the relation by which the walk reached it.
	Via      *pb.ProvenanceEdge
	Children []*card
	Folded   int
}

// rank orders siblings: sources, the paths to sources, documents that the model did not see, and the rest.
func (c *card) rank() int {
	switch {
	case c.Via.GetProperties()["in_context"] == "false" && c.Via.GetProperties()["altered"] == "":
		return 2
	case c.Prominence == "source":
		return 0
	case c.Prominence == "path":
		return 1
	}
	return 3
}

func compareCards(a, b *card) int { return cmp.Or(a.rank()-b.rank(), cmp.Compare(a.Depth, b.Depth)) }

func isHistory(n *pb.ProvenanceNode) bool { return n.Prominence == "history" }

// Kind returns the CSS class of the card.
func (c *card) Kind() string {
	switch c.GetType() {
	case pb.NodeType_NODE_TYPE_PROMPT:
		return kindUser
	case pb.NodeType_NODE_TYPE_RESPONSE:
		return kindAssistant
	case pb.NodeType_NODE_TYPE_TOOL_INVOCATION:
		return kindTool
	case pb.NodeType_NODE_TYPE_MESSAGE:
		return roleKind(c.GetRole())
	}
	return "definitions"
}

// Seen returns what the model saw of a memory that has been replaced since, or "".
func (c *card) Seen() string {
	if c.GetType() != pb.NodeType_NODE_TYPE_MEMORY {
		return ""
	}
	return c.Via.GetProperties()["seen"]
}

// Label says what the node is.
func (c *card) Label() string {
	if c.GetType() == pb.NodeType_NODE_TYPE_MESSAGE {
		return c.GetRole()
	}
	return cmp.Or(enumName(c.GetType()), "node")
}

type whyPicture struct {
	picture
	Cards []*card
	// Sources are the nearest likely sources, and MoreSources counts the others among Cards.
	Sources     []*card
	MoreSources int
	IsDeep      bool
	columnWidth int
	folds       func(*card) bool
}

// layOut draws the tree of the walk from left to right, one column for each depth, and then the other edges.
func layOut(reply *pb.ProvenanceResponse, folds func(*card) bool) *whyPicture {
	p := &whyPicture{folds: folds}
	byID := map[string]*card{}
	for _, n := range reply.GetNodes() {
		byID[n.GetId()] = &card{ProvenanceNode: n}
	}
	var others []*pb.ProvenanceEdge
	ends := func(e *pb.ProvenanceEdge) (near, far *card) {
		if reply.GetDirection() == "downstream" {
			return byID[e.GetToNodeId()], byID[e.GetFromNodeId()]
		}
		return byID[e.GetFromNodeId()], byID[e.GetToNodeId()]
	}
	for _, e := range reply.GetEdges() {
		switch near, far := ends(e); {
		case near == nil || far == nil || far.Depth <= near.Depth:
		case far.Via == nil:
			far.Via = e
			near.Children = append(near.Children, far)
		case far.Via.Relation == "saw" && slices.Contains(near.Children, far):
			far.Via = e
		default:
			others = append(others, e)
		}
	}
	start := byID[reply.Nodes[0].Id]
	columns := p.columns(start)
	p.IsDeep = columns > maxWhyColumns
	p.columnWidth = whyWidth / min(columns, maxWhyColumns)
	p.addTree(start, rowGap)
	for _, e := range others {
		if near, far := ends(e); near.Width > 0 && far.Width > 0 { // neither is folded
			p.connect(near, far, wire{Class: "secondary", Inferred: e.Inferred})
		}
	}
	slices.SortStableFunc(p.Sources, compareCards)
	p.MoreSources = max(0, len(p.Sources)-maxLikelySources)
	p.Sources = p.Sources[:len(p.Sources)-p.MoreSources]
	return p
}

// columns returns how many columns a card and its children need.
func (p *whyPicture) columns(c *card) int {
	if p.folds(c) {
		return 1
	}
	n := 0
	for _, child := range c.Children {
		n = max(n, p.columns(child))
	}
	return n + 1
}

func (p *whyPicture) addTree(c *card, y int) {
	c.box = p.place(point{int(c.Depth) * p.columnWidth, y}, p.columnWidth-columnGap, cardHeight)
	p.Cards = append(p.Cards, c)
	if c.Prominence == "source" {
		p.Sources = append(p.Sources, c)
	}
	all := len(c.Children)
	c.Children = slices.DeleteFunc(c.Children, p.folds)
	slices.SortStableFunc(c.Children, compareCards)
	if folded := all - len(c.Children); folded > 0 {
		c.Children = append(c.Children, &card{ProvenanceNode: &pb.ProvenanceNode{Depth: c.Depth + 1}, Folded: folded})
	}
	for _, child := range c.Children {
		p.addTree(child, y)
		p.connect(c, child, wire{Inferred: child.Via.GetInferred()})
		y = p.Height + rowGap
	}
}

func (p *whyPicture) connect(from, to *card, w wire) {
	w.Path = elbow(from.right(), to.left(), from.right().X+columnGap/2)
	p.Wires = append(p.Wires, w)
}

func (c *console) whyPage(v *visit) error {
	v.Section = "sessions"
	depth, err := v.number("depth", defaultWhyDepth)
	if err != nil {
		return err
	}
	req := &pb.ProvenanceRequest{
		NodeId: v.r.PathValue("id"), Direction: v.Param("direction"), Depth: int32(depth), Limit: maxWhyNodes, // #nosec G115 -- it has 30 bits
	}
	reply, err := c.provenance.Provenance(v.ctx, req)
	if len(reply.GetNodes()) == maxWhyNodes && slices.ContainsFunc(reply.Nodes, isHistory) {
		req.Limit = maxFoldedWhyNodes
		reply, err = c.provenance.Provenance(v.ctx, req)
	}
	if err != nil {
		return err
	}
	v.readLocally()
	marks, err := quarantineMarks(c, v, reply.GetNodes()...)
	if err != nil {
		return err
	}
	drawn := layOut(reply, func(n *card) bool { return isHistory(n.ProvenanceNode) && v.Param("history") == "" })
	for _, shown := range drawn.Cards {
		c.describeAnswer(v, shown.ProvenanceNode)
	}
	start := reply.GetNodes()[0]
	return v.show("why", "Why", struct {
		*pb.ProvenanceResponse
		Picture    *whyPicture
		Marks      map[string]*quarantineMark
		Crumb      crumb
		Depth      int
		IsResponse bool
		Source     string
	}{reply, drawn, marks, c.crumb(v, start.GetSessionId(), start.GetId()), depth, start.GetType() == pb.NodeType_NODE_TYPE_RESPONSE, c.sourceName(v, start)})
}
