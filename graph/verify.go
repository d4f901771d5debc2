package graph

import (
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// VerifyNode checks a stored node: it must pass import validation unchanged and have the fields that apply sets. It
// does not modify n.
func VerifyNode(n *pb.Node) error {
	given := proto.CloneOf(n)
	if err := CheckImport("", given); err != nil {
		return err
	}
	switch s := n.GetSession(); {
	case n.Revision != 0:
		return invalid("revision", "is kept beside the node, not in it")
	case unset(n.CreatedAt):
		return invalid("created_at", "is not set")
	case s != nil && (s.UpdatedAt != nil || s.IsActive):
		return invalid("session", "has what changes in it: that is kept beside the node")
	case string(Encode(given)) != string(Encode(n)):
		return invalid("node_data", "is not as a check leaves it")
	}
	return nil
}

// VerifyEdge is like VerifyNode, for a stored edge.
func VerifyEdge(e *pb.Edge) error {
	given := proto.CloneOf(e)
	if err := CheckImportEdge("edge", given); err != nil {
		return err
	}
	switch {
	case e.Revision != 0:
		return invalid("revision", "is kept beside the edge, not in it")
	case unset(e.CreatedAt):
		return invalid("created_at", "is not set")
	case string(Encode(given)) != string(Encode(e)):
		return invalid("edge", "is not as a check leaves it")
	}
	return nil
}

// StartsAt reports whether an edge of type t may have a source node of the given type.
func StartsAt(t pb.EdgeType, from pb.NodeType) bool {
	ends, ok := edgeEnds[t]
	return ok && fits(ends.from, from)
}

// LeadsTo reports whether an edge of type t may have a target node of the given type.
func LeadsTo(t pb.EdgeType, to pb.NodeType) bool {
	ends, ok := edgeEnds[t]
	return ok && fits(ends.to, to)
}

// VerifyAutomatic checks an edge that is flagged as automatic. Only six types can be, and two of them (BELONGS_TO and
// FOLLOWS) must stay within one session.
func VerifyAutomatic(r EdgeRecord) error {
	switch r.Type {
	case belongsTo:
		if r.To != r.FromSession || r.To != r.ToSession {
			return invalid("edge", "belongs to another session than its start")
		}
	case follows:
		if r.FromSession != r.ToSession || r.From == r.To {
			return invalid("edge", "follows a prompt of another session, or itself")
		}
	case respondsTo, invokes, instantiates, inherits:
	default:
		return invalid("edge", "is automatic, but no call makes %v", r.Type)
	}
	return nil
}

// TellsDetail reports whether the creation event of a node of type t carries detail while the node exists.
func TellsDetail(t pb.NodeType) bool {
	return t == session || t == prompt || t == response || t == tool
}

// SweptPhases returns the member types that a session's sweep has completely removed, and the type in progress, which
// is 0 if only the session node is left.
func SweptPhases(d Tombstone) (gone []pb.NodeType, now pb.NodeType) {
	n := min(int(d.Phase), len(sessionPhases))
	if n < len(sessionPhases) {
		now = sessionPhases[n]
	}
	return sessionPhases[:n], now
}
