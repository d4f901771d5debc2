package transfer

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// maxExportBytes is how large a message of an export grows before it is sent.
const maxExportBytes = 1 << 20

// Export streams sessions, nodes and edges as of one revision. It keeps the index entries of one session at a time in
// memory. A partial export also keeps the positions of its sessions.
func (s *Service) Export(req *pb.ExportRequest, stream grpc.ServerStreamingServer[pb.ExportResponse]) error {
	ctx := stream.Context()
	filter, err := newExportFilter(req)
	if err != nil {
		return err
	}
	st, err := s.Engine.BeginStreamRead(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	ex := &export{ctx: ctx, view: st.Graph, revision: uint64(st.Revision), closed: req.GetSelfContained()}
	ex.send = func(r *pb.ExportResponse) error {
		s.Engine.Metrics.Streamed(txn.CallOf(ctx).Method, len(r.Nodes))
		return stream.Send(r)
	}
	if err := filter.resolve(ctx, st, s.Owned); err != nil {
		return err
	}
	ex.selects = filter.selectStandalone()
	ex.owned = filter.owned
	if filter.key != "" {
		ex.subjectKeys = slices.Concat(subject.UserKeys(), subject.Keys(filter.key))
	}
	ex.subjects = &subject.Exporter{
		Digester: st.Digester(), View: st.Graph, Exported: ex.has, MayName: filter.mayName, Sessions: filter.namingSessions,
	}
	ex.isSharedItem = ownership.SharedItems(st, filter.owned)
	ex.spans = &stored.SpanReader{Read: stored.In(st.Graph)}
	if req.GetArchivedFacts() {
		ex.remnants = recorded.WithRemnants(st.Graph)
	}
	if len(filter.ids) > 0 || filter.since != nil || filter.key != "" {
		if err := ex.choose(filter.ids, filter.selectsSession); err != nil {
			return err
		}
		ex.matcher = filter.matcher
	}
	return ex.run()
}

// ExportVerbatim sends one session as it is stored, for an archive. It refuses a session with hidden edges, whose other
// end is being restored or removed: they would be evicted with the session but be missing from its archive.
// It reports whether the session has an edge to or from another session.
func ExportVerbatim(
	ctx context.Context, st *txn.Snapshot, id string, send func(*pb.ExportResponse) error,
) (isLinked bool, err error) {
	ex := &export{ctx: ctx, view: st.Graph, revision: uint64(st.Revision), send: send}
	if err := ex.choose([]string{id}, func(graph.Position) (bool, error) { return true, nil }); err != nil {
		return false, err
	}
	edges, err := st.Whole(txn.TenantOf(ctx)).CountSessionEdges(ex.chosen[0])
	if err != nil {
		return false, err
	}
	if edges != ex.touching {
		return false, &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonSweeping, ResourceType: "session", ResourceName: id,
			Message: "session " + id + " has edges to records that are being restored or removed: retry when that has finished"}
	}
	return ex.isLinked, ex.run()
}

// An export walks one state.
type export struct {
	ctx      context.Context
	view     graph.View
	revision uint64
	send     func(*pb.ExportResponse) error
	// A partial export has the chosen sessions, and the agents and templates that their edges reach. Both lists are
	// sorted by position.
	partial         bool
	chosen, reached []graph.Position
	// touching is how many edges begin or end in the chosen sessions.
	touching int64
	// isLinked is set if one of those edges joins two sessions.
	isLinked bool
	// closed leaves out edges whose other end is not part of a partial export; leftOut counts them.
	closed  bool
	leftOut int64
	// archived counts sessions whose members have been evicted.
	archived int64
	// remnants is nil unless the messages of those sessions are sent too.
	remnants *remnants.View
	// matcher, if not nil, counts the sessions and memories that were left out because they cannot be matched.
	matcher *subject.Matcher
	// crossing is true if there are edges between sessions, which come last.
	crossing bool
	// selects tests the standalone records of the export. It is nil if there are none.
	selects func(*pb.Node) bool
	// owned and subjectKeys are set for the export of a subject. A session with several values for one of those metadata
	// keys is in sharedSessions instead of chosen.
	owned          *ownership.Findings
	subjectKeys    []string
	sharedSessions []graph.Position
	// The next three are nil for an archive, which is verbatim.
	subjects     *subject.Exporter
	isSharedItem func(*pb.Node) (bool, error)
	spans        *stored.SpanReader

	message *pb.ExportResponse
	size    int
}

// choose finds the selected sessions, and the nodes outside any session that their edges reach.
func (ex *export) choose(ids []string, fits func(graph.Position) (bool, error)) error {
	ex.partial = true
	take := func(at graph.Position) error {
		fit, err := fits(at)
		if err != nil || !fit {
			return err
		}
		isShared, err := ex.isSharedSession(at)
		if isShared {
			ex.sharedSessions = append(ex.sharedSessions, at)
		} else {
			ex.chosen = append(ex.chosen, at)
		}
		return err
	}
	for _, id := range ids {
		_, rec, err := stored.GetSession(ex.view, id)
		if err != nil {
			return err
		}
		if err := take(rec.Position); err != nil {
			return err
		}
	}
	if len(ids) == 0 {
		if err := ex.candidateSessions(take); err != nil {
			return err
		}
	}
	slices.Sort(ex.chosen)
	return ex.reach()
}

