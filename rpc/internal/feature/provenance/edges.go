package provenance

import (
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	respondsTo  = pb.EdgeType_EDGE_TYPE_RESPONDS_TO
	follows     = pb.EdgeType_EDGE_TYPE_FOLLOWS
	invokes     = pb.EdgeType_EDGE_TYPE_INVOKES
	handledBy   = pb.EdgeType_EDGE_TYPE_HANDLED_BY
	transfersTo = pb.EdgeType_EDGE_TYPE_TRANSFERS_TO
	references  = pb.EdgeType_EDGE_TYPE_REFERENCES
)

// An edgeRelation is a type of stored edge that is a dependency.
type edgeRelation struct {
	pb.EdgeType
	name string
	// reversed means that the edge points at the node that depends on the other.
	reversed bool
	// properties means that the reply shows the edge's properties.
	properties bool
}

// edgeRelations leaves out BELONGS_TO, and FOLLOWS, which only orders the turns of an inferred context.
var edgeRelations = []edgeRelation{
	{EdgeType: respondsTo, name: "responds_to"},
	{EdgeType: invokes, name: "invoked_by", reversed: true},
	{EdgeType: pb.EdgeType_EDGE_TYPE_INSTANTIATES, name: "instantiates", properties: true},
	{EdgeType: pb.EdgeType_EDGE_TYPE_INHERITS, name: "inherits"},
	{EdgeType: handledBy, name: "handled_by"},
	{EdgeType: transfersTo, name: "received_handoff", reversed: true, properties: true},
	{EdgeType: references, name: "references", properties: true},
}

// namedOnlyRelations are followed only if a request names their types.
var namedOnlyRelations = []edgeRelation{
	{EdgeType: follows, name: "follows"},
	{EdgeType: pb.EdgeType_EDGE_TYPE_BELONGS_TO, name: "belongs_to"},
}

// relationsOf returns the relation of each type once.
func relationsOf(types []pb.EdgeType) ([]edgeRelation, error) {
	all := slices.Concat(edgeRelations, namedOnlyRelations)
	for _, t := range types {
		if !slices.ContainsFunc(all, func(r edgeRelation) bool { return r.EdgeType == t }) {
			return nil, graph.Invalidf("edge_types", "%d is no edge type", t)
		}
	}
	return slices.DeleteFunc(all, func(r edgeRelation) bool { return !slices.Contains(types, r.EdgeType) }), nil
}

// storedEdges returns the relation that follows the edges of some kinds.
func storedEdges(kinds []edgeRelation) relation {
	return relation{
		upstream:   func(r *reader, n *node) iter.Seq[link] { return edgeLinks(r, n, kinds, false) },
		downstream: func(r *reader, n *node) iter.Seq[link] { return edgeLinks(r, n, kinds, true) },
	}
}

func edgeLinks(r *reader, n *node, kinds []edgeRelation, downstream bool) iter.Seq[link] {
	return func(yield func(link) bool) {
		for _, kind := range kinds {
			isIncoming := downstream != kind.reversed
			if !graph.MayHaveEdge(n.Type, kind.EdgeType, isIncoming) {
				continue
			}
			for e := range r.edges(graph.EdgeWalk{Node: n.at, Type: kind.EdgeType, Incoming: isIncoming}) {
				l := link{node: r.linkedNode(e, isIncoming), relation: kind.name}
				if kind.properties {
					l.properties = r.properties(e)
				}
				if !yield(l) {
					return
				}
			}
		}
	}
}

func (r *reader) properties(rec graph.EdgeRecord) map[string]string {
	e, err := rec.Edge()
	r.spend(0, err)
	for key, value := range e.GetProperties() {
		e.Properties[key] = shorten(value)
	}
	return e.GetProperties()
}

// deletedSources yields the nodes that a node still names although they were deleted. No edge leads to them,
// because a node's edges are deleted with it.
func deletedSources(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		ifDeleted := func(id string, t pb.NodeType, relation string) bool {
			if id == "" || r.byID(id) != nil {
				return true
			}
			placeholder := &node{ProvenanceNode: &pb.ProvenanceNode{Id: id, Type: t, Deleted: true}}
			return yield(link{node: placeholder, relation: relation})
		}
		if n.Type == toolType {
			ifDeleted(n.parentID, responseType, "invoked_by")
			return
		}
		if !ifDeleted(n.parentID, promptType, "responds_to") || !ifDeleted(n.call.GetAgentId(), agentType, "handled_by") {
			return
		}
		for _, id := range n.call.GetMemoryIds() {
			if !ifDeleted(id, pb.NodeType_NODE_TYPE_UNSPECIFIED, "references") {
				return
			}
		}
	}
}

// members yields the nodes of a session, oldest first.
func members(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		for m := range r.nodes(graph.Walk{Session: n.at, OldestFirst: true}, func(t pb.NodeType) bool { return !graph.Hidden(t) }) {
			if !yield(link{node: m, relation: "member"}) {
				return
			}
		}
	}
}
