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
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/matching"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// uses returns the id of n and the ids of the nodes that are needed to read it. Those of a call are its context entries
// and their messages, its tool definitions and parameters, its documents, its prompt and its tool invocations. It leaves
// out the nodes of other sessions. An id may repeat. The context comes before n, so the nodes can be copied in this order.
func uses(d *txn.Draft, session *txn.Session, n *pb.Node) (ids []string) {
	add := func(n *pb.Node) {
		ids = append(append(ids, n.GetId()), n.GetRecording().GetToolInvocationIds()...)
	}
	c := stored.Call(n)
	for _, e := range append(matching.TreeOf(d, session).UsedEntries(c), d.Node(c.GetToolsEntryId()), d.Node(c.GetParametersEntryId())) {
		add(d.Node(stored.Entry(e).GetNodeId()))
		add(e)
	}
	for _, use := range recorded.DocumentUses(n) {
		ids = append(ids, use.NodeId)
	}
	ids = append(ids, n.GetResponse().GetPromptId())
	add(n)
	for _, e := range edgesFrom(d, n.GetResponse().GetId()) {
		if e.Type == pb.EdgeType_EDGE_TYPE_INVOKES {
			ids = append(ids, e.ToNodeId)
		}
	}
	return slices.DeleteFunc(ids, func(id string) bool { return d.Node(id).GetSessionId() != session.ID })
}

func edgesFrom(d *txn.Draft, id string) (edges []*pb.Edge) {
	rec, found, err := d.View.NodeByID(id)
	if !d.OK(err) || !found {
		return nil
	}
	for e, err := range d.View.Edges(graph.EdgeWalk{Node: rec.Position}) {
		edge, decodeErr := e.Edge()
		if !d.OK(cmp.Or(err, decodeErr)) {
			return nil
		}
		edges = append(edges, edge)
	}
	return edges
}

