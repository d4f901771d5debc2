package provenance

// This file adds the edges of a page of turns, and the nodes at their other ends. It never follows the edges that lead
// to an agent or a template, so the cost of a page does not depend on how often other sessions used that agent or
// template.

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// The values of SessionGraphNode.place.
const (
	placeTurn         = "turn"
	placeShared       = "shared"
	placeOtherPage    = "other_page"
	placeOtherSession = "other_session"
)

// readResult relates a response to a tool invocation whose result was new in its input.
const readResult = "read"

const (
	// maxNeighbours bounds the nodes that one relation of one node adds to the page.
	maxNeighbours = 12
	// A page has at most edgesPerNode times its node limit in edges, not counting the automatic edges between its own
	// nodes.
	edgesPerNode = 10
	// maxScan bounds the rows of one scan. Once the page has scanned maxPageScan rows, the bound is maxNeighbours.
	maxScan     = 1000
	maxPageScan = 5 * maxScan
	// maxNewMessages bounds the messages that are read at each end of a context.
	maxNewMessages = 32
	// maxResultLookBack bounds the earlier nodes that are read to find the previous answer.
	maxResultLookBack = 128
)

// A tie is an edge as seen from one of its ends. The other end has not been read: a stored edge gives its position, and
// a record gives its id.
type tie struct {
	relation string
	incoming bool
	record   graph.EdgeRecord
	otherAt  graph.Position
	otherID  string
}

// A shownNode is a node of the reply.
type shownNode struct {
	node  *node
	entry *pb.SessionGraphNode
	ties  []tie
}

type edgeKey struct {
	from, to *node
	relation string
	at       graph.Position
}

type sessionGraph struct {
	turnPage
	reply          *pb.SessionGraph
	shown          []*shownNode
	shownByNode    map[*node]*shownNode
	listed         map[edgeKey]bool
	scanned, bytes int
}

// newSessionGraph first chooses the nodes, and then lists every edge between them. The first page has the session's own edges.
func newSessionGraph(page turnPage, members []*node, isFirstPage bool) *pb.SessionGraph {
	g := &sessionGraph{
		turnPage: page, reply: &pb.SessionGraph{}, shownByNode: map[*node]*shownNode{}, listed: map[edgeKey]bool{},
	}
	for _, n := range members {
		g.show(n, placeTurn)
	}
	if isFirstPage && len(g.tiesOfSession()) > 0 {
		g.show(g.session, placeShared)
	}
	// Round 0 adds the neighbours of the page's own nodes. Round 1 adds the neighbours of the shared nodes among them,
	// such as the parent of a template. Round 2 only finds the ties of the nodes that were added last.
	expanded := 0
	for round := range 3 {
		pending := g.shown[expanded:]
		expanded = len(g.shown)
		for _, s := range pending {
			s.ties = g.tiesOf(s)
			if round < 2 {
				g.showNeighbours(s)
			}
		}
	}
	for _, s := range g.shown {
		for _, t := range s.ties {
			if !g.list(s, t) {
				s.entry.OmittedEdges++
			}
		}
	}
	return g.reply
}

func (g *sessionGraph) show(n *node, place string) {
	s := &shownNode{node: n, entry: &pb.SessionGraphNode{Node: n.ProvenanceNode, Place: place}}
	if n.parentID != "" && g.byID(n.parentID) != nil {
		s.entry.ParentId = n.parentID
	}
	g.shown = append(g.shown, s)
	g.shownByNode[n] = s
	g.reply.Nodes = append(g.reply.Nodes, s.entry)
	g.bytes += proto.Size(s.entry)
}

func (g *sessionGraph) showNeighbours(s *shownNode) {
	brought := map[string]int{}
	for _, t := range s.ties {
		isFull := len(g.shown) >= 3*g.maxNodes() || g.bytes > maxReplyBytes*3/4
		if isFull || brought[t.relation] == maxNeighbours {
			continue
		}
		other := g.byID(t.otherID)
		if t.otherAt != 0 {
			other = g.byPosition(t.otherAt)
		}
		if isDrawn(other) && g.shownByNode[other] == nil {
			brought[t.relation]++
			g.show(other, g.placeOf(other))
		}
	}
}

