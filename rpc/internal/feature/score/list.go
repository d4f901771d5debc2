package score

import (
	"cmp"
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// OfTrace returns the scores of a trace and of its spans, including those that wait.
func OfTrace(v graph.View, id string) ([]*pb.StoredScore, error) { return under(v, "trace", id) }

// OfResponse returns the scores of a response, its call id and its span.
func OfResponse(v graph.View, id string) ([]*pb.StoredScore, error) { return under(v, "response", id) }

// OfRun returns the scores whose target is a dataset run.
func OfRun(v graph.View, id string) ([]*pb.StoredScore, error) { return under(v, "run", id) }

// under returns the scores that have the lookup key of a field and its value.
func under(v graph.View, field, value string) (all []*pb.StoredScore, err error) {
	for n, err := range stored.Lookup(v, recorded.ScoreKey(field, value)) {
		if err != nil {
			return nil, err
		}
		if s := n.Recording.GetScore(); s != nil {
			all = append(all, s)
		}
	}
	return all, nil
}

// Get returns a score.
func (s *Service) Get(ctx context.Context, req *pb.ScoreRequest) (*pb.Score, error) {
	if err := checkID(req.Id); err != nil {
		return nil, err
	}
	defer s.Graph.TimeRead()()
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	p := record.NewScorePlanner(nil, st)
	versions := p.Versions(req.Id)
	if _, err := p.Plan(); err != nil {
		return nil, err
	}
	view := recorded.WithRemnants(st.Graph)
	if len(versions) > 0 {
		return presentWithKey(view, versions[0])
	}
	n, err := recorded.ArchivedScore(view, req.Id)
	if n == nil || err != nil {
		return nil, cmp.Or(err, notFound(req.Id))
	}
	return presentWithKey(view, n)
}

// presentWithTarget is present, and adds the trace of the target and the restore that the score waits for.
func presentWithTarget(v *remnants.View, n *pb.Node) (shown *pb.Score, err error) {
	shown = present(n)
	shown.ListedTraceId = shown.TraceId
	shown.AwaitsRestoreOf, err = recorded.AwaitedRestore(v, n)
	if shown.AwaitsRestoreOf != "" {
		shown.ExpiresAt = nil
	}
	if err != nil || shown.TraceId != "" || shown.ResponseId == "" {
		return shown, err
	}
	response, err := stored.Decode(v.NodeByID(shown.ResponseId))
	shown.ListedTraceId = stored.TraceOrTurnID(response.Node)
	return shown, err
}

// presentWithKey is presentWithTarget, and adds the session key to the score of a session.
func presentWithKey(v *remnants.View, n *pb.Node) (*pb.Score, error) {
	shown, err := presentWithTarget(v, n)
	isOfSession := n.SessionId != "" && shown.ResponseId == "" && shown.TraceId == ""
	if err != nil || !isOfSession {
		return shown, err
	}
	session, err := stored.Decode(v.NodeByID(n.SessionId))
	shown.SessionKey = session.GetSession().GetMetadata()[stored.SessionKeyMetadata]
	return shown, err
}

// List returns a page of scores.
func (s *Service) List(ctx context.Context, req *pb.ListScoresRequest) (*pb.ListScoresResponse, error) {
	limit, err := txn.Limit(req.Limit)
	if err != nil {
		return nil, err
	}
	defer s.Graph.TimeRead()()
	f, err := s.openFilter(ctx, req)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if req.TraceId == "" && f.session == 0 { // the scores of one trace or session are no more than that has
		f.view.Budget = paging.NewBudget(ctx)
	}
	if count := paging.CountOf(ctx); count != nil {
		return f.count(ctx, count)
	}
	f.cursor, err = remnants.ReadCursor(f.State.PageTokens(req), req.PageToken)
	if err != nil {
		return nil, err
	}
	page := txn.NewPage[*pb.Score](ctx, limit)
	stoppedEarly := false
	err = f.eachInOrder(f.cursor.Place, func(n stored.Node, place graph.Place) (bool, error) {
		more, err := f.offer(page, n, place)
		stoppedEarly = more && !f.view.Budget.Next()
		if stoppedEarly {
			page.Next = new(place)
		}
		return more && !stoppedEarly, err
	})
	if err != nil {
		return nil, err
	}
	reply := &pb.ListScoresResponse{Scores: page.Items, NextPageToken: f.cursor.Token(page.Next), Warnings: f.warnings()}
	reply.StoppedEarly = paging.Flag(stoppedEarly)
	reply.Warnings = append(reply.Warnings, f.cursor.Warnings()...)
	if page.Next != nil {
		return reply, nil
	}
	expired, err := usage.ExpiredWarnings(f.State, req, len(page.Items))
	reply.Warnings = append(reply.Warnings, expired...)
	return reply, err
}

// offer adds a score to a page if it matches.
func (f *filter) offer(page *txn.Page[*pb.Score], n stored.Node, place graph.Place) (more bool, err error) {
	if ok, err := f.accepts(n); err != nil || !ok {
		return page.Skip(place), err
	}
	shown, err := presentWithKey(f.view, n.Node)
	if err != nil {
		return false, err
	}
	if omitted, err := f.omits(shown); err != nil || omitted {
		return page.Skip(place), err
	}
	return page.Add(shown, place)
}

// omits reports whether a waiting score is left out because an archived score has the same id. An id is listed once,
// with the value that usage counts.
func (f *filter) omits(shown *pb.Score) (bool, error) {
	if shown.AwaitsRestoreOf == "" {
		return false, nil
	}
	earlier, err := recorded.ArchivedScore(f.view, shown.Id)
	if earlier != nil {
		f.omitted = shown
	}
	return earlier != nil, err
}