// exclusive returns the sorted ids of the nodes that can leave the session with the nodes whose ids are in members.
// They are the members, the tool invocations of those that are responses, and every other node that a member uses and no
// remaining response or span does. An inferred response does not count as remaining, because it is not a call of its own.
func exclusive(d *txn.Draft, session *txn.Session, members map[string]bool) []string {
	only := map[string]bool{}
	for id := range members {
		for _, used := range uses(d, session, d.Node(id)) {
			only[used] = true
		}
	}
	for _, t := range []pb.NodeType{stored.ResponseType, stored.SpanType} {
		for n, err := range stored.Walk(d.View, graph.Walk{Session: session.Position, Type: t}) {
			if !d.OK(err) || members[n.Id] || n.Recording.GetInferred() {
				continue
			}
			for _, used := range uses(d, session, n.Node) {
				if !members[used] && !members[d.Node(used).GetToolInvocation().GetResponseId()] {
					delete(only, used)
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(only))
}

// Exclusive returns the nodes of a session whose ids are in members, the nodes that only they need (see exclusive), and
// the chunks of all their attachments. It returns no nodes if the session does not exist.
func Exclusive(snap *txn.Snapshot, sessionID string, members map[string]bool) (nodes []*pb.Node, err error) {
	d := snap.Draft()
	session := d.Session(sessionID)
	if session == nil {
		return nil, d.Err
	}
	for _, id := range exclusive(d, session, members) {
		nodes = append(append(nodes, d.Node(id)), chunksOf(d, d.Node(id))...)
	}
	return nodes, d.Err
}

// Readers returns the calls and spans of a session that need one of some nodes which is no call's own prompt or answer:
// a system message, a document, a tool invocation, a turn of a supplied history, or a chunk of one of these.
func Readers(snap *txn.Snapshot, sessionID string, nodes map[string]bool) (map[string]bool, error) {
	d := snap.Draft()
	session := d.Session(sessionID)
	if session == nil {
		return nil, d.Err
	}
	var calls []*pb.Node
	needed := maps.Clone(nodes)
	for _, t := range []pb.NodeType{stored.ResponseType, stored.SpanType} {
		for n, err := range stored.Walk(d.View, graph.Walk{Session: session.Position, Type: t}) {
			if d.OK(err) && !n.Recording.GetInferred() {
				calls = append(calls, n.Node)
				delete(needed, n.Id)
				delete(needed, n.GetResponse().GetPromptId())
			}
		}
	}
	isNeeded := func(id string) bool {
		return needed[id] || slices.ContainsFunc(chunksOf(d, d.Node(id)), func(chunk *pb.Node) bool { return needed[chunk.Id] })
	}
	ids := map[string]bool{}
	for _, n := range calls {
		if len(needed) > 0 && slices.ContainsFunc(uses(d, session, n), isNeeded) {
			ids[n.Id] = true
		}
	}
	return ids, d.Err
}

// Input returns the other nodes that are needed to read a response, with their chunks.
func Input(snap *txn.Snapshot, response *pb.Node) (nodes []*pb.Node, _ error) {
	d := snap.Draft()
	session := d.Session(response.SessionId)
	if session == nil {
		return nil, d.Err
	}
	for _, id := range uses(d, session, response) {
		if id != response.Id {
			nodes = append(append(nodes, d.Node(id)), chunksOf(d, d.Node(id))...)
		}
	}
	return nodes, d.Err
}

func chunksOf(d *txn.Draft, n *pb.Node) (chunks []*pb.Node) {
	for _, a := range n.GetRecording().GetAttachments() {
		for _, id := range a.ChunkIds {
			if chunk := d.Node(id); chunk != nil {
				chunks = append(chunks, chunk)
			}
		}
	}
	return chunks
}

// remove plans the removal of members of the session, without a cascade.
func remove(d *txn.Draft, session *txn.Session, ids ...string) {
	op := &logpb.Rearrange{SessionId: session.ID}
	for _, id := range ids {
		op.Removed = append(op.Removed, &logpb.RemovedNode{Id: id})
	}
	d.Rearrange(op)
}

// moveCall copies a call with its context into a new session, removes what only it needed from the old one, and returns
// the new session. The nodes get new ids, because a node cannot change its session.
func moveCall(d *txn.Draft, c *request.Prepared) (sessionID string) {
	from := d.Session(d.Newest(c.ChoiceKey(c.SpanID)).SessionId)
	responses := map[string]bool{}
	var used []string
	for choice := range recorded.MaxOutputs {
		n := d.Newest(recorded.ChoiceKey(c.TraceID, c.SpanID, choice))
		if n == nil {
			break
		}
		responses[n.Id] = true
		used = append(used, uses(d, from, n)...)
	}
	removed := exclusive(d, from, responses)
	to, refusal := routing.Create(d, &request.Prepared{Call: &request.Call{SessionMetadata: c.SessionMetadata}}, nil)
	if refusal != nil {
		return ""
	}
	routing.InheritPrivateMark(d, to, from)
	copyMembers(d, to, used, responses)
	remove(d, from, removed...)
	d.KeepTogether()
	return to.ID
}

// copyMembers copies nodes into the session. A response that is not among the calls becomes an inferred one.
func copyMembers(d *txn.Draft, session *txn.Session, ids []string, calls map[string]bool) {
	copies := map[string]string{}
	var originals []*pb.Node
	for _, id := range ids {
		if n := d.Node(id); n.Type == stored.DocumentType {
			copies[id] = copyDocument(d, session, n)
		} else if copies[id] == "" {
			for _, n := range append(chunksOf(d, n), n) {
				copies[n.Id] = txn.NewID()
				originals = append(originals, n)
			}
		}
	}
	copies[originals[0].SessionId] = session.ID
	rename := func(id *string) error {
		*id = cmp.Or(copies[*id], *id)
		return nil
	}
	lastPrompt := ""
	for _, old := range originals {
		n := d.Edit(old)
		for _, path := range append([]string{"id", "session_id", "recording.attachments.chunk_ids"}, stored.KindOf(n.Type).Identifiers...) {
			d.OK(stored.EditValues(n, path, rename))
		}
		if e := stored.Entry(n); e != nil {
			e.ParentId = copies[stored.Entry(old).ParentId]
		}
		if r := n.GetResponse(); r != nil && !calls[old.Id] {
			r.PromptId = copies[old.GetResponse().PromptId]
			r.TokenUsage = &pb.TokenUsage{}
			n.Recording.Call = nil
			n.Recording.Keys = nil
			n.Recording.Inferred = true
		}
		if step := d.Put(n, ""); n.Type == stored.PromptType {
			step.Follows = lastPrompt
			lastPrompt = n.Id
		}
		for _, e := range edgesFrom(d, old.Id) {
			if to := d.Node(e.ToNodeId); to != nil && graph.OutsideSessions(to) {
				d.Link(n.Id, to.Id, e.Type, e.Properties)
			}
		}
	}
}

// cleared returns what an erasure leaves of a span that others share.
func cleared(s *pb.StoredSpan) *pb.StoredSpan {
	rest := withoutTexts(s)
	rest.Name = s.Name
	rest.Model = s.Model
	rest.ScopeSpanId = ""
	rest.StatedUsage = nil
	rest.Warnings = []*pb.Warning{{Reason: "erased", Message: "the content was erased with one of the users of this trace"}}
	return rest
}

// PlanRemoval returns the writes that remove one member of a session. A chunk goes with its owner.
func PlanRemoval(snap *txn.Snapshot, id string) ([]*logpb.RecordWrite, error) {
	return planMember(snap, id, func(d *txn.Draft, n *pb.Node) {
		if n.Type != stored.ChunkType {
			detachSharers(d, n)
			remove(d, d.Session(n.SessionId), id)
		}
	})
}

// PlanRescue returns the writes that put a span into a session that is not erased, with or without its content.
func PlanRescue(snap *txn.Snapshot, id, sessionID string, withContent bool) ([]*logpb.RecordWrite, error) {
	return planMember(snap, id, func(d *txn.Draft, old *pb.Node) {
		n := proto.CloneOf(old)
		if !withContent {
			n.Recording.Span = cleared(stored.Span(old))
		}
		transferSpan(d, cmp.Or(d.Session(sessionID), d.Session(old.SessionId)), old, n)
	})
}

// planMember plans without a transaction, because a restore also erases offline.
func planMember(snap *txn.Snapshot, id string, plan func(*txn.Draft, *pb.Node)) (writes []*logpb.RecordWrite, err error) {
	d := snap.Draft()
	session := d.Session(d.Node(id).GetSessionId())
	if session != nil && !session.Held {
		plan(d, d.Node(id))
	}
	for _, step := range d.Steps {
		if n := step.GetCreate(); n != nil {
			for _, chunk := range stored.Attach(n, "", txn.NewID) {
				writes = append(writes, txn.Create(chunk))
			}
		}
		writes = append(writes, step.RecordWrite)
	}
	return writes, d.Err
}
