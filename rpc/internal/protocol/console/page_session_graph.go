package console

import (
	"cmp"
	"net/url"
	"slices"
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
	// Invoked has the names of the tools that a response calls, and HandsOffTo those of the agents that it hands off to.
	Invoked, HandsOffTo []string
	// IsQuarantined and IsOrigin mark the card. The origin is the node that the address names.
	IsQuarantined, IsOrigin bool
	// parent is the prompt of a response or the response of a tool call, and previous is the prompt above a prompt or beside a
	// response. Either may be nil.
	parent, previous *graphCard
	ports            []*port

	// Only the flow sets the remaining fields. Hue is the CSS class of the agent.
	Agent, Hue string
	// SharedBy says which calls have this input without a wire.
	SharedBy string
	Millis   float64
	Scores   []scoreFigure
	// usage is nil unless the card is that of a model call or a fold.
	usage *pb.UsageRow
	// isUnfolded marks the tool calls of a fold that the user has opened.
	isUnfolded bool
}

type graphEdge struct {
	Relation, Label string
	From, To        *graphCard
	IsDotted        bool
	// isImplied is set if the flow shows the edge without a wire.
	isImplied bool
}

// IsFailed reports whether the call or the tool failed.
func (c *graphCard) IsFailed() bool { return c.Status == "failed" }

// Figures returns the duration and the cost, as far as they are known.
func (c *graphCard) Figures() string {
	var known []string
	if c.Millis > 0 {
		known = append(known, millis(c.Millis))
	}
	if spent := cost(c.usage); spent != absent {
		known = append(known, spent)
	}
	return strings.Join(known, " · ")
}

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
func (c *graphCard) HasNote() bool {
	lacksEdges := c.Omitted > 0 || c.Truncated
	return c.IsQuarantined || lacksEdges || len(c.Scores) > 0
}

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
		isStored := e.Relation == strings.ToUpper(e.Relation) // an archived edge has no id
		edge := &graphEdge{Relation: e.Relation, Label: e.Relation, From: byID[e.FromNodeId], To: byID[e.ToNodeId], IsDotted: !isStored}
		if e.Relation == "INVOKES" && !slices.Contains(edge.From.Invoked, edge.To.Name) {
			edge.From.Invoked = append(edge.From.Invoked, edge.To.Name)
		}
		if e.Relation == "TRANSFERS_TO" {
			edge.From.HandsOffTo = append(edge.From.HandsOffTo, edge.To.Name)
		}
		edge.From.Edges = append(edge.From.Edges, edge)
		edges = append(edges, edge)
	}
	return cards, edges
}

type sessionGraphView struct {
	*pb.SessionGraph
	Session *pb.SessionSummary
	Picture *sessionPicture
	// IsFlow is false for the drawing with all edges.
	IsFlow bool
	// Shared are the cards above the flow.
	Shared []*graphCard
	// FirstID is the node at which a later page begins.
	FirstID string
	// FailureLink is empty unless the session has failures and several pages.
	FailureLink string
}

// A failureGroup counts the failures of one tool or agent. Number is that of the first card.
type failureGroup struct {
	Name          string
	Number, Count int
}

// Failures returns the failed calls and tool calls of the page.
func (g *sessionGraphView) Failures() (groups []*failureGroup) {
	byName := map[string]*failureGroup{}
	for _, c := range g.Picture.Cards {
		if !c.isTurn() || !c.IsFailed() {
			continue
		}
		name := cmp.Or(c.Agent, c.Name, c.Role)
		if byName[name] == nil {
			byName[name] = &failureGroup{Name: excerpt(name, 40), Number: c.Number}
			groups = append(groups, byName[name])
		}
		byName[name].Count++
	}
	return groups
}

// failureLink leads to the card of a session's only failure, or else to the list of its failed traces.
func (c *console) failureLink(v *visit, s *pb.SessionSummary) (string, error) {
	calls, callsErr := c.usage.ListCalls(v.ctx, &pb.ListCallsRequest{SessionId: s.Id, Failed: new(true), ExcludeAsides: true, Limit: 1})
	tools, toolsErr := c.usage.ListToolInvocations(v.ctx, &pb.ListToolInvocationsRequest{SessionId: s.Id, Failed: new(true), Limit: 1})
	var node string
	for _, call := range calls.GetCalls() {
		node = call.ResponseId
	}
	for _, tool := range tools.GetToolInvocations() {
		node = tool.Id
	}
	target := v.SessionFigures(s).To("traces", "failed", "1")
	if node != "" && failures(s.Usage) == 1 {
		target = v.AsSessions(link("sessions", s.Id)+"/graph", node)
	}
	return target, cmp.Or(callsErr, toolsErr)
}

func (c *console) sessionGraphPage(v *visit) error {
	v.Section = "sessions"
	if _, err := c.selection(v); err != nil { // the navigation keeps it
		return err
	}
	id := v.r.PathValue("id")
	req := &pb.GetSessionGraphRequest{SessionId: id, PageToken: v.Param("page"), NodeId: v.Param("at")}
	reply, err := c.provenance.GetSessionGraph(v.ctx, req)
	if err != nil {
		return err
	}
	v.readLocally()
	session, err := c.usage.GetSessionSummary(v.ctx, &pb.GetSessionSummaryRequest{SessionId: id, ConversationOnly: true})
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
	view := &sessionGraphView{SessionGraph: reply, Session: session, IsFlow: v.Param("edges") != "all"}
	if reply.PreviousPageToken != "" && len(cards) > 0 {
		view.FirstID = cards[0].Id
	}
	if reply.PreviousPageToken+reply.NextPageToken != "" && failures(session.Usage) > 0 {
		view.FailureLink, err = c.failureLink(v, session)
		if err != nil {
			return err
		}
	}
	if view.IsFlow {
		c.addFigures(v, session.Id, cards)
		f := newFlow(cards, edges)
		f.fold(strings.Fields(v.Param("open")))
		view.Shared = f.takeShared()
		view.Picture = drawFlow(f)
	} else {
		view.Picture = drawSession(cards, edges)
	}
	return v.show("session_graph", sessionTitle(session, c.firstQuestion(v, session)), view)
}
