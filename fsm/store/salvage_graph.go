//go:build !wasip1

package store

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// salvageHold is the reason of the legal hold that replaces one which may be lost.
const salvageHold = "placed by a salvage: this session's legal hold or archival state may be lost"

// subjectDigestBytes is the length of a subject digest. One of zeros stands for lost values of any key, so an erasure by
// metadata reports its session as unmatched.
const subjectDigestBytes = 24

// graphCopy copies the graph of one tenant. It writes through a Tx, which rebuilds the indexes and counters.
type graphCopy struct {
	*salvageCopy
	tenant graph.Tenant
	name   string
	old    *View
	// orphans holds the sessions whose own node is lost, but not all else of them.
	orphans map[graph.Position]*pb.Session
	// creations holds the creation events of the sessions whose node is lost, by id.
	creations map[string]*logpb.StoredEvent
}

func (c *salvageCopy) addGraph(t graph.Tenant, name string) {
	c.graphs[t] = &graphCopy{
		salvageCopy: c, tenant: t, name: name, old: c.from.Whole(t),
		orphans: map[graph.Position]*pb.Session{}, creations: map[string]*logpb.StoredEvent{},
	}
}

func (g *graphCopy) tx() *Tx { return g.batch.Tx(g.tenant) }

func (g *graphCopy) mayHaveLost(kind byte) bool { return g.gaps.overlap(tenantKey(g.tenant, kind, 0)) }

// eachAt calls fn with the readable rows of a kind that is keyed by position.
func (g *graphCopy) eachAt(kind byte, fn func(at graph.Position, value []byte) error) error {
	return g.each(tenantKey(g.tenant, kind, 0), func(key, value []byte) error {
		at, err := place(key)
		if err != nil {
			return err
		}
		return fn(graph.Position(at), value)
	})
}

// has reports whether the copy has a node.
func (g *graphCopy) has(at graph.Position) (bool, error) {
	_, _, ok, err := g.tx().node(at)
	return ok, err
}

// metered runs a write, and adds the size of its records to the tenant's counter.
func (g *graphCopy) metered(write func(*Tx)) {
	before := g.batch.recordBytes
	write(g.tx())
	if g.tenant != graph.DefaultTenant {
		g.batch.addCounter(storedBytesKey(g.tenant), g.batch.recordBytes-before)
	}
}

// eachNode calls fn with the readable nodes of the types that it wants.
func (g *graphCopy) eachNode(wants func(pb.NodeType) bool, fn func(graph.NodeRecord, *pb.Node) error) error {
	return g.eachAt(kindNode, func(at graph.Position, value []byte) error {
		rec, typ, err := decodeNode(value, at)
		if err != nil || !wants(typ) {
			return err
		}
		n, err := rec.Node()
		if err != nil {
			return err
		}
		return fn(rec, n)
	})
}

func isSession(t pb.NodeType) bool  { return t == pb.NodeType_NODE_TYPE_SESSION }
func isRemnants(t pb.NodeType) bool { return t == pb.NodeType_NODE_TYPE_ARCHIVED_FACTS }

// nodes copies all nodes but the remnants of archived sessions.
func (g *graphCopy) nodes() error {
	return g.eachNode(func(t pb.NodeType) bool { return !isRemnants(t) }, func(rec graph.NodeRecord, n *pb.Node) error {
		g.metered(func(x *Tx) { x.PutNode(rec, n) })
		return g.noteOrphan(rec.Session, &pb.Session{Id: n.SessionId, CreatedAt: n.CreatedAt})
	})
}

// noteOrphan remembers what is known of a session if its node is lost.
func (g *graphCopy) noteOrphan(at graph.Position, s *pb.Session) error {
	if at == 0 || g.orphans[at] != nil {
		return nil
	}
	_, _, readable, err := g.old.node(at)
	if !readable {
		g.orphans[at] = s
	}
	return err
}

// finish copies all that depends on the nodes, and reports the losses.
func (g *graphCopy) finish() error {
	for _, step := range []func() error{g.archives, g.replaceOrphans, g.remnants, g.edges, g.tombstones, g.sessions} {
		if err := step(); err != nil {
			return err
		}
	}
	return g.reportLostNodes()
}

func (g *graphCopy) archives() error {
	return g.eachAt(kindArchive, func(at graph.Position, value []byte) error {
		a, err := decodeMessage[logpb.ArchiveState](value)
		if err != nil {
			return err
		}
		g.tx().PutArchive(at, a)
		if a.Step == logpb.ArchiveStep_ARCHIVE_STEP_DELETING { // the row outlives a deleted session
			return nil
		}
		created := cmp.Or(a.Session.GetCreatedAt(), graph.Timestamp(a.Changed))
		return g.noteOrphan(at, &pb.Session{Id: a.SessionId, CreatedAt: created, Metadata: a.Session.GetMetadata()})
	})
}

// replaceOrphans stores new nodes for sessions whose own are lost, so that their members stay readable.
func (g *graphCopy) replaceOrphans() error {
	revision := g.batch.System().revision()
	for _, at := range slices.Sorted(maps.Keys(g.orphans)) {
		s := g.orphans[at]
		if s.Metadata == nil {
			s.Metadata = g.creations[s.Id].GetDetail().GetMetadata()
		}
		delete(g.creations, s.Id)
		rec := graph.NodeRecord{Position: at, Session: at, Created: revision, Modified: revision, Ordinal: graph.Untold}
		n := &pb.Node{
			Id: s.Id, Type: pb.NodeType_NODE_TYPE_SESSION, CreatedAt: s.CreatedAt, SessionId: s.Id,
			NodeData: &pb.Node_Session{Session: s},
		}
		g.metered(func(x *Tx) { x.PutNode(rec, n) })
		g.losses.Warn("partial sessions may have lost their key and metadata, which select their retention policy and subject")
	}
	return nil
}

