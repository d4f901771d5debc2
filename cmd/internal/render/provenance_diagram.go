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
// only in quoted labels. Arrows point from a source to what depends on it.
type diagramSyntax struct {
	begin, end string
	// lineBreak separates the lines of a label.
	lineBreak string
	// node takes a number and a label; an edge takes two numbers and a label.
	node, absentNode, edge, inferredEdge string
	escape                               func(string) string
}

// ProvenanceDOT writes a provenance graph in the DOT language of Graphviz.
func ProvenanceDOT(p *pb.ProvenanceResponse) string {
	return diagram(p, diagramSyntax{
		begin: "digraph provenance {\n  rankdir=LR;\n  node [shape=box];\n", end: "  n0 [penwidth=3];\n}\n", lineBreak: `\n`,
		node: "  n%d [label=\"%s\"];\n", absentNode: "  n%d [label=\"%s\", style=dashed];\n",
		edge: "  n%d -> n%d [label=\"%s\"];\n", inferredEdge: "  n%d -> n%d [label=\"%s\", style=dashed];\n",
		// Graphviz expands backslash escapes and HTML entities in a label.
		escape: strings.NewReplacer(`\`, `\\`, `"`, `\"`, "&", "&amp;").Replace,
	})
}

// ProvenanceMermaid writes a provenance graph as a Mermaid flowchart.
func ProvenanceMermaid(p *pb.ProvenanceResponse) string {
	return diagram(p, diagramSyntax{
		begin: "flowchart LR\n  classDef absent stroke-dasharray:4\n", end: "  style n0 stroke-width:3px\n", lineBreak: "<br>",
		node: "  n%d[\"%s\"]\n", absentNode: "  n%d[\"%s\"]:::absent\n",
		edge: "  n%d -->|\"%[3]s\"| n%[2]d\n", inferredEdge: "  n%d -.->|\"%[3]s\"| n%[2]d\n",
		escape: escapeMermaid,
	})
}

// escapeMermaid writes punctuation as entity codes. Mermaid finds HTML, Markdown, formulas, icons and directives in a
// quoted label, so only characters that are part of none of them stay. Its own placeholders for entities contain ° and ¶.
func escapeMermaid(s string) string {
	var b strings.Builder
	for _, r := range s {
		if r > unicode.MaxASCII && r != '°' && r != '¶' || unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune(" ,?'()", r) {
			b.WriteRune(r)
		} else {
			fmt.Fprintf(&b, "#%d;", r)
		}
	}
	// The lexer takes any line that contains "direction TB" for a statement.
	return strings.ReplaceAll(b.String(), "direction ", "direction#32;")
}

func diagram(p *pb.ProvenanceResponse, s diagramSyntax) string {
	var b strings.Builder
	b.WriteString(s.begin)
	numbers := map[string]int{}
	for i, n := range p.GetNodes() {
		numbers[n.GetId()] = i
		lines := []string{s.escape(provenanceHeading(n))}
		if text := provenanceText(n); text != "" {
			lines = append(lines, s.escape(Truncate(text, maxLabelWidth)))
		}
		if n.GetTruncated() {
			lines = append(lines, "(truncated)")
		}
		format := s.node
		if n.GetDeleted() || n.GetRefused() {
			format = s.absentNode
		}
		fmt.Fprintf(&b, format, i, strings.Join(lines, s.lineBreak))
	}
	for _, e := range p.GetEdges() {
		format := s.edge
		if e.GetInferred() {
			format = s.inferredEdge
		}
		fmt.Fprintf(&b, format, numbers[e.GetToNodeId()], numbers[e.GetFromNodeId()], s.escape(relationPhrase(e, true)))
	}
	return b.String() + s.end
}
