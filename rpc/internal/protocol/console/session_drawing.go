package console

// This file lays out a session's graph. A call is a row of three columns: prompt, response and tool calls. All other cards
// stand in a column at the right. An edge between neighbours is drawn directly. Any other leaves its card through a port, runs
// below the row to a vertical lane left of that column, and along the lane to its other end.

import (
	"cmp"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The geometry, in pixels. Heights are multiples of stackGap.
const (
	turnCardWidth  = 196
	responseX      = turnCardWidth + 100
	toolX          = responseX + turnCardWidth + 72
	lanesX         = toolX + turnCardWidth + 12
	sideX          = lanesX + 82
	sideCardWidth  = 200
	turnCardHeight = 64
	sideCardHeight = 48
	noteHeight     = 16
	callGap        = 24
	stackGap       = 8
	portOffset     = 2
	portPitch      = 16
	maxLanePitch   = 12
	// sideOverhang is how far the side column may reach into the following rows.
	sideOverhang = 2 * turnCardHeight
)

// A port is a labelled line below a card. The card's edges of one relation and direction share it.
type port struct {
	relation string
	incoming bool
	// start is on the lower border of the card, and the line turns at turnY.
	start point
	turnY int
	// others are the cards at the other ends.
	others []*graphCard
}

// A lane is a vertical line that wires share: those of a card at the side, or else those of a port.
type lane struct{ top, bottom, index int }

// A route is the way of an edge that is not drawn directly. An end at the side has no port, unless it needs one for the label.
type route struct {
	*graphEdge
	out, in *port
	lane    *lane
}

// A graphWire is a drawn edge.
type graphWire struct {
	*graphEdge
	Path, Arrow string
	Labels      []point
}

type callRow struct {
	prompt, response *graphCard
	tools            []*graphCard
}

type cardColumn struct{ x, width int }

// columns are the geometry of the rows.
type columns struct {
	prompt, response, tool cardColumn
	// height returns that of a card without its note.
	height func(c *graphCard, width int) int
	// promptGap is the space below a row that has only a prompt.
	promptGap int
}

type sessionPicture struct {
	picture
	columns
	// Cards are in reading order: each row, and then the cards that it brings to the side.
	Cards []*graphCard
	Lines []graphWire
	// sideY is the first free position of the side column.
	sideY int
}

func drawSession(cards []*graphCard, edges []*graphEdge) *sessionPicture {
	p := &sessionPicture{columns: columns{
		prompt: cardColumn{0, turnCardWidth}, response: cardColumn{responseX, turnCardWidth}, tool: cardColumn{toolX, turnCardWidth},
		height: func(*graphCard, int) int { return turnCardHeight }, promptGap: callGap,
	}}
	rows := callRows(cards) // isDirect needs the neighbours that this sets
	var routes []*route
	for _, e := range edges {
		if !isDirect(e) {
			routes = append(routes, newRoute(e))
		}
	}
	p.placeAll(rows, cards, routes)
	for _, e := range edges {
		if isDirect(e) {
			p.addDirect(e)
		}
	}
	p.Width = sideX + sideCardWidth
	return p
}

// placeAll places the rows and the cards at the side, and draws the routes.
func (p *sessionPicture) placeAll(rows []*callRow, cards []*graphCard, routes []*route) {
	y := 0
	for _, row := range rows {
		gap := callGap
		if row.response == nil && len(row.tools) == 0 {
			gap = p.promptGap
		}
		y = max(p.placeRow(row, y)+gap, p.sideY-sideOverhang)
	}
	for _, c := range cards {
		p.placeAtSide(c, 0)
	}
	pitch := min(maxLanePitch, float64(sideX-lanesX-16)/float64(assignLanes(routes)))
	for _, r := range routes {
		x := lanesX + int(pitch*float64(r.lane.index))
		p.addRoute(r, x)
		p.Width = max(p.Width, x)
	}
	// Dotted wires come first, because their casings would interrupt the others. Their relations are in lower case.
	slices.SortStableFunc(p.Lines, func(a, b graphWire) int { return cmp.Compare(b.Relation, a.Relation) })
}

// callRows groups the cards of the turns, which are in the order of time.
func callRows(cards []*graphCard) (rows []*callRow) {
	tools := map[*graphCard][]*graphCard{}
	var prompt *graphCard
	for _, c := range cards {
		switch {
		case !c.isTurn():
		case c.Type == pb.NodeType_NODE_TYPE_PROMPT:
			c.previous = prompt
			prompt = c
			rows = append(rows, &callRow{prompt: c})
		case c.Type == pb.NodeType_NODE_TYPE_RESPONSE:
			c.previous = prompt
			isFirstAnswer := prompt != nil && c.parent == prompt && rows[len(rows)-1].prompt == prompt
			if !isFirstAnswer || rows[len(rows)-1].response != nil {
				rows = append(rows, &callRow{})
			}
			rows[len(rows)-1].response = c
		case c.parent != nil && c.parent.isTurn():
			tools[c.parent] = append(tools[c.parent], c)
		default:
			rows = append(rows, &callRow{tools: []*graphCard{c}})
		}
	}
	for _, row := range rows {
		row.tools = append(row.tools, tools[row.response]...)
	}
	return rows
}

func isDirect(e *graphEdge) bool {
	switch e.Relation {
	case "FOLLOWS", "RESPONDS_TO":
		return e.From.previous == e.To
	case "INVOKES":
		return e.From.isTurn() && e.To.isTurn() && e.To.parent == e.From
	}
	return false
}

func newRoute(e *graphEdge) *route {
	r := &route{graphEdge: e}
	if e.From.isTurn() || !e.To.isTurn() {
		r.out = e.From.port(e.Relation, false, e.To)
	}
	if e.To.isTurn() {
		r.in = e.To.port(e.Relation, true, e.From)
	}
	return r
}

// port adds an edge to one of the card's ports, which it creates if necessary.
func (c *graphCard) port(relation string, incoming bool, other *graphCard) *port {
	i := slices.IndexFunc(c.ports, func(p *port) bool { return p.relation == relation && p.incoming == incoming })
	if i < 0 {
		i = len(c.ports)
		c.ports = append(c.ports, &port{relation: relation, incoming: incoming})
	}
	c.ports[i].others = append(c.ports[i].others, other)
	return c.ports[i]
}

// placeRow returns the lower end of the row. The ports of a card pass below the cards to its right.
func (p *sessionPicture) placeRow(row *callRow, top int) int {
	first := len(p.Cards)
	bottom := top
	placeIn := func(in cardColumn, c *graphCard, y int) int {
		return p.placeCard(c, point{in.x, y}, in.width, p.height(c, in.width))
	}
	if row.prompt != nil {
		bottom = placeIn(p.prompt, row.prompt, top)
	}
	if row.response != nil {
		bottom = max(bottom, placeIn(p.response, row.response, top))
	}
	y := top
	for _, c := range row.tools {
		y = p.placePorts(c, placeIn(p.tool, c, y))
		bottom = max(bottom, y)
		y += stackGap
	}
	for _, c := range []*graphCard{row.response, row.prompt} {
		if c != nil {
			bottom = p.placePorts(c, bottom)
		}
	}
	own := slices.Clone(p.Cards[first:])
	var ports []*port
	for _, c := range own {
		ports = append(ports, c.ports...)
	}
	slices.SortFunc(ports, func(a, b *port) int { return a.turnY - b.turnY })
	for _, at := range ports {
		for _, other := range at.others {
			p.placeAtSide(other, at.turnY-sideCardHeight/2)
		}
	}
	return bottom
}

// placeCard returns the lower end of the card.
func (p *sessionPicture) placeCard(c *graphCard, at point, width, height int) int {
	if c.HasNote() {
		height += noteHeight
	}
	c.box = p.place(at, width, height)
	p.Cards = append(p.Cards, c)
	return at.Y + height
}

// placePorts puts the ports of a card below y, and returns their lower end. They do not cross each other.
func (p *sessionPicture) placePorts(c *graphCard, y int) int {
	for i, at := range c.ports {
		y += portPitch
		at.turnY = y + portOffset
		at.start = point{c.X + max(28, 76-12*i), c.Y + c.Height}
		if !c.isTurn() {
			at.start.X = c.X + 24 + 12*i
		}
		p.Height = max(p.Height, y+stackGap)
	}
	return y
}

// placeAtSide puts a card that has no place yet at y or below, and then the cards that its own edges lead to.
func (p *sessionPicture) placeAtSide(c *graphCard, y int) {
	if c.isTurn() || c.Width > 0 {
		return
	}
	if y < p.sideY { // The card's wire must not continue the line of an unrelated port.
		y = p.sideY/stackGap*stackGap + portOffset + stackGap/2
	}
	p.sideY = p.placePorts(c, p.placeCard(c, point{sideX, y}, sideCardWidth, sideCardHeight)) + stackGap
	for _, e := range c.Edges {
		p.placeAtSide(e.To, 0)
	}
}

// approach returns the points from a card to the vertical line at x.
func approach(c *graphCard, at *port, x int) []point {
	if at == nil {
		y := c.Y + sideCardHeight/2
		return []point{{c.X, y}, {x, y}}
	}
	return []point{at.start, {at.start.X, at.turnY}, {x, at.turnY}}
}

func (r *route) points(x int) []point {
	end := approach(r.To, r.in, x)
	slices.Reverse(end)
	return append(approach(r.From, r.out, x), end...)
}

// assignLanes gives each route a lane, and returns how many lanes run side by side, at least 1.
func assignLanes(routes []*route) int {
	type key struct {
		card     *graphCard
		port     *port
		relation string
		isSource bool
	}
	uses := map[*graphCard]int{}
	for _, r := range routes {
		uses[r.From]++
		uses[r.To]++
	}
	byKey := map[key]*lane{}
	var lanes []*lane
	for _, r := range routes {
		side := r.To
		if r.out == nil {
			side = r.From
		}
		k := key{port: cmp.Or(r.out, r.in)}
		if !side.isTurn() && uses[side] > 1 {
			k = key{card: side, relation: r.Relation, isSource: side == r.From}
		}
		from := approach(r.From, r.out, 0)[1].Y
		to := approach(r.To, r.in, 0)[1].Y
		if byKey[k] == nil {
			byKey[k] = &lane{top: from, bottom: from}
			lanes = append(lanes, byKey[k])
		}
		r.lane = byKey[k]
		r.lane.top = min(r.lane.top, from, to)
		r.lane.bottom = max(r.lane.bottom, from, to)
	}
	slices.SortStableFunc(lanes, func(a, b *lane) int { return a.top - b.top })
	var bottoms []int
	for _, l := range lanes {
		l.index = slices.IndexFunc(bottoms, func(bottom int) bool { return bottom+stackGap < l.top })
		if l.index < 0 {
			l.index = len(bottoms)
			bottoms = append(bottoms, 0)
		}
		bottoms[l.index] = l.bottom
	}
	return max(1, len(bottoms))
}

func (p *sessionPicture) addRoute(r *route, x int) {
	var labels []point
	for _, at := range []*port{r.out, r.in} {
		if at != nil {
			labels = append(labels, point{at.start.X + 8, at.turnY - 4})
		}
	}
	p.addWire(r.graphEdge, r.points(x), labels...)
}

func (p *sessionPicture) addDirect(e *graphEdge) {
	from, to := e.From.box, e.To.box
	fromY, toY := from.Y+turnCardHeight/2, to.Y+turnCardHeight/2
	switch e.Relation {
	case "FOLLOWS":
		p.addWire(e, []point{{14, from.Y}, {14, to.Y + to.Height}}, point{20, from.Y - 6})
	case "RESPONDS_TO":
		x := turnCardWidth + 16
		p.addWire(e, []point{{from.X, fromY}, {x, fromY}, {x, toY}, {turnCardWidth, toY}}, point{x + 4, fromY - 5})
	default:
		x := from.right().X + 10
		p.addWire(e, []point{{from.right().X, fromY}, {x, fromY}, {x, toY}, {to.X, toY}}, point{x + 4, toY - 6})
	}
}

func (p *sessionPicture) addWire(e *graphEdge, points []point, labels ...point) {
	points = slices.Compact(points)
	p.Lines = append(p.Lines, graphWire{e, polyline(points), arrowhead(points), labels})
}
