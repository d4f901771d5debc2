// Package provenance finds a node's sources (upstream) and what was derived from it (downstream); see
// docs/reference/rules/provenance.md.
//
// The walk is a breadth-first search over relations. Each relation is a pair of functions that must be each other's
// inverse. A relation that is a stored edge is one row of edgeRelations; any other is one row of relations. A new node
// type also needs a case in Summarize.
package provenance

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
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
	// isDownstream is set if the neighbour depends on the node.
	isDownstream bool
}

// A neighbours function yields the links of a node, the most relevant first.
type neighbours func(r *reader, n *node) iter.Seq[link]

type relation struct{ upstream, downstream neighbours }

// relations are followed in this order, which decides what a truncated reply keeps.
var relations = []relation{
	storedEdges(edgeRelations),
	{recalledInContext, nil}, // memoryDependents has its inverse
	{memorySources, memoryDependents},
	{deletedSources, nil}, // no walk starts at a deleted node
	{retrievedDocuments, retrievers},
	{handoffsBefore, handoffSuccessors},
	{resentOriginals, resentCopies},
	{recordedContext, recordedReaders},
	{inferredContext, inferredReaders},
}

type walker struct {
	Query
	*reader
	reply *pb.ProvenanceResponse
	// queue holds the visited nodes. The reply has those that are returned, in the same order.
	queue   []*node
	reached map[string]bool
	// listed holds the edges that were followed, so that a walk in both directions lists each once.
	listed map[linkKey]bool
	bytes  int
	// hub is the first node that had more than maxLinks links.
	hub *node
}

// CanWalk reports whether the nodes of a type have a provenance.
func CanWalk(t pb.NodeType) bool { return !graph.Hidden(t) || HasContent(t) }

type linkKey struct{ from, to, relation string }

// walk returns the provenance of start, which is a node of v. needsMore is true if the limit on rows has cut it short.
func (q Query) walk(v graph.View, start *pb.Node, rows int) (_ *pb.ProvenanceResponse, needsMore bool, _ error) {
	if !CanWalk(start.Type) {
		return nil, false, graph.Invalidf("node_id", "%s is %v, which has no provenance", start.Id, start.Type)
	}
	w := &walker{
		Query: q, reader: newReader(v), reply: &pb.ProvenanceResponse{Direction: q.direction},
		reached: map[string]bool{}, listed: map[linkKey]bool{},
	}
	w.maxSteps = rows * rowSteps
	if q.isSelective() {
		w.reader.selects = q.matches
	}
	if n := w.byID(start.Id); n != nil {
		w.add(n, 0)
	}
	for i := 0; i < len(w.queue); i++ {
		n := w.queue[i]
		// An agent serves unrelated conversations, so a path through it would join them all.
		isAgentOnPath := n.Type == agentType && i > 0 && len(q.onlyEdges) == 0
		if isPlaceholder := n.at == 0; isPlaceholder || isAgentOnPath {
			continue
		}
		if !w.expand(n) {
			w.markTruncated(n)
		}
	}
	if w.err != nil && !errors.Is(w.err, errBudget) {
		return nil, false, w.err
	}
	w.explainBounds()
	if q.direction == Upstream && q.isPlain() {
		setProminence(w.reply)
	}
	return w.reply, w.err != nil, nil
}

// returns reports whether a visited node is in the reply.
func (w *walker) returns(n *node) bool { return !w.isSelective() || n.isSelected || n == w.queue[0] }

func (w *walker) add(n *node, depth int32) {
	n.Depth = depth
	w.reached[n.Id] = true
	w.queue = append(w.queue, n)
	if w.returns(n) {
		w.reply.Nodes = append(w.reply.Nodes, n.ProvenanceNode)
		w.bytes += proto.Size(n.ProvenanceNode)
	}
	if n.Archived {
		w.reply.Warnings = recorded.AddRestoreHint(w.reply.Warnings, n.SessionId)
	}
}