func isDrawn(n *node) bool { return n != nil && !stored.IsAside(n.call) }

// placeOf returns the place of a node that is not one of the page's own.
func (g *sessionGraph) placeOf(n *node) string {
	switch {
	case n.session != 0 && n.session != g.session.at:
		return placeOtherSession
	case isTurnType(n.Type):
		return placeOtherPage
	}
	return placeShared
}

// list adds an edge to the reply. It returns false if the edge is omitted because of a bound.
func (g *sessionGraph) list(s *shownNode, t tie) bool {
	other, wasRead := g.ids[t.otherID]
	if t.otherAt != 0 {
		other, wasRead = g.positions[t.otherAt]
	}
	if g.shownByNode[other] == nil {
		return wasRead && !isDrawn(other)
	}
	key := edgeKey{s.node, other, t.relation, t.record.Position}
	if t.incoming {
		key.from, key.to = key.to, key.from
	}
	if g.listed[key] {
		return true
	}
	isWithinTurns := t.record.Automatic && g.shownByNode[other].entry.Place == placeTurn
	isFull := len(g.listed) >= edgesPerNode*g.maxNodes() || g.bytes > maxReplyBytes
	if isFull && !isWithinTurns {
		return false
	}
	e := &pb.SessionGraphEdge{FromNodeId: key.from.Id, ToNodeId: key.to.Id, Relation: t.relation}
	if t.otherAt != 0 {
		edge, err := t.record.Edge()
		g.spend(0, err)
		e.Id = edge.GetId()
	}
	g.listed[key] = true
	g.reply.Edges = append(g.reply.Edges, e)
	g.bytes += proto.Size(e)
	return true
}

func (g *sessionGraph) tiesOf(s *shownNode) []tie {
	n := s.node
	switch {
	case n == g.session:
		return g.tiesOfSession()
	case s.entry.Place == placeTurn:
		ties := slices.Concat(g.storedTies(n, 0, outgoing), g.storedTies(n, 0, incoming))
		return slices.Concat(ties, parentTie(n, ties), g.inputTies(n), g.assumedResults(n), g.derivedMemories(n))
	case s.entry.Place != placeShared:
		return nil
	case n.session != 0:
		return g.derivedMemories(n)
	}
	// An edge from an agent or a template into a session belongs to that session's graph, which finds the edge from the
	// other end.
	return slices.DeleteFunc(g.storedTies(n, 0, outgoing), func(t tie) bool { return t.record.ToSession != 0 })
}

// tiesOfSession returns the ties of the session node. It asks only for REFERENCES edges, and so does not scan the
// BELONGS_TO edge of every member.
func (g *sessionGraph) tiesOfSession() []tie {
	n := g.session
	return slices.Concat(g.storedTies(n, references, outgoing), g.storedTies(n, references, incoming), g.derivedMemories(n))
}

// mayScan reports whether a scan that has read the given number of rows may read another, and counts that row. If the
// scan must stop, it marks the node as truncated.
func (g *sessionGraph) mayScan(n *node, rows int) bool {
	limit := maxScan
	if g.scanned >= maxPageScan {
		limit = maxNeighbours
	}
	if rows >= limit {
		n.Truncated = true
		return false
	}
	g.scanned++
	return true
}

// storedTies returns the stored edges of one type, or of all types for 0.
func (g *sessionGraph) storedTies(n *node, t pb.EdgeType, isIncoming bool) (ties []tie) {
	for e := range g.edges(graph.EdgeWalk{Node: n.at, Type: t, Incoming: isIncoming}) {
		if e.Type == pb.EdgeType_EDGE_TYPE_BELONGS_TO {
			continue
		}
		if !g.mayScan(n, len(ties)) {
			break
		}
		relation := strings.TrimPrefix(e.Type.String(), "EDGE_TYPE_")
		found := tie{relation: relation, incoming: isIncoming, record: e, otherAt: e.To}
		if isIncoming {
			found.otherAt = e.From
		}
		ties = append(ties, found)
	}
	return ties
}

