package provenance

import (
	"cmp"
	"errors"
	"iter"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const (
	sessionType  = pb.NodeType_NODE_TYPE_SESSION
	promptType   = pb.NodeType_NODE_TYPE_PROMPT
	responseType = pb.NodeType_NODE_TYPE_RESPONSE
	toolType     = pb.NodeType_NODE_TYPE_TOOL_INVOCATION
	agentType    = pb.NodeType_NODE_TYPE_AGENT
	messageType  = pb.NodeType_NODE_TYPE_MESSAGE
	entryType    = pb.NodeType_NODE_TYPE_CONTEXT_ENTRY
)

// The work of a walk is counted in steps: one for a node in memory, and rowSteps for each row, or rowBytes of it, that is
// read from the store. The budget bounds its time and its memory.
const (
	rowSteps = 200
	rowBytes = 16 << 10
	maxRows  = 100_000
)

var errBudget = errors.New("the walk has used its budget")

// A node is what a walk keeps of a stored node. A node that is not in the graph has no position.
type node struct {
	*pb.ProvenanceNode
	at, session graph.Position
	time        int64
	// parentID is the prompt of a response, or the response of a tool invocation.
	parentID string
	call     *pb.ModelCall
	entry    *pb.ContextEntry
	// fromHistory is set if the node is known only from the input of a later call.
	fromHistory bool
	// fromChat is set for an imported answer, whose context is inferred from its chat.
	fromChat bool
	// digest is the lookup key that a document shares with its copies.
	digest []byte
	// source is the source of a document, or else its id.
	source, documentID string
	// keys are all lookup keys of a document, or of a node that is fromHistory.
	keys [][]byte
	// recalled are the passages of a message that came from memories.
	recalled []*pb.RecalledPassage
	// inContext and altered are the results of [reader.inContext] that an archived response has kept.
	inContext map[string]bool
	altered   map[string]string
	// created is the commit timestamp. The remaining fields are set only for a memory.
	created, updated int64
	sourceIDs        []string
	supersedes       string
	quote            string
	// isSelected is the result of [reader.selects].
	isSelected bool
}

func (n *node) place() *graph.Place { return &graph.Place{Time: n.time, Position: n.at} }

func compareNodes(a, b *node) int {
	return cmp.Or(cmp.Compare(a.time, b.time), cmp.Compare(a.at, b.at))
}

// A reader reads and caches nodes. After its first error it finds nothing, and keeps that error.
type reader struct {
	view            graph.View
	steps, maxSteps int
	err             error
	// unbounded lifts the budget, and leaves out the copies of documents and the link properties that are costly to
	// find.
	unbounded bool
	// unwanted, if not nil, reports the nodes that need not be yielded now or later.
	unwanted func(*node) bool
	// selects, if not nil, tests each node while all of it is at hand.
	selects func(*pb.Node) bool
	// skipsNew is set while the walk can add no node, and so only needs to know that a stored edge leads to one.
	skipsNew bool
	// ids and positions hold nil for a node that is absent.
	ids       map[string]*node
	positions map[graph.Position]*node
	adjacency map[graph.EdgeWalk][]*node
	contexts  map[graph.Position]*sessionContexts
	passages  map[*pb.RecalledPassage]string
	documents map[*node][]*pb.DocumentUse
	series    map[graph.Position][]graph.Position
	messages  map[graph.Position]dayMessages
	users     map[graph.Position]string
	// quoted caches quotedBy, and documentTexts the documents of each session that it has read.
	quoted        map[*node][]string
	documentTexts map[graph.Position]*recorded.DocumentTexts
}

func newReader(v graph.View) *reader {
	return &reader{
		view: v, maxSteps: maxRows * rowSteps, ids: map[string]*node{}, positions: map[graph.Position]*node{},
		adjacency: map[graph.EdgeWalk][]*node{}, contexts: map[graph.Position]*sessionContexts{},
		passages: map[*pb.RecalledPassage]string{}, documents: map[*node][]*pb.DocumentUse{},
		series: map[graph.Position][]graph.Position{}, messages: map[graph.Position]dayMessages{}, users: map[graph.Position]string{},
		quoted: map[*node][]string{}, documentTexts: map[graph.Position]*recorded.DocumentTexts{},
	}
}

// spend counts steps and keeps the first error. It reports whether the walk may continue.
func (r *reader) spend(steps int, err error) bool {
	r.steps += steps
	if r.steps > r.maxSteps && !r.unbounded && err == nil {
		err = errBudget
	}
	if r.err == nil {
		r.err = err
	}
	return r.err == nil
}

func (r *reader) decode(rec graph.NodeRecord, found bool, err error) *node {
	if !r.spend(rowSteps*(1+len(rec.Wire)/rowBytes), err) || !found {
		return nil
	}
	full, err := rec.Node()
	if !r.spend(0, err) {
		return nil
	}
	n := &node{
		ProvenanceNode: Summarize(full), at: rec.Position, session: rec.Session, time: graph.Time(full),
		parentID: cmp.Or(full.GetResponse().GetPromptId(), full.GetToolInvocation().GetResponseId()),
		call:     stored.Call(full), entry: stored.Entry(full), recalled: full.GetRecording().GetRecalled(),
	}
	n.inContext = full.GetRecording().GetArchived().GetInContext()
	n.altered = full.GetRecording().GetArchived().GetAltered()
	n.fromHistory = full.GetRecording().GetInferred() && n.call == nil
	n.fromChat = recorded.IsFromChat(full)
	if n.fromHistory {
		n.keys = full.Recording.Keys
	}
	n.created = full.CreatedAt.AsTime().UnixNano()
	if m := stored.Memory(full); m != nil {
		n.updated, n.sourceIDs, n.supersedes = m.UpdatedAt.AsTime().UnixNano(), m.SourceIds, m.Supersedes
		n.quote = m.Metadata[stored.QuoteMetadata]
	}
	if keys := full.GetRecording().GetKeys(); full.Type == stored.DocumentType && len(keys) > 0 {
		n.digest, n.keys = keys[0], keys
	}
	if d := full.GetRecording().GetDocument(); d != nil {
		n.source = cmp.Or(d.Source, d.Id)
		n.documentID = d.Id
	}
	n.isSelected = r.selects != nil && r.selects(full)
	r.ids[n.Id], r.positions[n.at] = n, n
	return n
}

func (r *reader) byID(id string) *node {
	n, cached := r.ids[id]
	if !cached && id != "" && r.err == nil {
		n = r.decode(r.view.NodeByID(id))
		r.ids[id] = n
	}
	return n
}

func (r *reader) byPosition(at graph.Position) *node {
	n, cached := r.positions[at]
	if !cached && r.err == nil {
		n = r.decode(r.view.NodeAt(at))
		r.positions[at] = n
	}
	return n
}

// edges yields stored edges in commit order.
func (r *reader) edges(w graph.EdgeWalk) iter.Seq[graph.EdgeRecord] {
	return func(yield func(graph.EdgeRecord) bool) {
		if !r.spend(rowSteps, nil) {
			return
		}
		for e, err := range r.view.Edges(w) {
			if !r.spend(rowSteps, err) || !yield(e) {
				return
			}
		}
	}
}

// otherEnd returns the node that an edge of a walk leads to.
func (r *reader) otherEnd(e graph.EdgeRecord, incoming bool) *node {
	if incoming {
		return r.byPosition(e.From)
	}
	return r.byPosition(e.To)
}

// linkedNode is otherEnd, but with skipsNew it returns an empty node for one that has not been read.
func (r *reader) linkedNode(e graph.EdgeRecord, incoming bool) *node {
	at := e.To
	if incoming {
		at = e.From
	}
	if _, isRead := r.positions[at]; r.skipsNew && !isRead {
		return &node{ProvenanceNode: &pb.ProvenanceNode{}}
	}
	return r.byPosition(at)
}

// The directions of a stored edge.
const outgoing, incoming = false, true

// adjacent returns the nodes that a node's edges of one type lead to. Callers must not modify the result.
func (r *reader) adjacent(n *node, t pb.EdgeType, isIncoming bool) []*node {
	w := graph.EdgeWalk{Node: n.at, Type: t, Incoming: isIncoming}
	all, cached := r.adjacency[w]
	if !cached {
		for e := range r.edges(w) {
			if other := r.otherEnd(e, isIncoming); other != nil {
				all = append(all, other)
			}
		}
		r.adjacency[w] = all
	}
	if !r.spend(1+len(all), nil) {
		return nil
	}
	return all
}

// nodes yields the nodes of a walk whose type is wanted, without replays and judges' calls, which hold no text.
func (r *reader) nodes(w graph.Walk, wanted func(pb.NodeType) bool) iter.Seq[*node] {
	return func(yield func(*node) bool) {
		if !r.spend(rowSteps, nil) {
			return
		}
		for e, err := range r.view.Walk(w) {
			if !r.spend(rowSteps/10, err) {
				return
			}
			if !wanted(e.Type) {
				continue
			}
			if n := r.byPosition(e.Position); n != nil && !n.call.GetAside() && !yield(n) {
				return
			}
		}
	}
}