func (w *walker) markTruncated(n *node) {
	n.Truncated = true
	w.reply.Truncated = true
	if !w.returns(n) && len(w.reply.TruncatedAt) < maxTruncatedAt {
		w.reply.TruncatedAt = append(w.reply.TruncatedAt, n.Id)
	}
}

// explainBounds warns of the bounds that a request cannot raise.
func (w *walker) explainBounds() {
	if w.hub != nil {
		w.reply.Warnings = append(w.reply.Warnings,
			fmt.Sprintf("node %s has over %d relations, and only its oldest were followed: start at a node behind it", w.hub.Id, maxLinks))
	}
	if w.err != nil {
		warning := fmt.Sprintf("the walk ended after about %d row reads: continue at a truncated node", w.maxSteps/rowSteps)
		if w.maxSteps < maxRows*rowSteps {
			warning += ", or raise the node's --memory or --request-memory"
		}
		w.reply.Warnings = append(w.reply.Warnings, warning)
	}
}

func (w *walker) canAddBehind(n *node) bool {
	return int(n.Depth) != w.depth && len(w.reply.Nodes) != w.limit
}

// links yields the links of a node in the directions of the walk.
func (w *walker) links(n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		for _, s := range w.stepsFrom(n) {
			skipsAsides := s.isDownstream && len(w.onlyEdges) == 0
			w.skipsNew = !skipsAsides && !w.canAddBehind(n)
			for l := range s.next(w.reader, n) {
				// After an error a node that could not be read looks deleted.
				if w.err != nil {
					return
				}
				if l.node == nil || l.node == n {
					continue
				}
				isExcluded := l.inferred && w.recordedOnly
				isAside := skipsAsides && stored.IsAside(l.node.call)
				l.isDownstream = s.isDownstream
				if isExcluded || isAside {
					continue
				}
				if !yield(l) {
					return
				}
			}
		}
	}
}

// expand visits the neighbours of a node, and reports whether that is all of them.
func (w *walker) expand(n *node) (complete bool) {
	var context, others []link
	followed := 0
	complete = true
	for l := range w.links(n) {
		// Each call of a conversation saw all the messages before it, and each call of a trace has all the documents
		// before it: listing every such pair would be quadratic.
		key := l.key(n)
		known := w.reached[l.node.Id]
		repeatsPerCall := l.relation == saw || l.relation == retrieved || l.inherited
		isRedundant := known && repeatsPerCall && n.Depth > 0
		if isRedundant || w.listed[key] {
			continue
		}
		if followed == maxLinks {
			w.hub = cmp.Or(w.hub, n)
		}
		nodeFits := known || w.canAddBehind(n)
		linkFits := w.bytes <= maxReplyBytes && followed < maxLinks
		if !nodeFits || !linkFits {
			complete = false
			break
		}
		followed++
		w.listed[key] = true
		if !known {
			w.add(l.node, n.Depth+1)
		}
		if !w.returns(n) || !w.returns(l.node) {
			continue
		}
		w.bytes += proto.Size(l.edge(n))
		if l.relation == saw {
			context = append(context, l)
		} else {
			others = append(others, l)
		}
	}
	slices.SortStableFunc(context, func(a, b link) int { return cmp.Compare(a.order, b.order) })
	for _, l := range slices.Concat(context, others) {
		w.reply.Edges = append(w.reply.Edges, l.edge(n))
	}
	return complete && w.err == nil
}

// key returns the identity of the edge that a link of n stands for.
func (l link) key(n *node) linkKey {
	if l.isDownstream {
		return linkKey{from: l.node.Id, to: n.Id, relation: l.relation}
	}
	return linkKey{from: n.Id, to: l.node.Id, relation: l.relation}
}

func (l link) edge(n *node) *pb.ProvenanceEdge {
	key := l.key(n)
	return &pb.ProvenanceEdge{FromNodeId: key.from, ToNodeId: key.to, Relation: l.relation, Inferred: l.inferred, Properties: l.properties}
}
