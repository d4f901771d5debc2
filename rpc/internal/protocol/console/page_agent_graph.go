package console

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	maxDrawnAgents, maxDrawnEdges = 12, 40
	// The geometry of the agent graph, in pixels.
	edgeRow        = 44
	edgeLabelWidth = 240
	laneWidth      = 8
	agentWidth     = 220
	toolWidth      = 240
	// agentHues is the number of series in the style sheet.
	agentHues = 6
)

type agentEdge struct {
	*pb.AgentEdge
	// Link opens its traces. Spent is empty if the cost is unknown.
	From, To, Link, Spent string
	Label, Tool           box
}

type agentCard struct {
	box
	Name, Class     string
	Incoming, Tools []*agentEdge
	// lane numbers the vertical line that carries its hand-offs, from 1. It is 0 if it has none.
	lane int
}

// An agentGraph draws the agents in one column, with the edges to them on the left and their tools on the right. Neither
// long chains nor cycles make it wider, and each label has a row of its own.
type agentGraph struct {
	*pb.AgentGraph
	picture
	All, Drawn []*agentEdge
	Agents     []*agentCard
	byName     map[string]*agentCard
}

// Limit names the limits of the drawing.
func (g *agentGraph) Limit() string {
	return fmt.Sprintf("%d agents or %d edges", maxDrawnAgents, maxDrawnEdges)
}

func agentLabel(name string) string { return cmp.Or(name, "Unnamed agent") }

// newAgentGraph lays out a graph. Its edges open the traces that also meet the filters.
func newAgentGraph(reply *pb.AgentGraph, filters url.Values) *agentGraph {
	g := &agentGraph{AgentGraph: reply, byName: map[string]*agentCard{}}
	traces := figures{filters: filters}.of(nil, "infer_agents", "1")
	for _, e := range reply.GetEdges() {
		edge := &agentEdge{AgentEdge: e, From: agentLabel(e.Source), To: agentLabel(e.Target), Link: traces.To("traces", "edge", e.Id)}
		if e.Kind == "start" {
			edge.From = "Start"
		}
		if e.Cost != nil {
			edge.Spent = cost(&pb.UsageRow{Cost: e.Cost, Currency: reply.Currency})
		}
		if e.Cost != nil && e.HasUnpricedCalls {
			edge.Spent = "≥ " + edge.Spent
		}
		g.All = append(g.All, edge)
		g.add(edge)
	}
	for _, e := range g.Drawn {
		if e.Kind == "start" {
			g.order(e.Target)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(g.byName)) {
		g.order(name)
	}
	g.layOut()
	return g
}

// traceGraph returns nil for a trace with one agent and no tool.
func traceGraph(reply *pb.AgentGraph, traceID string) *agentGraph {
	if len(reply.GetEdges()) < 2 {
		return nil
	}
	return newAgentGraph(reply, url.Values{"trace_id": {traceID}})
}

// add adds an edge and its agents to the drawing, unless that exceeds a limit.
func (g *agentGraph) add(e *agentEdge) {
	added := map[string]*agentCard{}
	if e.Kind != "start" && g.byName[e.Source] == nil {
		added[e.Source] = &agentCard{Name: e.From}
	}
	if e.Kind != "tool" && g.byName[e.Target] == nil {
		added[e.Target] = &agentCard{Name: e.To}
	}
	if len(g.Drawn) == maxDrawnEdges || len(g.byName)+len(added) > maxDrawnAgents {
		return
	}
	maps.Copy(g.byName, added)
	g.Drawn = append(g.Drawn, e)
	if e.Kind == "tool" {
		g.byName[e.Source].Tools = append(g.byName[e.Source].Tools, e)
	} else {
		g.byName[e.Target].Incoming = append(g.byName[e.Target].Incoming, e)
	}
}

// order lists an agent, and then those that it hands off to.
func (g *agentGraph) order(name string) {
	a := g.byName[name]
	if slices.Contains(g.Agents, a) {
		return
	}
	a.Class = fmt.Sprint("series-", len(g.Agents)%agentHues)
	g.Agents = append(g.Agents, a)
	lane := len(g.Agents)
	for _, e := range g.Drawn {
		if e.Kind == "handoff" && e.Source == name {
			a.lane = lane
			g.order(e.Target)
		}
	}
}

func (g *agentGraph) layOut() {
	const gap, inset = 20, 8
	x := (len(g.Agents) + 1) * laneWidth
	y := 0
	for _, a := range g.Agents {
		height := max(edgeRow, len(a.Incoming)*edgeRow+min(a.lane, 1)*gap, len(a.Tools)*edgeRow)
		a.box = g.place(point{x + edgeLabelWidth, y}, agentWidth, height)
		for i, e := range a.Incoming {
			e.Label = g.place(point{x, y + i*edgeRow}, edgeLabelWidth, edgeRow)
		}
		for i, e := range a.Tools {
			e.Label = g.place(point{a.right().X, y + i*edgeRow}, edgeLabelWidth, edgeRow)
			e.Tool = g.place(point{e.Label.right().X, e.Label.Y + inset/2}, toolWidth, edgeRow-inset)
		}
		y += height + gap
	}
	for _, e := range g.Drawn {
		end := e.Label.right()
		w := wire{Path: elbow(e.Label.left(), end, 0), Inferred: e.Inferred == e.Count, Arrow: &end}
		if from := g.byName[e.Source]; e.Kind == "handoff" {
			w.Path = elbow(point{from.X, from.Y + from.Height - inset}, end, from.lane*laneWidth)
			w.Class = "handoff " + from.Class
		}
		g.Wires = append(g.Wires, w)
	}
}

func agentGraphPage(c *console, v *visit) error {
	v.Section = "graph"
	req, err := c.traceFilter(v)
	if err != nil {
		return err
	}
	req.Limit = 1
	req.OrderBy = ""
	req.WithoutContent = true
	req.WithGraph = true
	req.InferAgents = true
	list, err := c.traces.ListTraces(v.ctx, req)
	if err != nil {
		return err
	}
	filters := maps.Clone(v.query)
	filters.Del("page")
	if after := list.Graph.GetAfter(); after != nil {
		filters.Set("after", after.AsTime().Format(time.RFC3339Nano))
	}
	graph := newAgentGraph(list.Graph, figures{filters: filters}.ofAllTime().filters)
	return v.show("graph", "Agent graph", map[string]any{"Graph": graph})
}
