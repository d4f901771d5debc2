package graph

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Requests are fully validated before they are proposed. This file repeats only the checks that apply depends on, so
// that a malformed command is refused on every replica instead of crashing all of them.

// validateNode refuses a node without data or id, or whose type or id disagrees with its node_data. It fills in a
// missing type or inner id.
func validateNode(field string, n *pb.Node) error {
	t, inner := dataType(n)
	if inner == nil {
		return invalid(field+".node_data", "is required")
	}
	if n.Type == pb.NodeType_NODE_TYPE_UNSPECIFIED {
		n.Type = t
	}
	if n.Type != t {
		return invalid(field+".type", "is %v, but node_data is %v", n.Type, t)
	}
	if *inner == "" {
		*inner = n.Id
	}
	if n.Id != *inner {
		return invalid(field+".id", "differs from the id in node_data")
	}
	return validateID(field+".id", n.Id)
}

func validateID(field, id string) error {
	if id == "" || len(id) > MaxIDBytes {
		return invalid(field, "is %d bytes, must be 1 to %d", len(id), MaxIDBytes)
	}
	return nil
}

// validateSessionID refuses an id that is not a lower-case UUID.
func validateSessionID(field, id string) error {
	if lower, ok := parseUUID(id); !ok || lower != id {
		return invalid(field, "%q is not a UUID in lower case", clip(id))
	}
	return nil
}

// validateEdge refuses an edge without an id or a known type.
func validateEdge(field string, e *pb.Edge) error {
	if e == nil {
		return invalid(field, "is required")
	}
	if _, known := edgeEnds[e.Type]; !known {
		return invalid(field+".type", "%v is no edge type that can be made", e.Type)
	}
	return validateID(field+".id", e.Id)
}
