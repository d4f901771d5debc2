package archives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/retention"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/jsonl"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/dataset"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/transfer"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jobfailure"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
)

var (
	_ archival.Graph    = Graph{}
	_ archival.Sessions = Graph{}
)

// Graph gives the archiver access to the graph: it implements archival.Graph and archival.Sessions. Its methods
// work on the tenant of their context: that of a call, or one from [Graph.EachTenant].
type Graph struct {
	engine  *txn.Engine
	service *Service
}

// Graph returns the graph for an archiver to work on.
func (s *Service) Graph() Graph { return Graph{s.Engine, s} }

// EachTenant calls do with a context for each tenant that is not being deleted. A failure in one tenant does not stop
// the others; the errors are joined.
func (g Graph) EachTenant(ctx context.Context, do func(context.Context) error) error {
	if err := g.engine.AwaitConsistency(ctx); err != nil {
		return err
	}
	all, err := g.engine.Tenants.Get()
	if err != nil {
		return err
	}
	var problems []error
	for _, t := range all.All() {
		if t.Row.State == tenancy.Deleting || ctx.Err() != nil {
			continue
		}
		err := panics.Catch(func() error { return do(txn.ForTenant(ctx, graph.Tenant(t.Row.Id))) })
		if err != nil && all.OnlyDefault() {
			return err
		}
		if err != nil {
			problems = append(problems, jobfailure.OfTenant(t.Row.Name, err))
		}
	}
	return cmp.Or(ctx.Err(), errors.Join(problems...))
}

var errNoTenant = errors.New("the context names no tenant, and the cluster has several")

// checkTenant refuses a context without a tenant, unless `default` is the only one that it can mean.
func (g Graph) checkTenant(ctx context.Context) error {
	if txn.HasCall(ctx) {
		return nil
	}
	all, err := g.engine.Tenants.Get()
	if err != nil || all.OnlyDefault() {
		return err
	}
	return errNoTenant
}

func (g Graph) beginRead(ctx context.Context) (*txn.Snapshot, error) {
	if err := g.checkTenant(ctx); err != nil {
		return nil, err
	}
	return g.engine.BeginRead(ctx)
}

func (g Graph) propose(ctx context.Context, c *logpb.Command) (fsm.Result, error) {
	if err := g.checkTenant(ctx); err != nil {
		return fsm.Result{}, err
	}
	return g.engine.ProposeInternal(ctx, txn.TenantOf(ctx), c)
}

// State gets the archival state of a session.
func (g Graph) State(ctx context.Context, id string) (archival.Session, error) {
	st, err := g.beginRead(ctx)
	if err != nil {
		return archival.Session{}, err
	}
	defer st.Close()
	now, rec, err := stored.GetSession(st.Graph, id)
	if err != nil {
		return archival.Session{}, err
	}
	s := archival.Session{Revision: uint64(st.Revision), Created: now.GetCreatedAt().AsTime(), Updated: now.GetUpdatedAt().AsTime()}
	policies, err := st.Policies()
	if err != nil {
		return s, err
	}
	s.Policy = retention.Of(policies, now.GetMetadata())
	s.Archive, err = st.Graph.Archive(rec.Position)
	if err != nil || s.Archive == nil {
		return s, err
	}
	nodes, err := st.Graph.CountNodes(rec.Position, 0)
	s.Unchanged = !s.Archive.Outdated && nodes == s.Archive.Nodes && s.Archive.GetSession().GetUpdatedAt().AsTime().Equal(s.Updated)
	return s, err
}

// LocalState returns the archival state of a session, or nil, without waiting for this node to be current.
func (g Graph) LocalState(ctx context.Context, id string) (*logpb.ArchiveState, error) {
	if err := g.checkTenant(ctx); err != nil {
		return nil, err
	}
	st, err := g.engine.OpenSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	session, found, err := st.Graph.NodeByID(id)
	if err != nil || !found {
		return nil, err
	}
	return st.Graph.Archive(session.Position)
}

