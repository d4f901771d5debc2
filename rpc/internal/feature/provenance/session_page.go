package provenance

// This file finds the turns of a page of a session's graph. session_graph.go adds their edges.

import (
	"cmp"
	"context"
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// Bounds of a page.
const (
	defaultTurns, maxTurns = 10, 100
	nodesPerTurn           = 12
	// maxCallLookBack bounds how many earlier nodes are read to find the beginning of a node's call.
	maxCallLookBack = 8
)

func isTurnType(t pb.NodeType) bool { return t == promptType || t == responseType || t == toolType }

// drawnTurns yields the prompts, responses and tool invocations of a walk that belong to the conversation.
func (r *reader) drawnTurns(w graph.Walk) iter.Seq[*node] {
	return func(yield func(*node) bool) {
		for n := range r.nodes(w, isTurnType) {
			if isDrawn(n) && !yield(n) {
				return
			}
		}
	}
}

// GetSessionGraph returns a page of a session's graph.
func (s *Service) GetSessionGraph(ctx context.Context, req *pb.GetSessionGraphRequest) (*pb.SessionGraph, error) {
	id, err := graph.CheckSessionID("session_id", req.GetSessionId())
	if err != nil {
		return nil, err
	}
	turns := cmp.Or(int(req.GetLimit()), defaultTurns)
	if turns < 0 || turns > maxTurns {
		return nil, graph.Invalidf("limit", "is %d, must be 1 to %d", turns, maxTurns)
	}
	if n := len(req.GetNodeId()); n > graph.MaxNameBytes {
		return nil, graph.Invalidf("node_id", "is %d bytes, at most %d", n, graph.MaxNameBytes)
	}
	defer s.Graph.TimeRead()()
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	r := newUnboundedReader(recorded.WithRemnants(st.Graph))
	page := turnPage{reader: r, session: r.byID(id), turns: turns}
	if page.session == nil || page.session.Type != sessionType {
		return nil, cmp.Or(r.err, stored.NotFound("session", "Session", id))
	}
	state, _, err := st.Graph.Session(page.session.at)
	if err != nil {
		return nil, err
	}
	if state.State == graph.SessionArchived {
		return &pb.SessionGraph{Archived: true}, nil
	}
	tokens := st.PageTokens(req, "node_id")
	from, err := tokens.Cursor(req.GetPageToken())
	if req.GetPageToken() == "" && req.GetNodeId() != "" {
		from, err = page.cursorOfCall(req.GetNodeId())
	}
	if err != nil {
		return nil, err
	}
	members, next := page.read(from)
	previous := page.previous(from)
	isFirstPage := previous == nil
	reply := newSessionGraph(page, members, isFirstPage)
	reply.NextPageToken = tokens.Token(next)
	reply.PreviousPageToken = tokens.Token(previous)
	if r.err != nil {
		return nil, r.err
	}
	return reply, nil
}

// A turnPage divides the prompts, responses and tool invocations of a session into pages.
type turnPage struct {
	*reader
	session *node
	turns   int
}

func (p turnPage) maxNodes() int { return p.turns * nodesPerTurn }

// cursorBefore returns the cursor at which a walk from the oldest node yields a place next.
func cursorBefore(at graph.Place) *graph.Place {
	return &graph.Place{Time: at.Time, Position: at.Position - 1}
}

// read returns the nodes of the page after a cursor, and the cursor of the next page or nil.
func (p turnPage) read(from *graph.Place) (members []*node, next *graph.Place) {
	prompts := 0
	bytes := 0
	for n := range p.drawnTurns(graph.Walk{Session: p.session.at, OldestFirst: true, From: from}) {
		if n.Type == promptType {
			prompts++
		}
		if prompts > p.turns || len(members) == p.maxNodes() || bytes > maxReplyBytes/2 {
			return members, cursorBefore(*n.place())
		}
		members = append(members, n)
		bytes += proto.Size(n.ProvenanceNode)
	}
	return members, nil
}

// previous returns the cursor of the page that ends at the cursor from, or nil if there is no earlier page.
func (p turnPage) previous(from *graph.Place) (cursor *graph.Place) {
	if from == nil {
		return nil
	}
	end := &graph.Place{Time: from.Time, Position: from.Position + 1}
	prompts := 0
	count := 0
	for n := range p.drawnTurns(graph.Walk{Session: p.session.at, From: end}) {
		cursor = cursorBefore(*n.place())
		count++
		if n.Type == promptType {
			prompts++
		}
		if prompts == p.turns || count == p.maxNodes() {
			break
		}
	}
	return cursor
}

// cursorOfCall returns the cursor of the page that begins with the call of a node.
func (p turnPage) cursorOfCall(id string) (*graph.Place, error) {
	first := p.byID(id)
	if first == nil || first.session != p.session.at {
		return nil, cmp.Or(p.err, stored.NotFound("node", "Node", id))
	}
	if !isTurnType(first.Type) {
		return nil, nil
	}
	passed := 0
	for n := range p.drawnTurns(graph.Walk{Session: p.session.at, From: first.place()}) {
		passed++
		isOfOtherCall := n.Id != first.parentID && (n.Type != toolType || first.Type != toolType)
		if isOfOtherCall || passed > maxCallLookBack {
			break
		}
		if n.Id == first.parentID {
			first = n
		}
	}
	return cursorBefore(*first.place()), nil
}
