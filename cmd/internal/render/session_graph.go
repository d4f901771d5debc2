package render

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	// graphPageTurns is the highest limit that the server accepts.
	graphPageTurns = 100
	// Mermaid refuses a larger diagram, unless its host raises maxEdges and maxTextSize.
	maxMermaidEdges = 500
	maxMermaidText  = 50_000
)

// A SessionGraph is all pages of a session's graph.
type SessionGraph struct {
	id       string
	archived bool
	nodes    []*graphNode
	byID     map[string]*graphNode
	edges    []graphEdge
	listed   map[graphEdge]bool
}

type graphNode struct {
	*pb.ProvenanceNode
	number                   int
	isElsewhere, quarantined bool
	// allEdges also counts the edges that a page omitted. Another page may have some of those.
	allEdges, drawnEdges int
}

type graphEdge struct{ id, from, to, relation string }

// FetchSessionGraph reads the graph of a session, and which of its nodes are quarantined.
func FetchSessionGraph(ctx context.Context, conn grpc.ClientConnInterface, id string) (*SessionGraph, error) {
	g := &SessionGraph{id: id, byID: map[string]*graphNode{}, listed: map[graphEdge]bool{}}
	req := &pb.GetSessionGraphRequest{SessionId: id, Limit: graphPageTurns}
	for {
		page, err := graphgrpc.NewProvenanceServiceClient(conn).GetSessionGraph(ctx, req)
		if err != nil {
			return nil, err
		}
		if page.Archived {
			return &SessionGraph{id: id, archived: true}, nil
		}
		marks, err := graphgrpc.NewQuarantineServiceClient(conn).Check(ctx, &pb.CheckQuarantineRequest{NodeIds: g.add(page)})
		if err != nil {
			return nil, err
		}
		for nodeID := range marks.QuarantineIds {
			g.byID[nodeID].quarantined = true
		}
		if len(g.nodes) > maxTreeNodes {
			return nil, fmt.Errorf("session %s has more than %d nodes; the console draws it a page at a time", id, maxTreeNodes)
		}
		if page.NextPageToken == "" {
			return g, nil
		}
		req.PageToken = page.NextPageToken
	}
}

// add merges a page into the graph, and returns the ids of the nodes that are new.
func (g *SessionGraph) add(page *pb.SessionGraph) (added []string) {
	edgesOnPage := map[string]int{}
	for _, e := range page.Edges {
		edgesOnPage[e.FromNodeId]++
		edgesOnPage[e.ToNodeId]++
	}
	for _, entry := range page.Nodes {
		id := entry.Node.GetId()
		n := g.byID[id]
		if n == nil {
			n = &graphNode{ProvenanceNode: entry.Node, number: len(g.nodes), isElsewhere: entry.Place == "other_session"}
			g.byID[id] = n
			g.nodes = append(g.nodes, n)
			added = append(added, id)
		}
		n.Truncated = n.Truncated || entry.Node.GetTruncated()
		n.allEdges = max(n.allEdges, edgesOnPage[id]+int(entry.OmittedEdges))
	}
	for _, e := range page.Edges {
		edge := graphEdge{e.Id, e.FromNodeId, e.ToNodeId, e.Relation}
		if !g.listed[edge] {
			g.listed[edge] = true
			g.edges = append(g.edges, edge)
			g.byID[edge.from].drawnEdges++
			g.byID[edge.to].drawnEdges++
		}
	}
	return added
}

// notes returns the lines of a node's label after its text.
func (n *graphNode) notes() (notes []string) {
	if n.isElsewhere {
		notes = append(notes, "in session "+cmp.Or(n.SessionId, n.Id))
	}
	if n.quarantined {
		notes = append(notes, "(quarantined)")
	}
	switch omitted := n.allEdges - n.drawnEdges; {
	case omitted > 0 && n.Truncated:
		notes = append(notes, fmt.Sprintf("(more edges: at least %d)", omitted))
	case omitted > 0:
		notes = append(notes, fmt.Sprintf("(more edges: %d)", omitted))
	case n.Truncated:
		notes = append(notes, "(may have more edges)")
	}
	return notes
}

// Diagram writes the graph as DOT or Mermaid. Arrows have the direction of their edges, and time runs from left to right.
func (g *SessionGraph) Diagram(format Format) (text string, warnings []string) {
	d := &diagram{diagramSyntax: dotSyntax}
	begin, end := "digraph session {\n  rankdir=RL;\n  node [shape=box];\n", "}\n"
	if format == FormatMermaid {
		d.diagramSyntax = mermaidSyntax
		begin, end = "flowchart RL\n  classDef absent stroke-dasharray:4\n", ""
	}
	if g.archived {
		d.addNode(0, &pb.ProvenanceNode{Type: pb.NodeType_NODE_TYPE_SESSION, Archived: true}, true)
		warnings = append(warnings, "the session is archived; restore it with: memory-graph archive restore "+g.id)
	}
	incomplete := 0
	for _, n := range g.nodes {
		if n.Truncated || n.allEdges > n.drawnEdges {
			incomplete++
		}
		d.addNode(n.number, n.ProvenanceNode, n.isElsewhere, n.notes()...)
		if n.quarantined || n.Status == "failed" {
			fmt.Fprintf(d, d.mark, n.number)
		}
	}
	if incomplete > 0 {
		warnings = append(warnings, fmt.Sprintf(`the diagram leaves out edges of %s, whose %s "more edges"`,
			plural.Count(incomplete, "node"), plural.Choose(incomplete, "label says", "labels say")))
	}
	for _, e := range g.edges {
		line := d.edge
		if e.relation != strings.ToUpper(e.relation) { // a stored edge is in capitals, and has no id once it is archived
			line = d.dottedEdge
		}
		fmt.Fprintf(d, line, g.byID[e.from].number, g.byID[e.to].number, d.escapeRelation(e.relation))
	}
	text = begin + d.String() + end
	if format == FormatMermaid && (len(g.edges) > maxMermaidEdges || len(text) > maxMermaidText) {
		warnings = append(warnings, fmt.Sprintf("by default, Mermaid draws at most %d edges and %d characters; "+
			"raise its maxEdges and maxTextSize, or use -o dot", maxMermaidEdges, maxMermaidText))
	}
	return text, warnings
}

// escapeRelation keeps the known relations legible: an underscore within a word is no Markdown.
func (d *diagram) escapeRelation(relation string) string {
	if slices.Contains([]string{"RESPONDS_TO", "HANDLED_BY", "TRANSFERS_TO", "derived_from", "responds_to", "invoked_by"}, relation) {
		return relation
	}
	return d.escape(relation)
}
