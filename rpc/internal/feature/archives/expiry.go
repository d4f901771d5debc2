package archives

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/retention"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/lasting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

func (s *Service) Hold(ctx context.Context, req *pb.HoldSessionRequest) (*pb.SessionArchive, error) {
	id, err := graph.CheckSessionID("session_id", req.GetSessionId())
	if err != nil {
		return nil, err
	}
	hold := &logpb.Command_SetHold{SetHold: &logpb.SetHold{SessionId: id, Reason: req.GetReason()}}
	_, err = s.Engine.ProposeInternal(ctx, txn.TenantOf(ctx), &logpb.Command{Operation: hold})
	if err != nil {
		return nil, err
	}
	if w := s.archiver.Load(); w != nil {
		if err := (*w).Govern(ctx, id); err != nil {
			return nil, archiverError(ctx, fmt.Errorf("the legal hold was changed in the graph but not in the vault; retry: %w", err))
		}
	}
	reply, err := s.readArchive(ctx, id)
	if errors.Is(err, graph.NotFound) && req.GetReason() == "" {
		return &pb.SessionArchive{SessionId: id}, nil
	}
	return reply, err
}

func (s *Service) ListDue(ctx context.Context, req *pb.ListDueSessionsRequest) (*pb.ListDueSessionsResponse, error) {
	if d := req.GetDaysAhead(); d < 0 || d > retention.MaxDays {
		return nil, graph.Invalidf("days_ahead", "is %d, must be 0 to %d", d, retention.MaxDays)
	}
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	pages := st.PageTokens(&pb.ListDueSessionsRequest{DaysAhead: req.GetDaysAhead(), ProposedPolicy: req.GetProposedPolicy()})
	lastCommit := time.Unix(0, st.System().Instant)
	st.Close()
	from, err := pages.Cursor(req.GetPageToken())
	if err != nil {
		return nil, err
	}
	after := graph.Place{}
	if from != nil {
		after = *from
	}
	reply := &pb.ListDueSessionsResponse{}
	ahead := time.Duration(req.GetDaysAhead()) * 24 * time.Hour
	readPolicies := (*txn.Snapshot).Policies
	if req.GetProposedPolicy() != nil {
		proposed, all, err := s.PreviewPolicy(ctx, req.ProposedPolicy)
		if refusal, ok := errors.AsType[*graph.Error](err); ok && refusal.Field != "" {
			return nil, graph.Moved(refusal, "", "proposed_policy.")
		}
		if err != nil {
			return nil, err
		}
		reply.ProposedPolicy = proposed
		readPolicies = func(*txn.Snapshot) ([]*logpb.RetentionPolicy, error) { return all, nil }
		ahead += max(0, s.Engine.Clock().Sub(lastCommit)) // SetPolicy would advance the commit timestamp
	}
	due, next, err := s.Graph().dueUnder(ctx, readPolicies, after, ahead)
	if err != nil {
		return nil, err
	}
	if next != (graph.Place{}) {
		reply.NextPageToken = pages.Token(&next)
	}
	for _, d := range due {
		reply.Sessions = append(reply.Sessions, &pb.DueSession{
			SessionId: d.SessionID, Policy: d.Policy.Name, DueAt: graph.Timestamp(d.Over.UnixNano()), AutoDelete: d.Goes(),
			Archived: stored.IsEvicted(d.Archive), Hold: d.Archive.GetHold().GetReason(),
		})
	}
	return reply, nil
}

// Due lists the sessions whose retention period has ended, or ends within the duration ahead.
func (g Graph) Due(ctx context.Context, after graph.Place, ahead time.Duration) (due []archival.Due, next graph.Place, err error) {
	return g.dueUnder(ctx, (*txn.Snapshot).Policies, after, ahead)
}

// dueUnder is Due under the policies that readPolicies returns.
func (g Graph) dueUnder(
	ctx context.Context, readPolicies func(*txn.Snapshot) ([]*logpb.RetentionPolicy, error), after graph.Place, ahead time.Duration,
) (due []archival.Due, next graph.Place, err error) {
	var policies []*logpb.RetentionPolicy
	shortest := int64(0) // the shortest period of any policy, in nanoseconds
	next, err = g.scanOldestSessions(ctx, after, func(st *txn.Snapshot, e graph.Entry) (taken, end bool, err error) {
		if policies == nil {
			policies, err = readPolicies(st)
			if err != nil || len(policies) == 0 {
				return false, true, err
			}
			for _, p := range policies {
				if days := retention.Over(p, 0, 0); shortest == 0 || days < shortest {
					shortest = days
				}
			}
		}
		now := g.sweepTime(st) + int64(ahead)
		if e.Time+shortest > now {
			return false, true, nil // the remaining sessions are newer
		}
		d, over, err := isDue(st, e.Position, policies, now)
		if over {
			due = append(due, d)
		}
		return over, false, err
	})
	return due, next, err
}

