package graph

import (
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// MaxMergedNodes bounds a session that is merged into another, hidden nodes included, because one command moves them all.
const MaxMergedNodes = 2000

// ReasonNotRearranged refuses to merge or correct a session that is too large, or partly deleted or archived.
const ReasonNotRearranged = "NOT_REARRANGED"

func notRearranged(id string) error {
	return precondition(ReasonNotRearranged, "session", id, "Session %s is too large to rearrange, or is being deleted or archived", id)
}

// rearrange moves the members of one session into another, and removes duplicates. It is the one write that changes the
// session or the parent of a node (docs/internals/decisions.md, D18).
func (r *recordWriter) rearrange(m *logpb.Rearrange) error {
	into, err := r.enter(m.GetSessionId())
	if err == nil {
		err = r.checkNoHold(into.rec.Position)
	}
	if err == nil && m.FromSessionId != "" {
		if err = r.mergeSession(m.FromSessionId, into); err == nil {
			err = r.moveMemorySources(m.FromSessionId, into.id)
		}
	}
	if err == nil {
		err = r.detach(m.DetachedResponseId, into)
	}
	if err != nil {
		return err
	}
	for _, removed := range m.Removed {
		if err := r.removeMember(removed, into); err != nil {
			return err
		}
	}
	state, err := sessionState(r.Tx, into.rec.Position)
	if err == nil {
		state.Tail, err = r.tailWithout(NodeRecord{Session: into.rec.Position}, 0)
		r.Tx.PutSession(state)
	}
	return err
}

// mergeSession moves the members of a session into another, and deletes it.
func (r *recordWriter) mergeSession(id string, into nodeRef) error {
	from, _, err := r.writableSession(id)
	if err != nil {
		return err
	}
	at := from.rec.Position
	archive, err := r.Tx.Archive(at)
	if err != nil {
		return err
	}
	count, err := r.Tx.Unhidden().CountNodes(at, 0)
	if err != nil {
		return err
	}
	edges, err := r.Tx.CountSessionEdges(at)
	if err != nil {
		return err
	}
	tooLarge := count > MaxMergedNodes || edges > 2*MaxMergedNodes
	if archive != nil || tooLarge || at == into.rec.Position {
		return notRearranged(id)
	}
	var members []Position
	for e, err := range r.Tx.Walk(Walk{Session: at, OldestFirst: true}) {
		if err != nil {
			return err
		}
		if e.Position != at {
			members = append(members, e.Position)
		}
	}
	if int64(len(members)) != count-1 { // one is under a tombstone
		return notRearranged(id)
	}
	for _, member := range members {
		if err := r.move(member, into); err != nil {
			return err
		}
	}
	if err := r.handOver(from, into); err != nil {
		return err
	}
	r.Forget(from.rec.Created, from.rec.Ordinal)
	r.Tx.RemoveNode(from.rec)
	r.Tx.RemoveSession(at)
	r.Emit(closed(id, reasonDeleted), at)
	return nil
}

// allEdges returns the edges of a node. It refuses too many, and one that a legal hold protects.
func (r *recordWriter) allEdges(n nodeRef) ([]EdgeRecord, error) {
	edges, whole, err := r.edgesOf(r.Tx.Unhidden(), n.rec.Position, 2*MaxMergedNodes)
	if err == nil && !whole {
		err = notRearranged(n.session)
	}
	for i := 0; i < len(edges) && err == nil; i++ {
		err = r.checkNoHold(edges[i].FromSession, edges[i].ToSession)
	}
	return edges, err
}

// move puts a node into another session. It keeps its id, position and edges, and emits no second creation event.
func (r *recordWriter) move(at Position, into nodeRef) error {
	ref, err := r.nodeRefAt(at)
	if err != nil {
		return err
	}
	n, err := ref.rec.Node()
	if err != nil {
		return err
	}
	invocations, err := r.Tx.Invocations(at)
	if err != nil {
		return err
	}
	edges, err := r.allEdges(ref)
	if err != nil {
		return err
	}
	r.Tx.RemoveNode(ref.rec)
	ref.rec.Session = into.rec.Position
	ref.rec.Modified = r.Revision
	n.SessionId = into.id
	if p := n.GetPrompt(); p != nil {
		p.SessionId = into.id
	}
	r.Tx.PutNode(ref.rec, n)
	r.emitNode(pb.EventType_EVENT_TYPE_NODE_UPDATED, ref.rec, n)
	if invocations > 0 {
		r.Tx.SetInvocations(at, invocations)
	}
	for _, rec := range edges {
		e, err := rec.Edge()
		if err != nil {
			return err
		}
		r.Tx.RemoveEdge(rec)
		if rec.From == at {
			rec.FromSession = into.rec.Position
		}
		if rec.To == at {
			rec.ToSession = into.rec.Position
		}
		r.Tx.PutEdge(rec, e)
	}
	return nil
}

func (r *recordWriter) detach(responseID string, s nodeRef) error {
	n, ok, err := r.find(responseID, response, s)
	if !ok {
		return err
	}
	rec, e, err := r.firstAutoEdge(EdgeWalk{Node: n.rec.Position, Type: respondsTo})
	if err != nil || e == nil {
		return err
	}
	return r.removeEdge(r.Tx, rec)
}

func (r *recordWriter) removeMember(removed *logpb.RemovedNode, s nodeRef) error {
	n, err := r.endpoint(removed.GetId())
	if err != nil {
		return err
	}
	if n.rec.Session != s.rec.Position || n.typ == session {
		return invalid("removed", "%s is not a member of the session", n.id)
	}
	successor, _, err := r.find(removed.SuccessorId, n.typ, s)
	if err != nil {
		return err
	}
	if successor.typ != n.typ || successor.rec.Session != s.rec.Position || successor.id == n.id {
		successor = nodeRef{}
	}
	if err := r.handOver(n, successor); err != nil {
		return err
	}
	node, err := n.rec.Node()
	if err == nil {
		err = r.removeChunks(n.rec.Session, node.Recording, nil)
	}
	if err != nil {
		return err
	}
	return r.remove(r.Tx, n.rec, nil)
}

// handOver removes the edges of a node. If there is a successor, it gets those that do not lead to the node's parents.
func (r *recordWriter) handOver(n, successor nodeRef) error {
	edges, err := r.allEdges(n)
	if err != nil {
		return err
	}
	for _, rec := range edges {
		if err := r.removeEdge(r.Tx.Unhidden(), rec); err != nil {
			return err
		}
		outgoing := rec.From == n.rec.Position
		toParent := rec.Type == invokes
		if outgoing {
			toParent = rec.Type == belongsTo || rec.Type == respondsTo || rec.Type == follows
		}
		if successor.id == "" || (rec.Automatic && toParent) {
			continue
		}
		if outgoing {
			rec.From = successor.rec.Position
		}
		if rec.To == n.rec.Position {
			rec.To = successor.rec.Position
		}
		if err := r.relink(rec); err != nil {
			return err
		}
	}
	if n.typ != response || successor.id == "" {
		return nil
	}
	had, err := r.Tx.Invocations(n.rec.Position)
	if err != nil {
		return err
	}
	has, err := r.Tx.Invocations(successor.rec.Position)
	if had > has {
		r.Tx.SetInvocations(successor.rec.Position, had)
	}
	return err
}

// relink creates a removed edge again between the positions in rec, unless an end is deleted or such an edge exists.
func (r *recordWriter) relink(rec EdgeRecord) error {
	var ends [2]nodeRef
	for i, at := range []Position{rec.From, rec.To} {
		if _, ok, err := r.Tx.NodeAt(at); err != nil || !ok || rec.From == rec.To {
			return err
		}
		var err error
		if ends[i], err = r.nodeRefAt(at); err != nil {
			return err
		}
	}
	for other, err := range r.Tx.Edges(EdgeWalk{Node: rec.From, Type: rec.Type}) {
		if err != nil || other.To == rec.To {
			return err
		}
	}
	e, err := rec.Edge()
	if err != nil {
		return err
	}
	e.Id = r.NewID()
	e.FromNodeId = ends[0].id
	e.ToNodeId = ends[1].id
	r.putEdge(ends[0], ends[1], e, rec.Automatic)
	return nil
}
