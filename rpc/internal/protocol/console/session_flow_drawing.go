package console

// This file lays out a session's flow. Prompts and answers stand below each other, and tool calls to the right of their
// answer. The wires of the flow run between those cards. All others take the ports and lanes of session_drawing.go.

import "unicode/utf8"

// The geometry of the flow, in pixels.
const (
	// flowGutter is left of the prompts, for the wires that pass other prompts.
	flowGutter      = 24
	flowGutterLanes = 3
	flowIndent      = 28
	flowToolGap     = 32
	flowPromptGap   = 12
	// flowRuneWidth is a generous mean, which decides whether a text gets a second line.
	flowRuneWidth = 7
)

func drawFlow(f *flow) *sessionPicture {
	rowOf := map[*graphCard]int{}
	for i, row := range f.rows {
		for _, c := range append([]*graphCard{row.prompt, row.response}, row.tools...) {
			rowOf[c] = i
		}
	}
	for _, c := range f.cards {
		c.Edges = nil
	}
	var direct []*graphEdge
	var routes []*route
	for _, e := range f.edges {
		isShort := isFlowWire(e, rowOf[e.To]-rowOf[e.From])
		if isShort {
			direct = append(direct, e)
		} else {
			routes = append(routes, newRoute(e))
		}
		isEvidentInList := isShort && e.Relation != relationRead && e.Relation != relationHandoff
		if !isEvidentInList {
			e.From.Edges = append(e.From.Edges, e)
		}
	}
	p := &sessionPicture{columns: flowColumns(len(routes) > 0)}
	p.placeAll(f.rows, f.cards, routes)
	for _, e := range direct {
		p.addFlowWire(e, f.rows[rowOf[e.From]])
	}
	p.Width += 2 * stackGap // for the wires right of the tools
	return p
}

// flowColumns uses the width of the lanes and the side column too, unless those are needed.
func flowColumns(hasLanes bool) columns {
	right := sideX + sideCardWidth - 2*stackGap
	if hasLanes {
		right = lanesX - 3*stackGap
	}
	middle := right * 9 / 16
	return columns{
		prompt:    cardColumn{flowGutter, middle - flowGutter},
		response:  cardColumn{flowGutter + flowIndent, middle - flowGutter - flowIndent},
		tool:      cardColumn{middle + flowToolGap, right - middle - flowToolGap},
		height:    flowCardHeight,
		promptGap: flowPromptGap,
	}
}

func flowCardHeight(c *graphCard, width int) int {
	isLong := utf8.RuneCountInString(c.Summary())*flowRuneWidth > width
	if c.Kind() == kindTool {
		isLong = c.Folded == 0 // it has a line of arguments, and one of its result
	}
	if isLong {
		return turnCardHeight
	}
	return sideCardHeight
}

// isFlowWire reports whether an edge is drawn between the columns of the flow. Its end is some rows below its start.
func isFlowWire(e *graphEdge, rows int) bool {
	if !e.From.isTurn() || !e.To.isTurn() {
		return false
	}
	switch e.Relation {
	case relationRead, relationHandoff:
		return rows == 1
	case "RESPONDS_TO", "responds_to", "FOLLOWS":
		return rows > 0
	}
	return isToolCall(e)
}

// addFlowWire draws an edge that starts in a row.
func (p *sessionPicture) addFlowWire(e *graphEdge, row *callRow) {
	from, to := e.From.box, e.To.box
	bottom := from.Y + from.Height
	entry := point{to.X, to.Y + sideCardHeight/2}
	e.IsDotted = e.IsDotted && e.Relation == relationHandoff
	switch {
	case e.Relation == relationHandoff:
		x := to.X + 16
		p.addWire(e, []point{{x, bottom}, {x, to.Y}}, point{x + 10, to.Y - 8})
	case e.Relation == relationRead:
		y := to.Y - callGap*2/3
		end := point{to.X + to.Width - 48, to.Y}
		points := []point{{from.X + 48, bottom}, {from.X + 48, y}}
		if e.From != row.tools[len(row.tools)-1] { // it passes the calls below it
			x := from.right().X + 12
			points = []point{from.right(), {x, from.right().Y}, {x, y}}
		}
		p.addWire(e, append(points, point{end.X, y}, end))
	case isToolCall(e):
		start := point{from.right().X, from.Y + sideCardHeight/2}
		x := start.X + flowToolGap/2
		p.addWire(e, []point{start, {x, start.Y}, {x, entry.Y}, entry})
	case e.To.previous != e.From: // another prompt stands between them
		x := e.From.Number % flowGutterLanes * 5
		p.addWire(e, []point{from.left(), {x, from.left().Y}, {x, entry.Y - stackGap}, {to.X, entry.Y - stackGap}})
	case e.Relation == "FOLLOWS":
		p.addWire(e, []point{{from.X + 10, bottom}, {from.X + 10, to.Y}})
	default:
		p.addWire(e, []point{{from.X + 10, bottom}, {from.X + 10, entry.Y}, entry})
	}
}