// sweepTime returns the earlier of the commit timestamp and the clock. Commit timestamps never decrease, so they stay
// ahead after a wrong clock has been corrected.
func (g Graph) sweepTime(st *txn.Snapshot) int64 {
	return min(st.System().Instant, g.engine.Clock().UnixNano())
}

func isDue(st *txn.Snapshot, at graph.Position, policies []*logpb.RetentionPolicy, now int64) (d archival.Due, over bool, err error) {
	n, err := stored.Decode(st.Graph.NodeAt(at))
	s := n.GetSession()
	if err != nil || s == nil {
		return d, false, err
	}
	state, ok, err := st.Graph.Session(at)
	p := retention.Of(policies, s.Metadata)
	if err != nil || !ok || p == nil {
		return d, false, err
	}
	end := retention.Over(p, s.CreatedAt.AsTime().UnixNano(), state.Updated)
	if end > now {
		return d, false, nil
	}
	d = archival.Due{SessionID: s.Id, Position: at, Policy: p, Over: time.Unix(0, end), Updated: time.Unix(0, state.Updated)}
	d.Archive, err = st.Graph.Archive(at)
	return d, true, err
}

// WithPage returns a context in which the expiries of some due sessions share their reads of the usage index.
func (g Graph) WithPage(ctx context.Context, due []archival.Due) context.Context {
	return usage.WithFoldPage(ctx, archival.Going(due))
}

// MarkExpiring remembers that sessions are about to expire.
func (g Graph) MarkExpiring(ctx context.Context, sessionIDs []string) error {
	return lasting.Expired.MarkSessions(ctx, g.engine, sessionIDs)
}

// Expired returns those of some sessions that MarkExpiring has marked, and that are gone.
func (g Graph) Expired(ctx context.Context, sessionIDs []string) (expired []string, _ error) {
	st, err := g.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	d := st.Draft()
	for _, id := range sessionIDs {
		if lasting.Expired.HasSession(d, id) && d.Node(id) == nil {
			expired = append(expired, id)
		}
	}
	return expired, d.Err
}

// Expire deletes a session that has been kept for long enough, unless its policy has changed, or a write has restarted
// its period.
func (g Graph) Expire(ctx context.Context, d archival.Due) error {
	deletion := &logpb.DeleteSession{SessionId: d.SessionID, Position: uint64(d.Position), UnchangedSince: d.Updated.UnixNano(), Policy: d.Policy}
	if d.Policy.Level == retention.GDPR {
		deletion.UnchangedSince = 0
	}
	if err := g.service.KeepSubjects(ctx, d.SessionID); err != nil {
		return err
	}
	command := &logpb.Command{Operation: &logpb.Command_DeleteSession{DeleteSession: deletion}}
	return g.service.AroundDeletion(ctx, d.SessionID, true, func() error {
		return g.proposeExpiry(ctx, d.SessionID, command, &deletion.Totals)
	})
}

// maxFolds bounds how often the totals of an expiring session are computed.
const maxFolds = 4

// proposeExpiry proposes the command that deletes an expired session, after setting its field totals.
func (g Graph) proposeExpiry(ctx context.Context, sessionID string, c *logpb.Command, totals **logpb.WriteRecords) (err error) {
	var later []*logpb.RecordWrite
	for attempt := 1; ; attempt++ {
		*totals, later, err = (&usage.Service{Graph: g.engine}).Fold(ctx, sessionID)
		if err != nil {
			return fmt.Errorf("add session %s to the daily totals: %w", sessionID, err)
		}
		if attempt == maxFolds { // constant writes must not keep a session beyond its period
			(*totals).Sessions = nil
		}
		_, err = g.propose(ctx, c)
		if err == nil {
			return g.storeDigests(ctx, later)
		}
		if !txn.HasReason(err, graph.ReasonPlanStale) || attempt == maxFolds {
			return err
		}
	}
}

// storeDigests must run after the deletion. Before it, the digests would keep the session's own calls from counting.
func (g Graph) storeDigests(ctx context.Context, writes []*logpb.RecordWrite) error {
	for _, write := range writes {
		if _, err := g.propose(ctx, txn.WriteRecords(&logpb.WriteRecords{Writes: []*logpb.RecordWrite{write}})); err != nil {
			return fmt.Errorf("store the digests of an expired session: %w", err)
		}
	}
	return nil
}
