package render

import (
	"fmt"
	"strings"
	"unicode"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The formats of diagrams.
const (
	FormatDOT     Format = "dot"
	FormatMermaid Format = "mermaid"
)

// maxLabelWidth bounds the text of a node in a diagram, in columns.
const maxLabelWidth = 60

// A diagramSyntax holds the format strings of a diagram language. Nodes are named n0, n1 and so on, so stored text appears
// only in quoted labels.
type diagramSyntax struct {
	// lineBreak separates the lines of a label.
	lineBreak string
	// A node takes a number and a label, an edge two numbers and a label, and mark the number of a node.
	node, absentNode, edge, inferredEdge, dottedEdge, mark string
	escape                                                 func(string) string
}

var dotSyntax = diagramSyntax{
	lineBreak: `\n`, node: "  n%d [label=\"%s\"];\n", absentNode: "  n%d [label=\"%s\", style=dashed];\n",
	edge: "  n%d -> n%d [label=\"%s\"];\n", inferredEdge: "  n%d -> n%d [label=\"%s\", style=dashed];\n",
	dottedEdge: "  n%d -> n%d [label=\"%s\", style=dotted];\n", mark: "  n%d [color=red];\n",
	// Graphviz expands backslash escapes and HTML entities in a label.
	escape: strings.NewReplacer(`\`, `\\`, `"`, `\"`, "&", "&amp;").Replace,
}

var mermaidSyntax = diagramSyntax{
	lineBreak: "<br>", node: "  n%d[\"%s\"]\n", absentNode: "  n%d[\"%s\"]:::absent\n",
	edge: "  n%d -->|\"%[3]s\"| n%[2]d\n", inferredEdge: "  n%d -.->|\"%[3]s\"| n%[2]d\n",
	dottedEdge: "  n%d -.->|\"%[3]s\"| n%[2]d\n", mark: "  style n%d stroke:red\n",
	escape: escapeMermaid,
}

// ProvenanceDOT writes a provenance graph in the DOT language of Graphviz.
func ProvenanceDOT(p *pb.ProvenanceResponse) string {
	return "digraph provenance {\n  rankdir=LR;\n  node [shape=box];\n" + provenanceDiagram(p, dotSyntax) + "  n0 [penwidth=3];\n}\n"
}

// ProvenanceMermaid writes a provenance graph as a Mermaid flowchart.
func ProvenanceMermaid(p *pb.ProvenanceResponse) string {
	return "flowchart LR\n  classDef absent stroke-dasharray:4\n" + provenanceDiagram(p, mermaidSyntax) + "  style n0 stroke-width:3px\n"
}

// escapeMermaid writes punctuation as entity codes. Mermaid finds HTML, Markdown, formulas, icons and directives in a
// quoted label, so only characters that are part of none of them stay. Its own placeholders for entities contain ° and ¶.
func escapeMermaid(s string) string {
	var b strings.Builder
	for _, r := range s {
		isSafeNonASCII := r > unicode.MaxASCII && r != '°' && r != '¶'
		isAlphanumeric := unicode.IsLetter(r) || unicode.IsDigit(r)
		if isSafeNonASCII || isAlphanumeric || strings.ContainsRune(" ,?'()", r) {
			b.WriteRune(r)
		} else {
			fmt.Fprintf(&b, "#%d;", r)
		}
	}
	// The lexer takes any line that contains "direction TB" for a statement.
	return strings.ReplaceAll(b.String(), "direction ", "direction#32;")
}

// A diagram collects the statements of nodes and edges.
type diagram struct {
	diagramSyntax
	strings.Builder
}

// addNode writes a node whose label has its heading, its text and some notes.
func (d *diagram) addNode(number int, n *pb.ProvenanceNode, isAbsent bool, notes ...string) {
	lines := []string{provenanceHeading(n)}
	if text := provenanceText(n); text != "" {
		lines = append(lines, Truncate(text, maxLabelWidth))
	}
	lines = append(lines, notes...)
	for i, line := range lines {
		lines[i] = d.escape(line)
	}
	format := d.node
	if isAbsent || n.GetRefused() {
		format = d.absentNode
	}
	fmt.Fprintf(d, format, number, strings.Join(lines, d.lineBreak))
}

// provenanceDiagram returns the statements of a provenance graph. Arrows point from a source to what depends on it.
func provenanceDiagram(p *pb.ProvenanceResponse, syntax diagramSyntax) string {
	d := &diagram{diagramSyntax: syntax}
	numbers := map[string]int{}
	for i, n := range p.GetNodes() {
		numbers[n.GetId()] = i
		var notes []string
		if n.GetTruncated() {
			notes = append(notes, "(truncated)")
		}
		d.addNode(i, n, n.GetDeleted(), notes...)
	}
	for _, e := range p.GetEdges() {
		format := d.edge
		if e.GetInferred() {
			format = d.inferredEdge
		}
		fmt.Fprintf(d, format, numbers[e.GetToNodeId()], numbers[e.GetFromNodeId()], d.escape(relationPhrase(e, true)))
	}
	return d.String()
}
