package rpc

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/retention"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/jsonl"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/archival"
)

var _ archival.Graph = Archives{}

// Archives is the graph as archival works on it.
type Archives struct{ server *Server }

// Archives is what an archiver works on.
func (s *Server) Archives() Archives { return Archives{s} }

// Look tells how a session stands.
func (a Archives) Look(ctx context.Context, id string) (archival.Session, error) {
	st, err := a.server.read(ctx)
	if err != nil {
		return archival.Session{}, err
	}
	defer st.Close()
	now, rec, err := sessionOf(st.view, id)
	if err != nil {
		return archival.Session{}, err
	}
	s := archival.Session{Revision: uint64(st.revision), Created: now.GetCreatedAt().AsTime(), Updated: now.GetUpdatedAt().AsTime()}
	policies, err := st.Policies()
	if err != nil {
		return s, err
	}
	s.Policy = retention.Of(policies, now.GetMetadata())
	if s.Archive, err = st.view.Archive(rec.Position); err != nil || s.Archive == nil {
		return s, err
	}
	nodes, err := st.view.CountNodes(rec.Position, 0)
	s.Unchanged = !s.Archive.Outdated && nodes == s.Archive.Nodes && s.Archive.GetSession().GetUpdatedAt().AsTime().Equal(s.Updated)
	return s, err
}

// Export writes a session as JSON Lines. One with edges that are hidden, as their other end is being restored or removed, is refused: they would leave the graph with it,
// and its archive not have them.
func (a Archives) Export(ctx context.Context, id string, revision uint64, w io.Writer) (done archival.Extent, err error) {
	st, err := a.server.read(ctx)
	if err != nil {
		return done, err
	}
	defer st.Close()
	line := jsonl.AppendHeader(nil, jsonl.Header{Version: jsonl.Version, Lineage: fmt.Sprintf("%08x", st.System().Lineage), Revision: revision})
	ex := &export{ctx: ctx, view: st.view, revision: revision, send: func(r *pb.ExportResponse) error {
		line = jsonl.AppendRecords(line, r.Nodes, r.Edges)
		for _, n := range r.Nodes {
			if n.SessionId == id {
				done.Newest = max(done.Newest, n.Revision)
			}
		}
		done.Nodes, done.Edges = done.Nodes+int64(len(r.Nodes)), done.Edges+int64(len(r.Edges))
		_, err := w.Write(line)
		line = line[:0]
		return err
	}}
	all := func(graph.Position) (bool, error) { return true, nil }
	if err := ex.choose([]string{id}, all); err != nil {
		return done, err
	}
	switch edges, err := st.Whole(tenantOf(ctx)).CountSessionEdges(ex.chosen[0]); {
	case err != nil:
		return done, err
	case edges != ex.touching:
		return done, &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonSweeping, ResourceType: "session", ResourceName: id,
			Message: "session " + id + " has edges to something that is being restored or removed: try again when that is done"}
	}
	if err := ex.run(); err != nil {
		return done, err
	}
	_, err = w.Write(jsonl.AppendTrailer(line[:0], jsonl.Trailer{Nodes: done.Nodes, Edges: done.Edges}))
	return done, err
}

// toldWithin is how long an archival waits for the jobs of the leader.
const toldWithin = 10 * time.Second

// Told waits until the jobs of the leader have been given all events up to a revision.
func (a Archives) Told(ctx context.Context, revision uint64) error {
	ctx, cancel := context.WithTimeout(ctx, toldWithin)
	defer cancel()
	for {
		changed := a.server.machine.Changed()
		job, err := awaiting(a.server.machine.Store(), graph.Revision(revision))
		if err != nil || job == nil {
			return err
		}
		why := &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonAwaited, ResourceType: "job", ResourceName: job.Name, Message: fmt.Sprintf(
			"job %s has still to see events of the session, which would lose what they tell: `memory-graph cluster jobs` says how far it is", job.Name)}
		if job.Mode == logpb.JobMode_JOB_MODE_PAUSED {
			return why
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return why
		}
	}
}

// awaiting is a job that has still to see events of a revision or before, nil when none has.
func awaiting(s *store.Store, revision graph.Revision) (*logpb.JobState, error) {
	snap := s.Snapshot()
	defer snap.Close()
	jobs, err := snap.Jobs()
	if err != nil {
		return nil, err
	}
	for _, j := range jobs {
		if j.Mode == logpb.JobMode_JOB_MODE_OFF || graph.Revision(j.Revision) > revision {
			continue
		}
		for row, err := range snap.Feed(store.EventKey{Revision: graph.Revision(j.Revision), Ordinal: j.Ordinal}) {
			if err != nil {
				return nil, err
			}
			if row.Key.Revision <= revision {
				return j, nil
			}
			break
		}
	}
	return nil, nil
}

// Step moves the archival of a session a step on.
func (a Archives) Step(ctx context.Context, s *logpb.SetArchive) error {
	_, err := a.server.order(ctx, tenantOf(ctx), &logpb.Command{Operation: &logpb.Command_SetArchive{SetArchive: s}})
	return err
}

// Forget notes that the vault has no archive any more of a session that is gone.
func (a Archives) Forget(ctx context.Context, gone graph.Position, state *logpb.ArchiveState) error {
	return a.Step(ctx, &logpb.SetArchive{State: state, Position: uint64(gone)})
}

