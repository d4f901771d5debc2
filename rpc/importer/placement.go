package importer

// This file moves the records of a conversation into the sessions that have or take them.

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// A placement rewrites one graph, whose nodes have the ids of the stored ones already.
type placement struct {
	*Graph
	actions map[string]action
	// homes has the session of each node. It is "" for one that is archived or left out, to which nothing can refer.
	homes map[string]string
	// parents has the prompt of each response.
	parents map[string]string
}

func newPlacement(g *Graph, c *chain, actions map[string]action) *placement {
	p := &placement{Graph: g, actions: actions, homes: map[string]string{}, parents: map[string]string{}}
	for _, s := range c.sessions {
		for _, n := range s.Nodes {
			p.parents[n.ID] = n.Parent
			p.homes[n.ID] = s.ID
			if s.Archived {
				p.homes[n.ID] = ""
				actions[n.ID] = actionKeep
			}
		}
	}
	return p
}

func (p *placement) isNew(n *pb.Node) bool {
	_, placed := p.homes[n.Id]
	return !placed && n.GetSession() == nil && p.actions[n.Id] == actionSend
}

func (p *placement) omit(n *pb.Node) {
	p.homes[n.Id] = ""
	p.actions[n.Id] = actionOmit
}

// omitRemoved leaves out the new nodes that a removal covers, and returns their number. A node without a date has that of
// the node before it.
func (p *placement) omitRemoved(r removal) (count int) {
	date := stored.TimeOrZero(p.Nodes[0].GetSession().GetCreatedAt())
	for _, n := range p.Nodes[1:] {
		if f := records.FactsOf(n); f.Dated {
			date = time.Unix(0, f.Time)
		}
		if p.isNew(n) && r.covers(date) {
			p.omit(n)
			count++
		}
	}
	return count
}

// omitted returns the records that are left out, and the session if it has no others.
func (p *placement) omitted() Graph {
	g := Graph{Keyed: p.Keyed}
	isOmitted := func(id string) bool { return p.actions[id] == actionOmit }
	g.Nodes = slices.DeleteFunc(slices.Clone(p.Nodes), func(n *pb.Node) bool { return !isOmitted(n.Id) })
	if len(g.Nodes) == len(p.Nodes)-1 {
		return Graph{Keyed: p.Keyed, Nodes: p.Nodes, Edges: p.Edges}
	}
	g.Edges = slices.DeleteFunc(slices.Clone(p.Edges), func(e *pb.Edge) bool { return !isOmitted(e.FromNodeId) && !isOmitted(e.ToNodeId) })
	return g
}

// successor returns the session that takes the nodes from first on. It inherits the metadata of the one before it, so
// that filters, retention and erasure cover both.
func successor(previous *records.StoredSession, metadata map[string]string, first *pb.Node) *pb.Node {
	part := strconv.Itoa(previous.Part + 1)
	s := &pb.Session{Id: records.DeriveID("1", "successor", previous.Origin, part), IsActive: true, Metadata: map[string]string{
		records.OriginKey: previous.Origin, records.PartKey: part, recorded.PreviousSessionMetadata: previous.ID,
	}}
	if f := records.FactsOf(first); f.Dated {
		s.CreatedAt = timestamppb.New(time.Unix(0, f.Time))
	}
	for _, key := range append(subject.UserKeys(), records.FormatKey, records.VersionKey) { // these must fit
		if metadata[key] != "" {
			s.Metadata[key] = metadata[key]
		}
	}
	maps.Copy(s.Metadata, stored.PrivateMarkOf(previous.Metadata))
	maps.Copy(s.Metadata, stored.PrivateMarkOf(metadata))
	recorded.AddMissing(s.Metadata, metadata)
	recorded.AddMissing(s.Metadata, previous.Metadata)
	delete(s.Metadata, graph.ArchiveKey)
	keys := [][]byte{recorded.SuccessorKey(previous.ID)}
	if previous.ID != previous.Origin {
		keys = append(keys, recorded.SuccessorKey(previous.Origin))
	}
	n := sessionNode(s)
	n.Recording = &pb.Recording{Keys: keys}
	return n
}

func sessionNode(s *pb.Session) *pb.Node {
	return &pb.Node{Id: s.Id, Type: pb.NodeType_NODE_TYPE_SESSION, NodeData: &pb.Node_Session{Session: s}}
}

// keepIdentifiers removes the metadata that may describe erased messages, such as a title.
func (p *placement) keepIdentifiers() {
	maps.DeleteFunc(p.Nodes[0].GetSession().Metadata, func(key, value string) bool {
		isMark := key == stored.MemoryMetadata && stored.IsMemoryOff(value)
		return !isMark && value != p.conversation.ID && value != p.conversation.User() && !strings.HasPrefix(key, "import_")
	})
}

