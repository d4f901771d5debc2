package record

// This file takes single calls and spans out of a session whose other members stay.

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// uses returns the ids of a member of the current session and of the nodes that it needs, each after what it refers to.
func (p *planner) uses(n *pb.Node) (ids []string) {
	add := func(n *pb.Node) {
		ids = append(append(ids, n.GetId()), n.GetRecording().GetToolInvocationIds()...)
	}
	c := stored.Call(n)
	for _, e := range append(p.usedEntries(c), p.Node(c.GetToolsEntryId()), p.Node(c.GetParametersEntryId())) {
		add(p.Node(stored.Entry(e).GetNodeId()))
		add(e)
	}
	for _, use := range recorded.DocumentUses(n) {
		ids = append(ids, use.NodeId)
	}
	ids = append(ids, n.GetResponse().GetPromptId())
	add(n)
	for _, e := range p.edgesFrom(n.GetResponse().GetId()) {
		if e.Type == pb.EdgeType_EDGE_TYPE_INVOKES {
			ids = append(ids, e.ToNodeId)
		}
	}
	return slices.DeleteFunc(ids, func(id string) bool { return p.Node(id).GetSessionId() != p.current.ID })
}

func (p *planner) edgesFrom(id string) (edges []*pb.Edge) {
	rec, found, err := p.View.NodeByID(id)
	if !p.OK(err) || !found {
		return nil
	}
	for e, err := range p.View.Edges(graph.EdgeWalk{Node: rec.Position}) {
		edge, decodeErr := e.Edge()
		if !p.OK(cmp.Or(err, decodeErr)) {
			return nil
		}
		edges = append(edges, edge)
	}
	return edges
}

