// Package provenance finds a node's sources (upstream) and what was derived from it (downstream); see
// docs/reference/rules/reading.md.
//
// The walk is a breadth-first search over relations. Each relation is a pair of functions that must be each other's
// inverse. A relation that is a stored edge is one row of edgeRelations; any other is one row of relations. A new node
// type also needs a case in Summarize.
package provenance

import (
	"cmp"
	"errors"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// The directions of a walk.
const (
	Upstream   = "upstream"
	Downstream = "downstream"
)

// Bounds of a walk.
const (
	defaultDepth, maxDepth = 10, 100
	defaultLimit, maxLimit = 200, 2000
	// maxReplyBytes keeps the reply within the 4 MiB of a unary call.
	maxReplyBytes = 3 << 20
)

// A link leads from the node that is being expanded to a neighbour.
type link struct {
	node       *node
	relation   string
	inferred   bool
	properties map[string]string
	// order is the place of a message in a context, if the links of a context do not come in that order.
	order int
	// inherited marks a link that every later call of the conversation has too.
	inherited bool
}

// A neighbours function yields the links of a node, the most relevant first.
type neighbours func(r *reader, n *node) iter.Seq[link]

type relation struct{ upstream, downstream neighbours }

// relations are followed in this order, which decides what a truncated reply keeps.
var relations = []relation{
	{edgeSources, edgeDependents},
	{recalledInContext, nil}, // memoryDependents has its inverse
	{memorySources, memoryDependents},
	{deletedSources, nil}, // no walk starts at a deleted node
	{retrievedDocuments, retrievers},
	{handoffsBefore, handoffSuccessors},
	{resentOriginals, resentCopies},
	{recordedContext, recordedReaders},
	{inferredContext, inferredReaders},
}

// A Query is a valid request.
type Query struct {
	direction    string
	depth, limit int
	recordedOnly bool
}

// NewQuery checks a request and fills in its defaults.
func NewQuery(req *pb.ProvenanceRequest) (Query, error) {
	q := Query{
		direction: cmp.Or(req.GetDirection(), Upstream), recordedOnly: req.GetRecordedOnly(),
		depth: cmp.Or(int(req.GetDepth()), defaultDepth), limit: cmp.Or(int(req.GetLimit()), defaultLimit),
	}
	switch n := len(req.GetNodeId()); {
	case n == 0 || n > graph.MaxNameBytes:
		return q, graph.Invalidf("node_id", "is %d bytes, must be 1 to %d", n, graph.MaxNameBytes)
	case q.direction != Upstream && q.direction != Downstream:
		return q, graph.Invalidf("direction", "must be %s or %s", Upstream, Downstream)
	case q.depth < 0 || q.depth > maxDepth:
		return q, graph.Invalidf("depth", "is %d, must be 1 to %d", q.depth, maxDepth)
	case q.limit < 0 || q.limit > maxLimit:
		return q, graph.Invalidf("limit", "is %d, must be 1 to %d", q.limit, maxLimit)
	}
	return q, nil
}

type walker struct {
	Query
	*reader
	reply *pb.ProvenanceResponse
	// queue holds the nodes of the reply, in the same order.
	queue   []*node
	reached map[string]bool
	bytes   int
}

// CanWalk reports whether the nodes of a type have a provenance.
func CanWalk(t pb.NodeType) bool { return !graph.Hidden(t) || HasContent(t) }

// Walk returns the provenance of start, which is a node of v.
func (q Query) Walk(v graph.View, start *pb.Node) (*pb.ProvenanceResponse, error) {
	if !CanWalk(start.Type) {
		return nil, graph.Invalidf("node_id", "%s is %v, which has no provenance", start.Id, start.Type)
	}
	w := &walker{Query: q, reader: newReader(v), reply: &pb.ProvenanceResponse{Direction: q.direction}, reached: map[string]bool{}}
	if n := w.byID(start.Id); n != nil {
		w.add(n, 0)
	}
	for i := 0; i < len(w.queue); i++ {
		n := w.queue[i]
		// An agent serves unrelated conversations, so a path through it would join them all.
		isAgentOnPath := n.Type == agentType && i > 0
		if isPlaceholder := n.at == 0; isPlaceholder || isAgentOnPath {
			continue
		}
		n.Truncated = !w.expand(n)
		w.reply.Truncated = w.reply.Truncated || n.Truncated
	}
	if w.err != nil && !errors.Is(w.err, errBudget) {
		return nil, w.err
	}
	if q.direction == Upstream {
		setProminence(w.reply)
	}
	return w.reply, nil
}

func (w *walker) add(n *node, depth int32) {
	n.Depth = depth
	w.reached[n.Id] = true
	w.queue = append(w.queue, n)
	w.reply.Nodes = append(w.reply.Nodes, n.ProvenanceNode)
	w.bytes += proto.Size(n.ProvenanceNode)
	if n.Archived {
		w.reply.Warnings = recorded.AddRestoreHint(w.reply.Warnings, n.SessionId)
	}
}

// links yields the links of a node in the direction of the walk.
func (w *walker) links(n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		var all []neighbours
		if n.Type == sessionType && n.Depth == 0 {
			all = append(all, members)
		}
		for _, r := range relations {
			if w.direction == Upstream {
				all = append(all, r.upstream)
			} else if r.downstream != nil {
				all = append(all, r.downstream)
			}
		}
		for _, next := range all {
			for l := range next(w.reader, n) {
				if w.direction != Upstream && l.node != nil && stored.IsAside(l.node.call) {
					continue
				}
				// After an error a node that could not be read looks deleted.
				if w.err != nil {
					return
				}
				leadsToOther := l.node != nil && l.node != n
				isExcluded := l.inferred && w.recordedOnly
				if leadsToOther && !isExcluded && !yield(l) {
					return
				}
			}
		}
	}
}

// expand adds the neighbours of a node to the reply, and reports whether that is all of them.
func (w *walker) expand(n *node) (complete bool) {
	var context, others []link
	listed := map[[2]string]bool{}
	complete = true
	for l := range w.links(n) {
		// Each call of a conversation saw all the messages before it, and each call of a trace has all the documents
		// before it: listing every such pair would be quadratic.
		key := [2]string{l.node.Id, l.relation}
		known := w.reached[l.node.Id]
		repeatsPerCall := l.relation == saw || l.relation == retrieved || l.inherited
		isRedundant := known && repeatsPerCall && n.Depth > 0
		if isRedundant || listed[key] {
			continue
		}
		canAddNode := int(n.Depth) != w.depth && len(w.queue) != w.limit
		nodeFits := known || canAddNode
		if w.bytes > maxReplyBytes || !nodeFits {
			complete = false
			break
		}
		listed[key] = true
		if !known {
			w.add(l.node, n.Depth+1)
		}
		w.bytes += proto.Size(w.edge(n, l))
		if l.relation == saw {
			context = append(context, l)
		} else {
			others = append(others, l)
		}
	}
	slices.SortStableFunc(context, func(a, b link) int { return cmp.Compare(a.order, b.order) })
	for _, l := range slices.Concat(context, others) {
		w.reply.Edges = append(w.reply.Edges, w.edge(n, l))
	}
	return complete && w.err == nil
}

func (w *walker) edge(n *node, l link) *pb.ProvenanceEdge {
	e := &pb.ProvenanceEdge{FromNodeId: n.Id, ToNodeId: l.node.Id, Relation: l.relation, Inferred: l.inferred, Properties: l.properties}
	if w.direction == Downstream {
		e.FromNodeId, e.ToNodeId = e.ToNodeId, e.FromNodeId
	}
	return e
}