// Export writes a session as JSON Lines. It fails while one of its edges leads to a record that is being restored or removed.
func (g Graph) Export(ctx context.Context, id string, revision uint64, w io.Writer) (done archival.Extent, err error) {
	st, err := g.beginRead(ctx)
	if err != nil {
		return done, err
	}
	defer st.Close()
	st.Graph = st.Graph.Memoized()
	line := jsonl.AppendHeader(nil, jsonl.Header{Version: jsonl.Version, Lineage: fmt.Sprintf("%08x", st.System().Lineage), Revision: revision})
	isLinked, err := transfer.ExportVerbatim(ctx, st, id, func(r *pb.ExportResponse) error {
		line = jsonl.AppendRecords(line, r.Nodes, r.Edges)
		for _, n := range r.Nodes {
			if n.SessionId == id {
				done.Newest = max(done.Newest, n.Revision)
			}
		}
		done.Nodes += int64(len(r.Nodes))
		done.Edges += int64(len(r.Edges))
		_, err := w.Write(line)
		line = line[:0]
		return err
	})
	if err != nil {
		return done, err
	}
	done.SelfContained = !isLinked
	_, err = w.Write(jsonl.AppendTrailer(line[:0], jsonl.Trailer{Nodes: done.Nodes, Edges: done.Edges}))
	return done, err
}

// feedConsumerTimeout is how long an archival waits for the leader's jobs to catch up.
const feedConsumerTimeout = 10 * time.Second

// AwaitConsumers waits for the feed consumers (the leader's jobs) to receive all events up to a revision.
func (g Graph) AwaitConsumers(ctx context.Context, revision uint64) error {
	ctx, cancel := context.WithTimeout(ctx, feedConsumerTimeout)
	defer cancel()
	for {
		changed := g.engine.Machine.Changed()
		job, err := laggingJob(g.engine.Machine.Store(), graph.Revision(revision))
		if err != nil || job == nil {
			return err
		}
		lagging := &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonAwaited, ResourceType: "job", ResourceName: job.Name, Message: fmt.Sprintf(
			"job %s has not yet received events of this session that eviction would redact; see `memory-graph cluster jobs`", job.Name)}
		if job.Mode == logpb.JobMode_JOB_MODE_PAUSED {
			return lagging
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return lagging
		}
	}
}

