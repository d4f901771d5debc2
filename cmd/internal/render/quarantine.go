package render

import (
	"cmp"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func affectedText(c *pb.AffectedCounts) string {
	if proto.Size(c) == 0 {
		return "nothing"
	}
	return fmt.Sprintf("responses %d, memories %d, sessions %d", c.Responses, c.Memories, c.Sessions)
}

// QuarantineSummary formats a new source quarantine with its counts, and the command that lists the affected nodes.
func QuarantineSummary(q *pb.Quarantine) string {
	if len(q.Nodes) == 0 {
		return Quarantine(q)
	}
	inferred := ""
	if proto.Size(q.Inferred) > 0 {
		inferred = affectedText(q.Inferred)
	}
	return Fields("id", q.Id, "source", q.Source, "node", q.NodeId, "reason", q.Reason,
		"affected", affectedText(q.Affected), "inferred", inferred, "list", "memory-graph quarantine show "+q.Id)
}

// Quarantine formats a source quarantine, or its dry run, with a page of the affected nodes.
func Quarantine(q *pb.Quarantine) string {
	parts := []string{Fields("id", cmp.Or(q.Id, "none (dry run)"), "source", q.Source, "node", q.NodeId, "reason", q.Reason,
		"affected", affectedText(q.Affected), "inferred", affectedText(q.Inferred))}
	var rows [][]string
	for _, n := range q.Nodes {
		relation := cmp.Or(n.Relation, "source")
		if n.Inferred {
			relation += " (inferred)"
		}
		rows = append(rows, []string{n.Node.GetId(), NodeTypeName(n.Node.GetType()), relation, cmp.Or(n.Node.GetText(), n.Node.GetName())})
	}
	switch {
	case len(rows) > 0:
		parts = append(parts, Table(strings.Fields("node type relation text"), rows))
	case q.Source != "":
		parts = append(parts, "no document has exactly this source or id at present")
	}
	switch token := Sanitize(q.NextPageToken); {
	case token != "" && q.Id != "":
		parts = append(parts, "more: memory-graph quarantine show "+Sanitize(q.Id)+" --page-token "+token)
	case token != "":
		parts = append(parts, "more: --page-token "+token)
	}
	return strings.Join(parts, "\n")
}

// Quarantines formats the source quarantines, one row each.
func Quarantines(r *pb.ListQuarantinesResponse) string {
	if len(r.Quarantines) == 0 {
		return "no source is quarantined"
	}
	var rows [][]string
	for _, q := range r.Quarantines {
		rows = append(rows, []string{q.Id, cmp.Or(q.Source, q.NodeId), affectedText(q.Affected), affectedText(q.Inferred), q.Reason})
	}
	return Table(strings.Fields("id source affected inferred reason"), rows)
}
