package check

import (
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// An edgeGroup accumulates the outgoing or the incoming edges of one node, which are consecutive in the index.
type edgeGroup struct {
	open     bool
	tenant   graph.Tenant
	incoming bool
	node     graph.Position
	edges    int64
	// types of the edges, in order.
	types []pb.EdgeType
	// uses counts the incoming automatic INSTANTIATES edges.
	uses int64
	// orders is the lowest value of a response's invocation counter that its edges allow.
	orders uint64
}

// adjacent adds an adjacency entry to the group. If the entry starts a new group, it first checks the previous one.
func (r *rules) adjacent(row store.AdjacentRow) {
	b := &r.edges
	sameGroup := b.tenant == row.Tenant && b.incoming == row.Incoming && b.node == row.Node
	if !b.open || !sameGroup {
		r.endOfEdges()
		*b = edgeGroup{open: true, tenant: row.Tenant, incoming: row.Incoming, node: row.Node, types: b.types[:0]}
	}
	b.edges++
	if len(b.types) == 0 || b.types[len(b.types)-1] != row.Type {
		b.types = append(b.types, row.Type)
	}
	if r.laterPass {
		return
	}
	used := row.Incoming && row.Type == pb.EdgeType_EDGE_TYPE_INSTANTIATES
	called := !row.Incoming && row.Type == pb.EdgeType_EDGE_TYPE_INVOKES
	if used || called {
		r.countEdge(row, used)
	}
}

// countEdge tallies an edge that must be reflected in its node's usage count or invocation counter.
func (r *rules) countEdge(row store.AdjacentRow, used bool) {
	rec, ok, err := r.sn.Whole(row.Tenant).EdgeAt(row.Edge)
	if err != nil || !ok || !rec.Automatic {
		return // a missing or unreadable edge is reported elsewhere
	}
	if used {
		r.edges.uses++
		return
	}
	e, err := rec.Edge()
	if err != nil {
		return
	}
	if order, err := strconv.ParseUint(e.Properties["invocation_order"], 10, 31); err == nil {
		r.edges.orders = max(r.edges.orders, order+1)
	}
}

// endOfEdges checks the group against its node.
func (r *rules) endOfEdges() {
	b := r.edges
	r.edges.open = false
	if !b.open {
		return
	}
	key := store.NodeKey(b.tenant, b.node)
	rec, ok, err := r.sn.Whole(b.tenant).NodeAt(b.node)
	var n *pb.Node
	if err == nil && ok {
		n, err = rec.Node()
	}
	switch {
	case err != nil:
		return // reported when the scan reads the row
	case !ok:
		r.fault(FaultEnds, key, "does not exist, but has %d edges", b.edges)
		return
	}
	r.references.Stored(referenceKey(refEndpoint, b.tenant, uint64(b.node), uint64(rec.Session), n.Id), b.edges)
	if r.laterPass {
		return
	}
	allowed, verb := graph.StartsAt, "starts"
	if b.incoming {
		allowed, verb = graph.LeadsTo, "ends"
	}
	for _, t := range b.types {
		if !allowed(t, n.Type) {
			r.fault(FaultEnds, key, "is %v, but %v %s there", n.Type, t, verb)
		}
	}
	if used := n.GetTemplate().GetUsageCount(); n.GetTemplate() != nil && used < b.uses {
		r.fault(FaultUses, key, "is a template with usage count %d, but %d prompts were instantiated from it", used, b.uses)
	}
	if b.orders > 0 {
		next, err := r.sn.Invocations(b.tenant, b.node)
		if err == nil && next < b.orders {
			r.fault(FaultUses, store.InvocationsKey(b.tenant, b.node), "has next invocation order %d, but a tool invocation has %d", next, b.orders-1)
		}
	}
}

// A memberGroup accumulates the members of one session, which are consecutive in the session index.
type memberGroup struct {
	open    bool
	tenant  graph.Tenant
	session graph.Position
	members int64
}

func (r *rules) member(row store.MemberRow) {
	f := &r.members
	if !f.open || f.tenant != row.Tenant || f.session != row.Session {
		r.endOfMembers()
		*f = memberGroup{open: true, tenant: row.Tenant, session: row.Session}
	}
	f.members++
}

// endOfMembers checks the group against its session.
func (r *rules) endOfMembers() {
	f := r.members
	r.members.open = false
	if !f.open {
		return
	}
	key := store.NodeKey(f.tenant, f.session)
	rec, ok, err := r.sn.Whole(f.tenant).NodeAt(f.session)
	var n *pb.Node
	if err == nil && ok {
		n, err = rec.Node()
	}
	switch {
	case err != nil:
	case !ok:
		r.fault(FaultMember, key, "does not exist, but has %d members", f.members)
	case n.Type != pb.NodeType_NODE_TYPE_SESSION:
		r.fault(FaultMember, key, "is %v, not a session, but has %d members", n.Type, f.members)
	default:
		r.references.Stored(referenceKey(refSession, f.tenant, uint64(f.session), 0, n.Id), f.members)
	}
}

// session checks the state of a session.
func (r *rules) session(row store.SessionRow) {
	t, s := row.Tenant, row.Record
	if r.laterPass {
		return
	}
	key := store.SessionKey(t, s.Position)
	if s.State < graph.SessionActive || s.State > graph.SessionArchived {
		r.fault(FaultSession, key, "has unknown state %d", s.State)
	}
	if s.State == graph.SessionArchived {
		if a, err := r.sn.Whole(t).Archive(s.Position); err == nil && a == nil {
			r.fault(FaultArchive, key, "is archived, but has no archival state")
		}
	}
	// A sweep removes a session's prompts before its state, so Tail may dangle under a tombstone.
	if s.Tail == 0 || r.tombstones[tombstoneKey{t, s.Position, true}] {
		return
	}
	rec, ok, err := r.sn.View(t).NodeAt(s.Tail)
	var n *pb.Node
	if err == nil && ok {
		n, err = rec.Node()
	}
	switch {
	case err != nil:
	case !ok:
		r.fault(FaultSession, key, "has its last prompt at position %d, which does not exist", s.Tail)
	case n.Type != pb.NodeType_NODE_TYPE_PROMPT || rec.Session != s.Position:
		r.fault(FaultSession, key, "has its last prompt at position %d, which is %v of session %d", s.Tail, n.Type, rec.Session)
	}
}

// remnants checks that a block of remnants is of an evicted session, or under a tombstone.
func (r *rules) remnants(key []byte, row store.NodeRow) {
	v, id := r.sn.Whole(row.Tenant), row.Node.GetRecording().GetArchivedFacts().GetSessionId()
	session, _, err := v.NodeByID(id)
	if err != nil || r.tombstones[tombstoneKey{row.Tenant, row.Record.Position, false}] {
		return
	}
	if state, _, err := v.Session(session.Position); err == nil && state.State != graph.SessionArchived {
		r.fault(FaultArchive, key, "has the facts of session %q, which is not archived", id)
	}
}

// archive checks the archival state of a session.
func (r *rules) archive(row store.ArchiveRow) {
	if r.laterPass {
		return
	}
	key := store.ArchiveKey(row.Tenant, row.Session)
	v := r.sn.Whole(row.Tenant)
	a := row.State
	if err := graph.CheckArchive(a); err != nil {
		r.fault(FaultArchive, key, "%v", err)
	}
	if a.Changed <= 0 || a.Changed > r.sys.Instant {
		r.fault(FaultArchive, key, "has commit timestamp %d, but the state is at %d", a.Changed, r.sys.Instant)
	}
	rec, ok, err := v.NodeAt(row.Session)
	var n *pb.Node
	if err == nil && ok {
		n, err = rec.Node()
	}
	if err != nil {
		return // reported when the scan reads the row
	}
	deleting := a.Step == logpb.ArchiveStep_ARCHIVE_STEP_DELETING
	if !ok && deleting {
		return // the session is deleted, and its archive has yet to be deleted from the vault
	}
	if n.GetSession() == nil || n.Id != a.SessionId {
		r.fault(FaultArchive, key, "belongs to %q, which does not exist", a.SessionId)
		return
	}
	state, ok, err := v.Session(row.Session)
	evicted := a.Step == logpb.ArchiveStep_ARCHIVE_STEP_REMOVED || a.Step == logpb.ArchiveStep_ARCHIVE_STEP_RESTORING
	hasState := err == nil && ok
	if hasState && !deleting && evicted != (state.State == graph.SessionArchived) {
		r.fault(FaultArchive, key, "is at %v, but the session has the state %d", a.Step, state.State)
	}
}

// tombstone checks a tombstone: its record must exist, and the rows that it records as swept must be gone.
func (r *rules) tombstone(row store.TombstoneRow) {
	t, d := row.Tenant, row.Tombstone
	r.tombstones[tombstoneKey{t, d.Position, d.Session}] = true
	if r.laterPass {
		return
	}
	key := store.NodeKey(t, d.Position)
	v := r.sn.Whole(t)
	rec, ok, err := v.NodeAt(d.Position)
	var n *pb.Node
	if err == nil && ok {
		n, err = rec.Node()
	}
	switch {
	case err != nil:
		return
	case !ok:
		r.fault(FaultTombstone, key, "has a tombstone but does not exist")
		return
	case d.Session != (n.Type == pb.NodeType_NODE_TYPE_SESSION):
		r.fault(FaultTombstone, key, "is %v, but has a tombstone of the wrong kind", n.Type)
		return
	case d.Session:
		err = r.sweptSession(key, v, d)
	default:
		err = r.sweptNode(key, v, d)
	}
	if err != nil {
		r.unreadable(key, err)
	}
}

// sweptSession checks the progress of a session's sweep, which removes members type by type, oldest first.
func (r *rules) sweptSession(key []byte, v graph.View, d graph.Tombstone) error {
	swept, current := graph.SweptPhases(d)
	for _, typ := range swept {
		if err := r.reportUnswept(key, v, graph.Walk{Session: d.Position, Type: typ}, d); err != nil {
			return err
		}
	}
	if current == 0 || d.Reached.Position == 0 {
		return nil
	}
	return r.reportUnswept(key, v, graph.Walk{Session: d.Position, Type: current, OldestFirst: true}, d)
}

// reportUnswept reports the first member that the sweep should have removed.
func (r *rules) reportUnswept(key []byte, v graph.View, w graph.Walk, d graph.Tombstone) error {
	for e, err := range v.Walk(w) {
		if err != nil {
			return err
		}
		reached := d.Reached
		winsTie := e.Time == reached.Time && e.Position > reached.Position
		isPastSweep := e.Time > reached.Time || winsTie
		if w.OldestFirst && isPastSweep {
			return nil
		}
		r.fault(FaultTombstone, key, "is swept up to %v in phase %d, but %v at position %d still exists", reached, d.Phase, e.Type, e.Position)
		return nil
	}
	return nil
}

// sweptNode checks the progress of a node's sweep, which removes outgoing edges before incoming ones.
func (r *rules) sweptNode(key []byte, v graph.View, d graph.Tombstone) error {
	for phase, incoming := range []bool{false, true} {
		if uint8(phase) > d.Phase || uint8(phase) == d.Phase && d.Reached.Position == 0 {
			return nil
		}
		for e, err := range v.Edges(graph.EdgeWalk{Node: d.Position, Incoming: incoming}) {
			if err != nil {
				return err
			}
			if uint8(phase) < d.Phase || e.Position <= d.Reached.Position {
				r.fault(FaultTombstone, key, "is swept up to edge %d in phase %d, but the edge at position %d still exists", d.Reached.Position, d.Phase, e.Position)
			}
			break
		}
	}
	return nil
}