// laggingJob returns a job that has not yet received all events up to a revision, or nil.
func laggingJob(s *store.Store, revision graph.Revision) (*logpb.JobState, error) {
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

// Step advances the archival of a session by one step.
func (g Graph) Step(ctx context.Context, s *logpb.SetArchive) error {
	if s.GetState().GetStep() == logpb.ArchiveStep_ARCHIVE_STEP_DELETING {
		if err := g.service.KeepSubjects(ctx, s.State.SessionId); err != nil {
			return err
		}
	}
	if s.GetState().GetStep() == logpb.ArchiveStep_ARCHIVE_STEP_REMOVED {
		g.service.KeepQuarantined(ctx)
		err := (&dataset.Service{Graph: g.engine}).KeepOrigins(ctx, s.State.SessionId)
		if err != nil && !errors.Is(err, graph.Exhausted) { // archival must work at a full quota
			return err
		}
	}
	command := &logpb.Command{Operation: &logpb.Command_SetArchive{SetArchive: s}}
	evicts, err := g.evicts(ctx, s.GetState())
	propose := func() error {
		_, err := g.propose(ctx, command)
		return err
	}
	switch step := s.State.GetStep(); {
	case err != nil:
		return err
	case evicts:
		return g.storeRemnants(ctx, s.State, nil)
	case s.GetPolicy() != nil && step == logpb.ArchiveStep_ARCHIVE_STEP_DELETING:
		return g.aroundDeletion(ctx, s.State.SessionId, func() error { return g.proposeExpiry(ctx, s.State.SessionId, command, &s.Totals) })
	case step == logpb.ArchiveStep_ARCHIVE_STEP_DELETING, step == logpb.ArchiveStep_ARCHIVE_STEP_DELETED:
		return g.aroundDeletion(ctx, s.State.SessionId, propose)
	}
	return propose()
}

// aroundDeletion wraps a step of an archive's deletion. The first deletes the remnants of an evicted session, and the last the
// session itself.
func (g Graph) aroundDeletion(ctx context.Context, sessionID string, remove func() error) error {
	erasures, err := txn.ErasuresIn(g.engine.Machine.Store())
	if err != nil {
		return err
	}
	for _, e := range erasures { // an erasure has its own rules for what is outside its sessions
		hasSession := slices.ContainsFunc(e.Sessions, func(s *logpb.ErasedSession) bool { return s.Id == sessionID })
		if e.Finished == 0 && graph.Tenant(e.OfTenant) == txn.TenantOf(ctx) && (hasSession || e.WholeTenant) {
			return remove()
		}
	}
	return g.service.AroundDeletion(ctx, sessionID, true, remove)
}

// Forget removes the archival state of a deleted session whose archives have been deleted from the vault.
func (g Graph) Forget(ctx context.Context, gone graph.Position, state *logpb.ArchiveState) error {
	return g.Step(ctx, &logpb.SetArchive{State: state, Position: uint64(gone)})
}

// Restore writes records back to an archived session.
func (g Graph) Restore(ctx context.Context, i *logpb.Import) (leftOut int64, err error) {
	if err := transfer.CheckImport(&pb.ImportRequest{Nodes: i.Nodes, Edges: i.Edges}); err != nil {
		return 0, err
	}
	done, err := g.propose(ctx, &logpb.Command{Operation: &logpb.Command_Import{Import: i}})
	return done.Imported.EdgesLeftOut, err
}

// Limits on the sessions that one scan visits and lists.
const (
	maxSessionsSeen   = 10_000
	maxSessionsListed = 100
)

// scanOldestSessions calls visit for the sessions after a cursor, oldest first, up to the limits above. next is the
// cursor of the next page; it is zero after the last session or if visit stopped the scan.
func (g Graph) scanOldestSessions(
	ctx context.Context, after graph.Place, visit func(st *txn.Snapshot, e graph.Entry) (taken, end bool, err error),
) (next graph.Place, err error) {
	st, err := g.beginRead(ctx)
	if err != nil {
		return next, err
	}
	defer st.Close()
	walk := graph.Walk{Type: stored.SessionType, OldestFirst: true}
	if after != next {
		walk.From = &after
	}
	seen := 0
	listed := 0
	for e, err := range st.Graph.Walk(walk) {
		if err != nil {
			return next, err
		}
		if seen == maxSessionsSeen || listed == maxSessionsListed {
			return after, nil
		}
		seen++
		after = e.Place
		taken, end, err := visit(st, e)
		if err != nil || end {
			return next, err
		}
		if taken {
			listed++
		}
	}
	return next, nil
}

// noSuchSession is the id of a session that does not exist.
const noSuchSession = "00000000-0000-4000-8000-000000000000"

// Tick advances the commit timestamp. Every command does that, even a refused one.
func (g Graph) Tick(ctx context.Context) error {
	_, err := g.propose(ctx, &logpb.Command{Operation: &logpb.Command_SetHold{SetHold: &logpb.SetHold{SessionId: noSuchSession}}})
	if errors.Is(err, graph.NotFound) {
		return nil
	}
	return err
}

// Idle lists the sessions that have had no write for a duration, oldest first.
func (g Graph) Idle(ctx context.Context, after graph.Place, since time.Duration) (ids []string, next graph.Place, err error) {
	next, err = g.scanOldestSessions(ctx, after, func(st *txn.Snapshot, e graph.Entry) (taken, end bool, err error) {
		before := g.sweepTime(st) - int64(since)
		if since == 0 { // every session, even one that was written while the commit timestamp is ahead
			before = st.System().Instant
		}
		idle, err := isIdle(st.Graph, e.Position, before)
		if err != nil || !idle {
			return false, false, err
		}
		s, err := stored.Decode(st.Graph.NodeAt(e.Position))
		if err != nil {
			return false, false, err
		}
		ids = append(ids, s.GetId())
		return true, false, nil
	})
	return ids, next, err
}

// isIdle reports whether a session is not evicted, is under no legal hold, and has been neither written to nor restored
// since the commit timestamp before.
func isIdle(v graph.View, at graph.Position, before int64) (bool, error) {
	state, ok, err := v.Session(at)
	if err != nil || !ok {
		return false, err
	}
	if state.State == graph.SessionArchived || state.Updated >= before {
		return false, nil
	}
	a, err := v.Archive(at)
	return a.GetHold() == nil && (a.GetStep() != logpb.ArchiveStep_ARCHIVE_STEP_RESTORED || a.GetChanged() < before), err
}

// CopiesFrom returns 0 for a graph that was never restored. Otherwise it returns a revision above those of the graph and
// of its source, and below those of any graph that is restored from its own backups.
func (g Graph) CopiesFrom() uint64 {
	base := g.engine.Machine.Store().System().Base
	if base == 0 {
		return 0
	}
	return base + fsm.RevisionLeap/2
}

// Evicted returns up to limit archived and evicted sessions, newest first. It considers those evicted within the duration
// window and since the last restore from backup; a duration of 0 removes both limits. They identify the vault, which
// all tenants share, so a tenant without any gets those of another tenant, without their session ids.
func (g Graph) Evicted(ctx context.Context, window time.Duration, limit int) (states []*logpb.ArchiveState, err error) {
	st, err := g.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	if states, err = newestEvicted(st, st.Tenant, window, limit); err != nil || len(states) > 0 {
		return states, err
	}
	all, err := g.engine.Tenants.Get()
	if err != nil {
		return nil, err
	}
	for _, t := range all.All() {
		id := graph.Tenant(t.Row.Id)
		if id == st.Tenant || t.Row.State == tenancy.Deleting {
			continue
		}
		if states, err = newestEvicted(st, id, window, limit); err != nil {
			return nil, err
		}
		if len(states) > 0 {
			break
		}
	}
	for _, state := range states {
		state.SessionId = "(of another tenant)"
	}
	return states, err
}

// newestEvicted is Evicted for one tenant.
func newestEvicted(st *txn.Snapshot, t graph.Tenant, window time.Duration, limit int) (states []*logpb.ArchiveState, err error) {
	seen := 0
	for row, err := range st.NewestArchives(t) {
		if err != nil {
			return nil, err
		}
		seen++
		if seen > maxSessionsSeen || len(states) == limit {
			break
		}
		revision, err := archival.RevisionOf(row.State.ArchiveId)
		// A graph that was restored from a backup may use a different vault.
		sinceRestore := err == nil && revision > st.System().Base
		recent := row.State.Changed >= st.System().Instant-int64(window)
		inRange := window == 0 || sinceRestore && recent
		if inRange && row.State.Step == logpb.ArchiveStep_ARCHIVE_STEP_REMOVED {
			states = append(states, row.State)
		}
	}
	return states, nil
}

// Archives lists the archival states after a position.
func (g Graph) Archives(ctx context.Context, after graph.Position) (states []archival.Archived, next graph.Position, err error) {
	st, err := g.beginRead(ctx)
	if err != nil {
		return nil, 0, err
	}
	defer st.Close()
	unfiltered := st.Whole(txn.TenantOf(ctx))
	for row, err := range st.Archives(txn.TenantOf(ctx), after) {
		if err != nil {
			return nil, 0, err
		}
		if len(states) == maxArchivesInReply {
			return states, after, nil
		}
		after = row.Session
		one := archival.Archived{State: row.State}
		_, exists, err := unfiltered.NodeAt(row.Session)
		if err != nil {
			return nil, 0, err
		}
		if !exists {
			one.Gone = row.Session
		}
		states = append(states, one)
	}
	return states, 0, nil
}
