package provenance

// This file checks the request of a walk, and decides what the walk follows and what it returns.

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The directions of a walk.
const (
	Upstream   = "upstream"
	Downstream = "downstream"
	Both       = "both"
)

// Bounds of a walk.
const (
	defaultDepth, maxDepth = 10, 100
	defaultLimit, maxLimit = 200, 2000
	// maxReplyBytes keeps the reply within the 4 MiB of a unary call.
	maxReplyBytes = 3 << 20
	// maxLinks bounds the links that are followed from one node, so that a hub leaves some of the budget to the others.
	maxLinks       = 10_000
	maxTruncatedAt = 100
)

// A Query is a valid request.
type Query struct {
	direction    string
	depth, limit int
	recordedOnly bool
	// onlyEdges are the only relations to follow, unless there are none.
	onlyEdges []edgeRelation
	// types and filter select the nodes to return. filter is nil if the request has none.
	types  map[pb.NodeType]bool
	filter *graph.Query
}

// NewQuery checks a request and fills in its defaults.
func NewQuery(req *pb.ProvenanceRequest) (q Query, err error) {
	q = Query{
		direction: cmp.Or(req.GetDirection(), Upstream), recordedOnly: req.GetRecordedOnly(),
		depth: cmp.Or(int(req.GetDepth()), defaultDepth), limit: cmp.Or(int(req.GetLimit()), defaultLimit),
		types: map[pb.NodeType]bool{},
	}
	switch n := len(req.GetNodeId()); {
	case n == 0 || n > graph.MaxNameBytes:
		return q, graph.Invalidf("node_id", "is %d bytes, must be 1 to %d", n, graph.MaxNameBytes)
	case !slices.Contains([]string{Upstream, Downstream, Both}, q.direction):
		return q, graph.Invalidf("direction", "must be %s, %s or %s", Upstream, Downstream, Both)
	case q.depth < 0 || q.depth > maxDepth:
		return q, graph.Invalidf("depth", "is %d, must be 1 to %d", q.depth, maxDepth)
	case q.limit < 0 || q.limit > maxLimit:
		return q, graph.Invalidf("limit", "is %d, must be 1 to %d", q.limit, maxLimit)
	}
	for _, t := range req.GetNodeTypes() {
		if _, known := pb.NodeType_name[int32(t)]; !known || t == 0 {
			return q, graph.Invalidf("node_types", "%d is no node type", t)
		}
		q.types[t] = true
	}
	if len(req.GetFilters()) > 0 {
		if q.filter, err = graph.NewQuery(&pb.QueryRequest{Filters: req.Filters}); err != nil {
			return q, err
		}
	}
	q.onlyEdges, err = relationsOf(req.GetEdgeTypes())
	return q, err
}

func (q Query) isSelective() bool { return len(q.types) > 0 || q.filter != nil }

// isPlain reports whether the walk follows every relation and returns every node.
func (q Query) isPlain() bool { return len(q.onlyEdges) == 0 && !q.isSelective() }

func (q Query) matches(n *pb.Node) bool {
	if len(q.types) > 0 && !q.types[n.Type] {
		return false
	}
	return q.filter == nil || q.filter.Selects(n)
}

// A step follows a relation in one direction.
type step struct {
	next         neighbours
	isDownstream bool
}

// stepsFrom returns the steps that the walk takes from a node, in their order.
func (q Query) stepsFrom(n *node) (all []step) {
	followed := relations
	if len(q.onlyEdges) > 0 {
		followed = []relation{storedEdges(q.onlyEdges)}
	} else if n.Type == sessionType && n.Depth == 0 {
		all = append(all, step{members, q.direction == Downstream})
	}
	for _, r := range followed {
		if q.direction != Downstream {
			all = append(all, step{r.upstream, false})
		}
		if q.direction != Upstream && r.downstream != nil {
			all = append(all, step{r.downstream, true})
		}
	}
	return all
}
