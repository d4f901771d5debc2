package console

import (
	"cmp"
	"net/url"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A graphCard is a node of a session's graph.
type graphCard struct {
	card
	Place   string
	Omitted int32
	// Number identifies the card to the script that highlights its wires.
	Number int
	// Edges are those that start at the card.
	Edges []*graphEdge
	// IsQuarantined and IsOrigin mark the card. The origin is the node that the address names.
	IsQuarantined, IsOrigin bool
	// parent is the prompt of a response or the response of a tool call, and previous is the prompt above a prompt or beside a
	// response. Either may be nil.
	parent, previous *graphCard
	ports            []*port
}

type graphEdge struct {
	*pb.SessionGraphEdge
	From, To *graphCard
}

// IsStored reports whether the edge is a stored one, whose relation is in capitals. An archived one has no id.
func (e *graphEdge) IsStored() bool { return e.Relation == strings.ToUpper(e.Relation) }

// IsFar reports whether the card stands for a node of another page or session.
func (c *graphCard) IsFar() bool { return c.Place == "other_page" || c.Place == "other_session" }

func (c *graphCard) isTurn() bool { return c.Place == "turn" }

// Label says what the node is.
func (c *graphCard) Label() string {
	if c.Type == pb.NodeType_NODE_TYPE_TOOL_INVOCATION {
		return kindTool
	}
	return c.card.Label()
}

// Detail returns what follows the label.
func (c *graphCard) Detail() string {
	switch {
	case c.IsFar():
		return strings.ReplaceAll(c.Place, "_", " ")
	case c.Type == pb.NodeType_NODE_TYPE_AGENT:
		return c.Role
	case c.Type == pb.NodeType_NODE_TYPE_SESSION:
		return ""
	}
	return strings.TrimSpace(cmp.Or(c.Name, c.Model) + " " + c.Version)
}

// HasNote reports whether the card has a line below its text.
func (c *graphCard) HasNote() bool { return c.IsQuarantined || c.Omitted > 0 || c.Truncated }

// Summary returns the text of the card, which may be empty.
func (c *graphCard) Summary() string {
	switch {
	case c.Refused:
		return "Refused by a plugin"
	case c.Type == pb.NodeType_NODE_TYPE_AGENT:
		return c.Name
	case c.Type == pb.NodeType_NODE_TYPE_SESSION:
		return cmp.Or(c.Name, c.Id)
	}
	return readableJSON(cmp.Or(c.Text, c.Arguments))
}

// Invoked returns the names of the tools that a response calls.
func (c *graphCard) Invoked() (names []string) {
	for _, e := range c.Edges {
		if e.Relation == "INVOKES" {
			names = append(names, e.To.Name)
		}
	}
	return names
}

// Link leads to the node's details, or to the graph that has a far node.
func (c *graphCard) Link() string {
	switch {
	case c.IsFar() && c.Type == pb.NodeType_NODE_TYPE_SESSION:
		return link("sessions", c.Id) + "/graph"
	case c.IsFar():
		return link("sessions", c.SessionId) + "/graph?at=" + url.QueryEscape(c.Id)
	case c.Type == pb.NodeType_NODE_TYPE_MEMORY:
		return link("memories", c.Id)
	}
	return link("nodes", c.Id)
}

func graphCards(reply *pb.SessionGraph) (cards []*graphCard, edges []*graphEdge) {
	byID := map[string]*graphCard{}
	for i, n := range reply.Nodes {
		c := &graphCard{card: card{ProvenanceNode: n.Node}, Place: n.Place, Omitted: n.OmittedEdges, Number: i}
		byID[c.Id] = c
		cards = append(cards, c)
	}
	for i, n := range reply.Nodes {
		cards[i].parent = byID[n.ParentId]
	}
	for _, e := range reply.Edges {
		edge := &graphEdge{e, byID[e.FromNodeId], byID[e.ToNodeId]}
		edge.From.Edges = append(edge.From.Edges, edge)
		edges = append(edges, edge)
	}
	return cards, edges
}

func (c *console) sessionGraphPage(v *visit) error {
	v.Section = "sessions"
	id := v.r.PathValue("id")
	req := &pb.GetSessionGraphRequest{SessionId: id, PageToken: v.Param("page"), NodeId: v.Param("at")}
	reply, err := c.provenance.GetSessionGraph(v.ctx, req)
	if err != nil {
		return err
	}
	v.readLocally()
	session, err := c.usage.GetSessionSummary(v.ctx, &pb.GetSessionSummaryRequest{SessionId: id})
	if err != nil {
		return err
	}
	cards, edges := graphCards(reply)
	marks, err := quarantineMarks(c, v, cards...)
	if err != nil {
		return err
	}
	for _, shown := range cards {
		shown.IsQuarantined = marks[shown.Id] != nil
		shown.IsOrigin = shown.Id == req.NodeId
	}
	firstID := ""
	if reply.PreviousPageToken != "" && len(cards) > 0 {
		firstID = cards[0].Id
	}
	return v.show("session_graph", sessionTitle(session, c.firstQuestion(v, session)), struct {
		*pb.SessionGraph
		Session *pb.SessionSummary
		Picture *sessionPicture
		// FirstID is the node at which a later page begins.
		FirstID string
	}{reply, session, drawSession(cards, edges), firstID})
}