// Restore brings records back to an archived session.
func (a Archives) Restore(ctx context.Context, i *logpb.Import) (leftOut int64, err error) {
	if err := checkImport(&pb.ImportRequest{Nodes: i.Nodes, Edges: i.Edges}); err != nil {
		return 0, err
	}
	done, err := a.server.order(ctx, tenantOf(ctx), &logpb.Command{Operation: &logpb.Command_Import{Import: i}})
	return done.Imported.EdgesLeftOut, err
}

// order makes a change of the server's own. The key of a caller is not its, and no plugin sees it: it says what it replaces, or may come twice.
func (s *Server) order(ctx context.Context, t graph.Tenant, c *logpb.Command) (fsm.Result, error) {
	w := &write{server: s, tenant: t, id: fsm.MintRequestID(time.Now(), rand.Reader), request: graph.Encode(c)}
	encoded, err := w.encode(ctx, c)
	if err != nil {
		return fsm.Result{}, err
	}
	return w.send(ctx, c, encoded)
}

// What one look for sessions passes, and lists, at the most.
const (
	maxSessionsSeen   = 10_000
	maxSessionsListed = 100
)

// oldest calls take with sessions, the oldest first, behind a place, until it has taken as many as are listed at once. The next place is 0 when those were
// the last, or take has ended it.
func (s *Server) oldest(ctx context.Context, behind graph.Place, take func(st *state, e graph.Entry) (taken, end bool, err error)) (next graph.Place, err error) {
	st, err := s.read(ctx)
	if err != nil {
		return next, err
	}
	defer st.Close()
	walk := graph.Walk{Type: sessionType, OldestFirst: true}
	if behind != next {
		walk.From = &behind
	}
	seen, listed := 0, 0
	for e, err := range st.view.Walk(walk) {
		if err != nil {
			return next, err
		}
		if seen == maxSessionsSeen || listed == maxSessionsListed {
			return behind, nil
		}
		seen, behind = seen+1, e.Place
		taken, end, err := take(st, e)
		if err != nil || end {
			return next, err
		}
		if taken {
			listed++
		}
	}
	return next, nil
}

// sessionAt is the session at a position, as it was made.
func (st *state) sessionAt(at graph.Position) (*pb.Session, error) {
	rec, ok, err := st.view.NodeAt(at)
	if err != nil || !ok {
		return nil, err
	}
	n, err := rec.Node()
	return n.GetSession(), err
}

// nobody is a session that there is not.
const nobody = "00000000-0000-4000-8000-000000000000"

// Tick has the clock of the graph go on. Every command does that, also one that is refused.
func (a Archives) Tick(ctx context.Context) error {
	_, err := a.server.order(ctx, tenantOf(ctx), &logpb.Command{Operation: &logpb.Command_SetHold{SetHold: &logpb.SetHold{SessionId: nobody}}})
	if errors.Is(err, graph.NotFound) {
		return nil
	}
	return err
}

// Idle lists sessions that nobody has written to for a time, the oldest first.
func (a Archives) Idle(ctx context.Context, behind graph.Place, since time.Duration) (ids []string, next graph.Place, err error) {
	next, err = a.server.oldest(ctx, behind, func(st *state, e graph.Entry) (taken, end bool, err error) {
		idle, err := isIdle(st.view, e.Position, st.System().Instant-int64(since))
		if err != nil || !idle {
			return false, false, err
		}
		s, err := st.sessionAt(e.Position)
		if err == nil {
			ids = append(ids, s.GetId())
		}
		return true, false, err
	})
	return ids, next, err
}

// isIdle reports a session that is whole in the graph, that nobody has written to, nor brought back, since an instant, and that is not held.
func isIdle(v graph.View, at graph.Position, before int64) (bool, error) {
	state, ok, err := v.Session(at)
	if err != nil || !ok || state.State == graph.SessionArchived || state.Updated >= before {
		return false, err
	}
	a, err := v.Archive(at)
	return a.GetHold() == nil && (a.GetStep() != logpb.ArchiveStep_ARCHIVE_STEP_RESTORED || a.GetChanged() < before), err
}

// Away are some sessions that have left the graph lately, and since it was restored, those that were made last; 0 is for whenever.
func (a Archives) Away(ctx context.Context, lately time.Duration, most int) (some []*logpb.ArchiveState, err error) {
	st, err := a.server.read(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	seen := 0
	for row, err := range st.NewestArchives(tenantOf(ctx)) {
		if err != nil {
			return nil, err
		}
		if seen++; seen > maxSessionsSeen || len(some) == most {
			break
		}
		revision, err := archival.RevisionOf(row.State.ArchiveId)
		// A graph that was restored may have a vault of its own.
		of := lately == 0 || err == nil && revision > st.System().Base && row.State.Changed >= st.System().Instant-int64(lately)
		if of && row.State.Step == logpb.ArchiveStep_ARCHIVE_STEP_REMOVED {
			some = append(some, row.State)
		}
	}
	return some, nil
}

// Archives lists what is known of archives.
func (a Archives) Archives(ctx context.Context, behind graph.Position) (some []archival.Archived, next graph.Position, err error) {
	st, err := a.server.read(ctx)
	if err != nil {
		return nil, 0, err
	}
	defer st.Close()
	whole := st.Whole(tenantOf(ctx))
	for row, err := range st.Archives(tenantOf(ctx), behind) {
		if err != nil {
			return nil, 0, err
		}
		if len(some) == maxArchivesInReply {
			return some, behind, nil
		}
		behind = row.Session
		one := archival.Archived{State: row.State}
		_, there, err := whole.NodeAt(row.Session)
		if err != nil {
			return nil, 0, err
		}
		if !there {
			one.Gone = row.Session
		}
		some = append(some, one)
	}
	return some, 0, nil
}