// reach finds the agents and templates that edges of the chosen sessions begin or end at, and what those inherit from.
func (ex *export) reach() error {
	reached := map[graph.Position]bool{}
	note := func(at, session graph.Position) {
		if session == 0 && !reached[at] {
			reached[at] = true
			ex.reached = append(ex.reached, at)
		}
	}
	visit := func(at graph.Position) error {
		return ex.edgesOf(at, true, func(e graph.EdgeRecord) error {
			ex.touching++
			if e.FromSession != 0 && e.ToSession != 0 && e.FromSession != e.ToSession {
				ex.isLinked = true
			}
			note(e.From, e.FromSession)
			note(e.To, e.ToSession)
			return nil
		})
	}
	for _, session := range ex.chosen {
		if err := ex.members(session, visit); err != nil {
			return err
		}
	}
	for i := 0; i < len(ex.reached); i++ { // grows meanwhile
		err := ex.edgesOf(ex.reached[i], false, func(e graph.EdgeRecord) error {
			note(e.To, e.ToSession)
			return nil
		})
		if err != nil {
			return err
		}
	}
	slices.Sort(ex.reached)
	return nil
}

// run sends agents, templates and memories, then session by session, then the edges between sessions: so an import finds
// both ends of an edge near the edge.
func (ex *export) run() error {
	ex.message = &pb.ExportResponse{Revision: ex.revision}
	if err := ex.shared(ex.node); err != nil {
		return err
	}
	if err := ex.standalone(); err != nil {
		return err
	}
	if err := ex.shared(ex.sharedEdges); err != nil {
		return err
	}
	err := ex.sessions(func(session graph.Position) error {
		all, err := ex.positions(session)
		if err != nil {
			return err
		}
		if err := ex.visit(all, ex.node); err != nil {
			return err
		}
		// An evicted session has no members, so its list has only the session itself.
		if ex.remnants != nil && len(all) == 1 {
			if err := ex.sendRemnants(session); err != nil {
				return err
			}
		}
		return ex.visit(all, func(at graph.Position) error { return ex.ownEdges(session, at) })
	})
	if err != nil {
		return err
	}
	if err := ex.visit(ex.sharedSessions, ex.nameSharedSession); err != nil {
		return err
	}
	if err := ex.parts(); err != nil {
		return err
	}
	if err := ex.crossingEdges(); err != nil {
		return err
	}
	ex.message.EdgesLeftOut = ex.leftOut
	ex.message.SessionsArchived = ex.archived
	if ex.matcher != nil {
		ex.message.SessionsUnmatched = ex.matcher.Unmatched
	}
	return ex.flush()
}

// shared visits the agents and templates of the export.
func (ex *export) shared(visit func(graph.Position) error) error {
	if ex.partial {
		return ex.visit(ex.reached, visit)
	}
	for _, t := range stored.TypesOf(stored.Shared) {
		if err := ex.walk(graph.Walk{Type: t, OldestFirst: true}, visit); err != nil {
			return err
		}
	}
	return nil
}

// sessions visits the sessions of the export.
func (ex *export) sessions(visit func(graph.Position) error) error {
	if ex.partial {
		return ex.visit(ex.chosen, visit)
	}
	return ex.walk(graph.Walk{Type: stored.SessionType, OldestFirst: true}, visit)
}

// sharedEdges sends the edges between agents and templates.
func (ex *export) sharedEdges(at graph.Position) error {
	return ex.edgesOf(at, false, func(e graph.EdgeRecord) error {
		if e.ToSession != 0 {
			ex.crossing = true
			return nil
		}
		return ex.edge(e)
	})
}

// isOwnEdge reports whether an edge starts in a session, and ends in it or at an agent or a template.
func isOwnEdge(session graph.Position, e graph.EdgeRecord) bool {
	return e.FromSession == session && (e.ToSession == session || e.ToSession == 0)
}

// ownEdges sends the edges of a node for which isOwnEdge holds.
func (ex *export) ownEdges(session, at graph.Position) error {
	return ex.edgesOf(at, true, func(e graph.EdgeRecord) error {
		if !isOwnEdge(session, e) {
			ex.crossing = true
			return nil
		}
		return ex.edge(e)
	})
}