// parentTie returns the tie to the prompt or the response that a node names, unless a stored edge says the same.
func parentTie(n *node, stored []tie) []tie {
	t, relation := respondsTo, "responds_to"
	if n.Type == toolType {
		t, relation = invokes, "invoked_by"
	}
	if n.parentID == "" || slices.ContainsFunc(stored, func(s tie) bool { return s.record.Type == t }) {
		return nil
	}
	return []tie{{relation: relation, otherID: n.parentID}}
}

// inputTies returns the system prompts, tool results, memories and documents of a call. A result or a memory in the
// history belongs to the call that first saw it.
func (g *sessionGraph) inputTies(n *node) (ties []tie) {
	added := map[[2]string]bool{}
	add := func(relation, id string) {
		if !added[[2]string{relation, id}] {
			added[[2]string{relation, id}] = true
			ties = append(ties, tie{relation: relation, otherID: id})
		}
	}
	for _, m := range g.newMessages(n) {
		if m.at != 0 && message.Role(m.Role).IsInstruction() {
			add(saw, m.Id)
		}
		if m.at != 0 && m.Type == toolType {
			add(readResult, m.Id)
		}
		for _, passage := range m.recalled {
			if mayHaveSeen(n, passage) {
				add("recalled", passage.NodeId)
			}
		}
	}
	for _, id := range n.call.GetMemoryIds() {
		if m := g.byID(id); m != nil && graph.Hidden(m.Type) { // any other node has a REFERENCES edge
			add("recalled", id)
		}
	}
	for _, use := range g.documentsOf(n) {
		add(retrieved, use.NodeId)
	}
	return ties
}

// assumedResults returns the tool results that a response without a recorded context is assumed to have read, as in
// [reader.assumedSeen]: those of the previous answer to its prompt. A failed call is no answer.
func (g *sessionGraph) assumedResults(n *node) []tie {
	if !needsInference(n) || n.parentID == "" {
		return nil
	}
	results := map[string][]tie{}
	passed := 0
	for earlier := range g.drawnTurns(graph.Walk{Session: n.session, From: n.place()}) {
		passed++
		hasEnded := earlier.Status == "success" || earlier.Status == "failed"
		switch {
		case earlier.Id == n.parentID || passed > maxResultLookBack:
			return nil
		case earlier.Type == toolType && hasEnded:
			results[earlier.parentID] = append(results[earlier.parentID], tie{relation: readResult, otherID: earlier.Id})
		case earlier.parentID == n.parentID && earlier.Status != "failed":
			return results[earlier.Id]
		}
	}
	return nil
}

// newMessages returns the instructions that begin the context of a response, and its messages after the last answer.
func (r *reader) newMessages(n *node) (messages []*node) {
	// collect reads a run from its end, and reports whether all of it was wanted.
	collect := func(run *pb.ContextRun, most int, wanted func(*pb.ContextEntry) bool) bool {
		id := run.LastEntryId
		for range run.Count {
			e := r.entryOf(n, id)
			if e == nil || !wanted(e.entry) || len(messages) == most {
				return false
			}
			messages = append(messages, r.messageOf(e))
			id = e.entry.ParentId
		}
		return true
	}
	for _, run := range n.call.GetContext() {
		if !collect(run, maxNewMessages, isInstruction) {
			break
		}
	}
	isNoAnswer := func(e *pb.ContextEntry) bool { return message.Role(e.Role) != message.Assistant }
	for _, run := range slices.Backward(n.call.GetContext()) {
		if !collect(run, 2*maxNewMessages, isNoAnswer) {
			break
		}
	}
	return messages
}

// derivedMemories returns the ties to the memories that name a node as their source.
func (g *sessionGraph) derivedMemories(n *node) (ties []tie) {
	rows := 0
	for at, err := range g.view.Lookup(0, graph.ReferenceKey(n.Id)) {
		if !g.spend(0, err) || !g.mayScan(n, rows) {
			break
		}
		rows++
		if m := g.byPosition(at); m != nil && slices.Contains(m.sourceIDs, n.Id) {
			ties = append(ties, tie{relation: "derived_from", incoming: true, otherID: m.Id})
		}
	}
	return ties
}