// moveTo puts the new nodes into a session. It returns the number of new tool calls whose response is not in there.
func (p *placement) moveTo(session *pb.Node) (orphans int) {
	own := p.sessionID()
	members := p.Nodes[1:]
	p.Nodes = []*pb.Node{session}
	for _, n := range members {
		if call := n.GetToolInvocation(); p.isNew(n) && call != nil && p.homes[call.ResponseId] != session.Id {
			p.omit(n)
			orphans++
		}
		if p.isNew(n) {
			if r := n.GetResponse(); r != nil && p.homes[r.PromptId] != session.Id {
				r.PromptId = p.opening(r)
			}
			p.homes[n.Id] = session.Id
			p.parents[n.Id] = n.GetResponse().GetPromptId()
		}
		n.SessionId = p.homes[n.Id]
		if prompt := n.GetPrompt(); prompt != nil {
			prompt.SessionId = n.SessionId
		} else if r := n.GetResponse(); r != nil {
			r.PromptId = p.parents[n.Id]
		}
		p.Nodes = append(p.Nodes, n)
	}
	p.moveEdges(own)
	return orphans
}

// opening returns the id of the placeholder for a prompt that is in another session, and adds it if it is new.
func (p *placement) opening(r *pb.ResponseNode) string {
	session := p.sessionID()
	id := records.DeriveID("1", "start", session)
	if p.homes[id] != "" {
		return id
	}
	p.homes[id] = session
	p.Nodes = append(p.Nodes, &pb.Node{
		Id: id, Type: pb.NodeType_NODE_TYPE_PROMPT, SessionId: session,
		NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{
			Id: id, SessionId: session, Content: records.StartText, Timestamp: r.Timestamp,
			Metadata: &pb.PromptMetadata{Model: r.Metadata.Model, Custom: map[string]string{"synthetic": "true"}},
		}},
	})
	p.Edges = append(p.Edges, withEdgeID(&pb.Edge{Type: pb.EdgeType_EDGE_TYPE_BELONGS_TO, FromNodeId: id, ToNodeId: session}))
	return id
}

// moveEdges keeps the edges within a session that is not archived, and the agents and templates that they reach.
func (p *placement) moveEdges(ownSession string) {
	var kept []*pb.Edge
	linked := map[string]bool{}
	for _, e := range p.Edges {
		from, fromMember := p.homes[e.FromNodeId]
		if e.ToNodeId == ownSession {
			e.ToNodeId = from
		} else if e.Type == pb.EdgeType_EDGE_TYPE_RESPONDS_TO {
			e.ToNodeId = p.parents[e.FromNodeId]
		}
		to, toMember := p.homes[e.ToNodeId]
		fromUnplaced := fromMember && from == ""
		toUnplaced := toMember && to == ""
		crossesSessions := fromMember && toMember && from != to
		switch {
		case fromUnplaced, toUnplaced, crossesSessions:
			continue
		}
		kept = append(kept, withEdgeID(e))
		linked[e.FromNodeId] = true
		linked[e.ToNodeId] = true
	}
	p.Edges = kept
	p.Shared = slices.DeleteFunc(p.Shared, func(n *pb.Node) bool { return !linked[n.Id] })
}

// withEdgeID gives an edge the id that its type and its ends imply.
func withEdgeID(e *pb.Edge) *pb.Edge {
	e.Id = records.EdgeSpec{Kind: e.Type, From: records.Ref{ID: e.FromNodeId}, To: records.Ref{ID: e.ToNodeId}}.ID()
	return e
}

// place rewrites a graph and its actions for a chain, which may be empty, and for its last removal. It returns
// false if all of the graph is refused.
func (m *merger) place(g *sourcedGraph, c *chain, actions map[string]action, removed removal) bool {
	p := newPlacement(&g.Graph, c, actions)
	last := records.SessionOf(g.Nodes[0])
	if c.sessions != nil {
		last = c.last()
	}
	// If the server has no facts of an archived session, it is unknown which messages are new.
	needsSuccessor := last.Archived && len(last.Nodes) > 0
	erased := 0
	if !removed.at.IsZero() {
		erased = p.omitRemoved(removed)
	}
	if erased > 0 {
		problem := g.problem("%s, and %s %s not dated after that", removed, plural.Count(erased, "message"), plural.Choose(erased, "is", "are"))
		problem.Kind = KindErased
		m.problem(problem)
		m.uncount(p.omitted())
		p.keepIdentifiers()
		needsSuccessor = needsSuccessor || c.sessions == nil
	}
	first := slices.IndexFunc(g.Nodes, p.isNew)
	session := sessionNode(&pb.Session{Id: last.ID})
	switch {
	case needsSuccessor && first >= 0:
		session = successor(last, g.Nodes[0].GetSession().Metadata, g.Nodes[first])
	case c.sessions == nil:
		return erased == 0
	case !needsSuccessor && erased == 0 && last.ID == g.sessionID():
		return true
	default:
		actions[last.ID] = actionKeep
	}
	if orphans := p.moveTo(session); orphans > 0 {
		m.problem(g.problem("%s %s to answers in an earlier session of the conversation",
			plural.Count(orphans, "new tool call"), plural.Choose(orphans, "belongs", "belong")))
	}
	return true
}