// isEvicted reports whether only the archive has the members of a session.
func isEvicted(a *logpb.ArchiveState) bool {
	return a.GetStep() == logpb.ArchiveStep_ARCHIVE_STEP_REMOVED || a.GetStep() == logpb.ArchiveStep_ARCHIVE_STEP_RESTORING
}

// remnants copies the remnants of the sessions that are still known to be archived.
func (g *graphCopy) remnants() error {
	return g.eachNode(isRemnants, func(rec graph.NodeRecord, n *pb.Node) error {
		session, _, err := g.tx().NodeByID(n.GetRecording().GetArchivedFacts().GetSessionId())
		if err != nil {
			return err
		}
		a, err := g.old.Archive(session.Position)
		if isEvicted(a) || !g.losses.Incomplete {
			g.metered(func(x *Tx) { x.PutNode(rec, n) })
		}
		return err
	})
}

// edges copies the invocation counters, vectors and edges whose nodes exist.
func (g *graphCopy) edges() error {
	for _, kind := range []byte{kindInvocations, kindVector} {
		err := g.eachAt(kind, func(at graph.Position, value []byte) error {
			ok, err := g.has(at)
			if ok {
				g.batch.rows.set(positionKey(g.tenant, kind, at), value)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return g.eachAt(kindEdge, g.edge)
}

func (g *graphCopy) edge(at graph.Position, value []byte) error {
	rec, err := decodeEdge(value, at)
	if err != nil {
		return err
	}
	for _, end := range []graph.Position{rec.From, rec.To} {
		if ok, err := g.has(end); !ok {
			return err
		}
	}
	e, err := rec.Edge()
	if err != nil {
		return err
	}
	g.metered(func(x *Tx) { x.PutEdge(rec, e) })
	order, err := strconv.ParseUint(e.Properties["invocation_order"], 10, 31)
	if err != nil || !rec.Automatic || e.Type != pb.EdgeType_EDGE_TYPE_INVOKES {
		return nil
	}
	next, err := g.tx().Invocations(rec.From)
	g.tx().SetInvocations(rec.From, max(next, uint32(order)+1))
	return err
}

func (g *graphCopy) tombstones() error {
	return g.each(tombstonePrefix(g.tenant), func(key, value []byte) error {
		d, err := decodeTombstone(value)
		if err != nil {
			return err
		}
		ok, err := g.has(d.Position)
		if ok {
			g.batch.rows.set(key, value)
			delete(g.batch.deleted, g.tenant)
		}
		return err
	})
}

func (g *graphCopy) sessions() error {
	for _, at := range slices.Sorted(maps.Keys(g.orphans)) {
		if err := g.session(at, g.orphans[at].Id); err != nil {
			return err
		}
	}
	return g.eachNode(isSession, func(rec graph.NodeRecord, n *pb.Node) error { return g.session(rec.Position, n.Id) })
}

// session copies or rebuilds the state of a session, and replaces a hold or a tombstone that may be lost.
func (g *graphCopy) session(at graph.Position, id string) error {
	archive, err := g.old.Archive(at)
	if err != nil {
		return err
	}
	changed, err := g.sessionState(at, archive)
	if err != nil {
		return err
	}
	if _, visible, err := g.tx().NodeAt(at); !visible {
		return err
	}
	if g.Erased[at] && archive.GetHold() == nil {
		if g.gaps.overlap(tombstonePrefix(g.tenant)) && !isEvicted(archive) {
			g.tx().PutTombstone(graph.Tombstone{Position: at, Session: true})
		}
		return nil
	}
	if archive == nil && g.gaps.mayHold(positionKey(g.tenant, kindArchive, at)) {
		now := max(g.batch.System().Instant, 1)
		g.tx().PutArchive(at, &logpb.ArchiveState{SessionId: id, Changed: now, Hold: &logpb.Hold{Reason: salvageHold, Since: now}})
		g.report(pb.NodeType_NODE_TYPE_SESSION, id, "held")
		g.losses.Warn("legal holds and archival states may be lost: each session that may have had one is now held")
	}
	shrunk, err := g.lostMembers(at)
	if changed || shrunk {
		g.report(pb.NodeType_NODE_TYPE_SESSION, id, "partial")
	}
	return err
}

// sessionState stores the state of a session, and reports whether it differs from the original.
func (g *graphCopy) sessionState(at graph.Position, archive *logpb.ArchiveState) (changed bool, err error) {
	original, readable, err := g.old.state(at)
	if err != nil {
		return false, err
	}
	state := original
	if !readable {
		state = graph.SessionRecord{Position: at, State: graph.SessionActive, Updated: g.batch.System().Instant}
	}
	if !readable || g.orphans[at] != nil {
		state.SubjectDigests += string(make([]byte, subjectDigestBytes))
	}
	switch {
	case isEvicted(archive):
		state.State = graph.SessionArchived
	case archive == nil && state.State == graph.SessionArchived:
		state.State = graph.SessionClosed
	}
	hasTail, err := g.has(state.Tail)
	if err != nil {
		return false, err
	}
	tailLost := g.losses.Incomplete && state.Tail != 0 && !hasTail
	if tailLost || !readable {
		state.Tail, err = g.newestPrompt(at)
	}
	g.tx().PutSession(state)
	return state != original, err
}

func (g *graphCopy) newestPrompt(session graph.Position) (graph.Position, error) {
	for e, err := range g.tx().Walk(graph.Walk{Session: session, Type: pb.NodeType_NODE_TYPE_PROMPT}) {
		return e.Position, err
	}
	return 0, nil
}