// crossingEdges sends the remaining edges: between sessions, and from agents and templates into one.
func (ex *export) crossingEdges() error {
	if !ex.crossing {
		return nil
	}
	if !ex.partial {
		err := ex.shared(func(at graph.Position) error {
			return ex.edgesOf(at, false, func(e graph.EdgeRecord) error {
				if e.ToSession == 0 {
					return nil
				}
				return ex.edge(e)
			})
		})
		if err != nil {
			return err
		}
	}
	return ex.sessions(func(session graph.Position) error {
		return ex.members(session, func(at graph.Position) error {
			return ex.edgesOf(at, true, func(e graph.EdgeRecord) error {
				switch {
				case isOwnEdge(session, e):
					return nil
				case ex.closed && !(ex.has(e.FromSession) && ex.has(e.ToSession)):
					ex.leftOut++
					return nil
				}
				return ex.edge(e)
			})
		})
	})
}

// has reports whether a session is part of the export. Position 0, for records outside sessions, always is.
func (ex *export) has(session graph.Position) bool {
	if !ex.partial || session == 0 {
		return true
	}
	_, found := slices.BinarySearch(ex.chosen, session)
	return found
}

func (ex *export) walk(w graph.Walk, visit func(graph.Position) error) error {
	for e, err := range ex.view.Walk(w) {
		if err != nil {
			return err
		}
		if err := visit(e.Position); err != nil {
			return err
		}
	}
	return nil
}

// positions returns a session and its members in creation order, so that a record follows those that it refers to.
func (ex *export) positions(session graph.Position) ([]graph.Position, error) {
	var all []graph.Position
	err := ex.walk(graph.Walk{Session: session}, func(at graph.Position) error {
		all = append(all, at)
		return nil
	})
	slices.Sort(all)
	if i := slices.Index(all, session); i > 0 { // members that came from a merged session may be older than it
		copy(all[1:], all[:i])
		all[0] = session
	}
	return all, err
}

func (ex *export) members(session graph.Position, visit func(graph.Position) error) error {
	all, err := ex.positions(session)
	if err != nil {
		return err
	}
	return ex.visit(all, visit)
}

func (ex *export) visit(all []graph.Position, visit func(graph.Position) error) error {
	for _, at := range all {
		if err := ex.ctx.Err(); err != nil {
			return err
		}
		if err := visit(at); err != nil {
			return err
		}
	}
	return nil
}

// edgesOf visits the outgoing edges of a node. With incoming, a partial export also visits the edges that reach the node
// from outside the chosen sessions.
func (ex *export) edgesOf(at graph.Position, incoming bool, visit func(graph.EdgeRecord) error) error {
	for e, err := range ex.view.Edges(graph.EdgeWalk{Node: at}) {
		if err != nil {
			return err
		}
		if err := visit(e); err != nil {
			return err
		}
	}
	if !ex.partial || !incoming {
		return nil
	}
	for e, err := range ex.view.Edges(graph.EdgeWalk{Node: at, Incoming: true}) {
		if err != nil {
			return err
		}
		if e.FromSession != 0 && ex.has(e.FromSession) {
			continue
		}
		if err := visit(e); err != nil {
			return err
		}
	}
	return nil
}

func (ex *export) node(at graph.Position) error {
	rec, ok, err := ex.view.NodeAt(at)
	if err != nil || !ok {
		return err
	}
	n, err := graph.Present(ex.view, rec)
	if err != nil || ex.withholds(n.GetId()) {
		return err
	}
	if verbatim := ex.subjects == nil; !verbatim {
		if err := ex.describeSubjects(stored.Node{Node: n, Record: rec}); err != nil {
			return err
		}
		if _, err := ex.spans.Unshare(n); err != nil {
			return err
		}
	}
	return ex.addNode(n, at)
}

// addNode adds a node to the pending message, and counts it if it is an evicted session.
func (ex *export) addNode(n *pb.Node, at graph.Position) error {
	if n.GetSession().GetMetadata()[graph.ArchiveKey] != "" {
		a, err := ex.view.Archive(at)
		if err != nil {
			return err
		}
		if stored.IsEvicted(a) {
			ex.archived++
		}
	}
	if err := ex.reserve(n); err != nil {
		return err
	}
	ex.message.Nodes = append(ex.message.Nodes, n)
	return nil
}

func (ex *export) edge(rec graph.EdgeRecord) error {
	e, err := rec.Edge()
	if err != nil {
		return err
	}
	if err := ex.reserve(e); err != nil {
		return err
	}
	ex.message.Edges = append(ex.message.Edges, e)
	return nil
}

// reserve accounts for a record, and first sends the message if the record does not fit into it.
func (ex *export) reserve(m proto.Message) error {
	size := proto.Size(m) + txn.EntryOverhead
	full := ex.size+size > maxExportBytes || len(ex.message.Nodes)+len(ex.message.Edges) == graph.MaxImportRecords
	if full && ex.size > 0 {
		if err := ex.flush(); err != nil {
			return err
		}
	}
	ex.size += size
	return nil
}

// flush sends the pending message. An empty export is one message, which carries the revision.
func (ex *export) flush() error {
	full := ex.message
	ex.message = &pb.ExportResponse{Revision: ex.revision}
	ex.size = 0
	return ex.send(full)
}