// exclusive returns some members of the current session, with the nodes that no other call or span needs.
func (p *planner) exclusive(members map[string]bool) []string {
	only := map[string]bool{}
	for id := range members {
		for _, used := range p.uses(p.Node(id)) {
			only[used] = true
		}
	}
	for _, t := range []pb.NodeType{stored.ResponseType, stored.SpanType} {
		for n, err := range stored.Walk(p.View, graph.Walk{Session: p.current.position, Type: t}) {
			if !p.OK(err) || members[n.Id] || n.Recording.GetInferred() {
				continue
			}
			for _, used := range p.uses(n.Node) {
				if !members[used] && !members[p.Node(used).GetToolInvocation().GetResponseId()] {
					delete(only, used)
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(only))
}

// Exclusive returns some members of a session, with the nodes that no other call or span needs and their chunks.
func Exclusive(snap *txn.Snapshot, sessionID string, members map[string]bool) (nodes []*pb.Node, err error) {
	p := newPlanner(nil, snap)
	p.current = p.session(sessionID)
	if p.current == nil {
		return nil, p.Err
	}
	for _, id := range p.exclusive(members) {
		nodes = append(append(nodes, p.Node(id)), p.chunksOf(p.Node(id))...)
	}
	return nodes, p.Err
}

func (p *planner) chunksOf(n *pb.Node) (chunks []*pb.Node) {
	for _, a := range n.GetRecording().GetAttachments() {
		for _, id := range a.ChunkIds {
			if chunk := p.Node(id); chunk != nil {
				chunks = append(chunks, chunk)
			}
		}
	}
	return chunks
}

// remove plans the removal of members of the current session, without a cascade.
func (p *planner) remove(ids ...string) {
	op := &logpb.Rearrange{SessionId: p.current.ID}
	for _, id := range ids {
		op.Removed = append(op.Removed, &logpb.RemovedNode{Id: id})
	}
	p.add(&logpb.RecordWrite{Operation: &logpb.RecordWrite_Rearrange{Rearrange: op}})
}

// moveCall copies a call with its context into a new session, removes what only it needed from the old one, and returns
// the new session. The nodes get new ids, because none can change its session.
func (p *planner) moveCall(c *call) (sessionID string) {
	from := p.session(p.newest(spanKey(c, c.SpanID)).SessionId)
	p.current = from
	responses := map[string]bool{}
	var used []string
	for choice := range recorded.MaxOutputs {
		n := p.newest(recorded.ChoiceKey(c.TraceID, c.SpanID, choice))
		if n == nil {
			break
		}
		responses[n.Id] = true
		used = append(used, p.uses(n)...)
	}
	removed := p.exclusive(responses)
	if p.createSession(&call{Call: &Call{SessionMetadata: c.SessionMetadata}}, nil) != nil {
		return ""
	}
	sessionID = p.current.ID
	p.copyMembers(used, responses)
	p.current = from
	p.remove(removed...)
	for _, w := range p.writes {
		w.Continued = true
	}
	return sessionID
}

// copyMembers copies nodes into the current session. A response that is not among the calls becomes an inferred one.
func (p *planner) copyMembers(ids []string, calls map[string]bool) {
	copies := map[string]string{}
	var originals []*pb.Node
	for _, id := range ids {
		if n := p.Node(id); n.Type == stored.DocumentType {
			copies[id] = p.copyDocument(n)
		} else if copies[id] == "" {
			for _, n := range append(p.chunksOf(n), n) {
				copies[n.Id] = txn.NewID()
				originals = append(originals, n)
			}
		}
	}
	copies[originals[0].SessionId] = p.current.ID
	rename := func(id *string) error {
		*id = cmp.Or(copies[*id], *id)
		return nil
	}
	lastPrompt := ""
	for _, old := range originals {
		n := p.edit(old)
		for _, path := range append([]string{"id", "session_id", "recording.attachments.chunk_ids"}, stored.KindOf(n.Type).Identifiers...) {
			p.OK(stored.EditValues(n, path, rename))
		}
		if e := stored.Entry(n); e != nil {
			e.ParentId = copies[stored.Entry(old).ParentId]
		}
		if r := n.GetResponse(); r != nil && !calls[old.Id] {
			r.PromptId = copies[old.GetResponse().PromptId]
			r.TokenUsage = &pb.TokenUsage{}
			n.Recording.Call, n.Recording.Keys = nil, nil
			n.Recording.Inferred = true
		}
		if step := p.put(n, ""); n.Type == stored.PromptType {
			step.Follows = lastPrompt
			lastPrompt = n.Id
		}
		for _, e := range p.edgesFrom(old.Id) {
			if to := p.Node(e.ToNodeId); to != nil && graph.OutsideSessions(to) {
				p.link(n.Id, to.Id, e.Type, e.Properties)
			}
		}
	}
}

// cleared returns what an erasure leaves of a span that others share.
func cleared(s *pb.StoredSpan) *pb.StoredSpan {
	rest := withoutTexts(s)
	rest.Name, rest.Model = s.Name, s.Model
	rest.ScopeSpanId = ""
	rest.Warnings = []*pb.Warning{{Reason: "erased", Message: "the content was erased with one of the users of this trace"}}
	return rest
}

// PlanRemoval returns the writes that remove one member of a session. A chunk goes with its owner.
func PlanRemoval(snap *txn.Snapshot, id string) ([]*logpb.RecordWrite, error) {
	return planMember(snap, id, func(p *planner, n *pb.Node) {
		if n.Type != stored.ChunkType {
			p.detachSharers(n)
			p.remove(id)
		}
	})
}

// PlanRescue returns the writes that put a span into a session that is not erased, with or without its content.
func PlanRescue(snap *txn.Snapshot, id, sessionID string, withContent bool) ([]*logpb.RecordWrite, error) {
	return planMember(snap, id, func(p *planner, old *pb.Node) {
		n := proto.CloneOf(old)
		if !withContent {
			n.Recording.Span = cleared(stored.Span(old))
		}
		p.current = cmp.Or(p.session(sessionID), p.current)
		p.transferSpan(old, n)
	})
}

// planMember plans without a transaction, because a restore also erases offline.
func planMember(snap *txn.Snapshot, id string, plan func(*planner, *pb.Node)) (writes []*logpb.RecordWrite, err error) {
	p := newPlanner(nil, snap)
	p.current = p.session(p.Node(id).GetSessionId())
	if p.current != nil && !p.current.held {
		plan(p, p.Node(id))
	}
	for _, step := range p.writes {
		if n := step.GetCreate(); n != nil {
			for _, chunk := range stored.Attach(n, "", txn.NewID) {
				writes = append(writes, txn.Create(chunk))
			}
		}
		writes = append(writes, step.RecordWrite)
	}
	return writes, p.Err
}
