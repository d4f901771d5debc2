package graphapi

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// queryTokens returns the codec of a query's tokens, which bind neither offset nor skip_total.
func queryTokens(st *txn.Snapshot, req *pb.QueryRequest) txn.Tokens {
	return st.PageTokens(&pb.QueryRequest{
		SessionId: req.SessionId, SessionKey: req.SessionKey, User: req.User, NodeType: req.NodeType, Filters: req.Filters,
	})
}

// A parsedQuery is a validated query.
type parsedQuery struct {
	*graph.Query
	// sessions has the session key and the user, which plugins cannot change.
	sessions      selection.Metadata
	limit, offset int
	// afterQuery runs the after-hooks with the number of nodes returned. It is nil if there are no plugins.
	afterQuery func(nodes int)
	// lookup has the warnings about masked values, and lookupErr returns the first error in reading a digest.
	lookup    *subject.Lookup
	lookupErr func() error
}

// matchMasked lets the filters on metadata find masked values by their originals.
func (q *parsedQuery) matchMasked(scope *selection.Scope) {
	q.lookup = scope.Masked
	q.lookupErr = q.lookup.MatchMasked(q.Query, scope)
}

// warningIndexWait bounds the wait of a query that needs the index only for its warnings.
const warningIndexWait = time.Second

// queryWarnings returns the warnings of a query that has run. It looks for omitted records only while a plugin is enabled.
func (s *Service) queryWarnings(ctx context.Context, q *parsedQuery, req *pb.QueryRequest, read selection.Read) ([]string, error) {
	if q.afterQuery == nil || req.SessionId != nil {
		return q.lookup.Warnings(), nil
	}
	wants := func(t pb.NodeType) bool { return req.GetNodeType() == 0 || req.GetNodeType() == t }
	wantsMemories := len(q.sessions) == 0 && wants(stored.MemoryType)
	period, err := selection.NewRange("", req.After, nil)
	if err != nil {
		return nil, err
	}
	selected := &selection.Selection{Metadata: maps.Clone(q.sessions), Time: period}
	for filter, value := range req.Filters {
		if key, ok := strings.CutPrefix(filter, "metadata."); ok && (wants(stored.SessionType) || wantsMemories) {
			selected.Metadata[key] = value
		}
	}
	if wantsMemories && len(selected.Metadata) > 0 {
		wait, cancel := context.WithTimeout(ctx, warningIndexWait)
		defer cancel()
		rows, err := s.Engine.Indexer.Read(wait, usage.Name, read.State.Tenant)
		if errors.Is(err, derived.ErrBehind) {
			return q.lookup.Warnings(), nil
		} else if err != nil {
			return nil, err
		}
		defer rows.Close()
		read.Rows = rows.Tx
	}
	var sessions, memories []string
	// A warning fails an empty stream. A filter on metadata alone must not fail because a session had a second value.
	if len(q.sessions) > 0 && req.GetNodeType() != stored.MemoryType {
		if sessions, err = s.OmittedSessions(ctx, read.State, read.Rows, selected); err != nil {
			return nil, err
		}
	}
	if wantsMemories {
		if memories, err = s.Memories.OmittedMemories(ctx, read.State, read.Rows, selected); err != nil {
			return nil, err
		}
	}
	return slices.Concat(q.lookup.Warnings(), sessions, memories), nil
}

// selectsArchived reports whether a query may match nodes that archival has evicted.
func selectsArchived(ctx context.Context, req *pb.QueryRequest, read selection.Read) (bool, error) {
	t := req.GetNodeType()
	wantsMembers := t == 0 || t != stored.SessionType && stored.KindOf(t).Owner == stored.Session
	period, err := selection.NewRange("", req.After, nil)
	if err != nil || !wantsMembers {
		return false, err
	}
	selected := &selection.Selection{SessionID: strings.ToLower(req.GetSessionId()), Time: period}
	return read.Scope.HasArchived(ctx, selected, read.State.NewestArchives(read.State.Tenant))
}

// finish runs the after-hooks, if there are any.
func (q *parsedQuery) finish(nodes int) {
	if q.afterQuery != nil {
		q.afterQuery(nodes)
	}
}

// parseQuery validates a query. defaultLimit applies if the request has no limit.
func parseQuery(req *pb.QueryRequest, defaultLimit int) (*parsedQuery, error) {
	q := &parsedQuery{}
	var err error
	q.Query, err = graph.NewQuery(req)
	if err != nil {
		return nil, err
	}
	q.sessions, err = selection.NewMetadata(nil, req.GetSessionKey(), req.GetUser())
	if err != nil {
		return nil, err
	}
	q.limit, q.offset, err = checkPaging(req.GetLimit(), req.GetOffset(), defaultLimit)
	return q, err
}

// prepareQuery waits for the consistency that the call asks for, then runs the before-hooks, which may modify the
// query. In that order, a node that lags cannot bypass a plugin that was enabled before the state it answers from.
func (s *Service) prepareQuery(ctx context.Context, q *parsedQuery, req *pb.QueryRequest) error {
	if err := s.Engine.AwaitConsistency(ctx); err != nil {
		return err
	}
	var err error
	q.afterQuery, err = s.Engine.RunQueryHooks(ctx, req)
	if err != nil || q.afterQuery == nil {
		return err
	}
	q.Query, err = graph.NewQuery(req)
	return err
}

// Query returns a page of the nodes that match.
func (s *Service) Query(ctx context.Context, req *pb.QueryRequest) (*pb.QueryResponse, error) {
	q, err := parseQuery(req, graph.DefaultQueryLimit)
	if err != nil {
		return nil, err
	}
	defer s.Engine.Metrics.Read()()
	done := s.Engine.Metrics.Query()
	if err := s.prepareQuery(ctx, q, req); err != nil {
		return nil, err
	}
	read, err := selection.Open(ctx, s.Engine, s.Sessions, q.sessions)
	if err != nil {
		return nil, err
	}
	defer read.Close()
	if q.Scans() { // wait with the snapshot open: the hooks ran for this state
		select {
		case s.Scanning <- struct{}{}:
			defer func() { <-s.Scanning }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	pages := queryTokens(read.State, req)
	from, err := pages.Cursor(req.GetPageToken())
	if err != nil {
		return nil, err
	}
	q.matchMasked(read.Scope)
	page, err := q.Page(read.Scope, graph.Paging{
		From: from, Offset: q.offset, Limit: q.limit, SkipTotal: req.GetSkipTotal(), MaxBytes: txn.MaxPageBytes,
		Grown: txn.CallOf(ctx).ReserveReply, Expired: nearDeadline(ctx), Undecoded: txn.CallOf(ctx).Undecoded,
	})
	if err := cmp.Or(err, q.lookupErr()); err != nil {
		return nil, err
	}
	warnings, err := s.queryWarnings(ctx, q, req, read)
	if err != nil {
		return nil, err
	}
	isFirstPage := from == nil && q.offset == 0
	if isFirstPage && len(page.Nodes) == 0 {
		archived, err := selectsArchived(ctx, req, read)
		if err != nil {
			return nil, err
		}
		if archived {
			warnings = append(warnings, selection.ArchivedWarning)
		}
	}
	if seeded.QueryReportsLaterRevision {
		txn.CallOf(ctx).SetRevision(fsm.Revision(s.Engine.Machine.Store().System()))
	}
	done()
	q.finish(len(page.Nodes))
	return &pb.QueryResponse{
		Nodes: page.Nodes, TotalCount: page.Total, TotalIsLowerBound: page.LowerBound, NextPageToken: pages.Token(page.Next),
		Warnings: warnings,
	}, nil
}

// nearDeadline returns a function that reports whether the call has only enough time left to send its reply.
func nearDeadline(ctx context.Context) func() bool {
	deadline, ok := ctx.Deadline()
	return func() bool { return ctx.Err() != nil || (ok && time.Until(deadline) < admission.ReplyMargin) }
}

// StreamQuery streams all nodes that match, from one snapshot.
func (s *Service) StreamQuery(req *pb.QueryRequest, stream grpc.ServerStreamingServer[pb.Node]) error {
	ctx := stream.Context()
	q, err := parseQuery(req, noLimit)
	if err != nil {
		return err
	}
	done := s.Engine.Metrics.Query()
	if err := s.Engine.WithRequestTimeout(ctx, func(ctx context.Context) error { return s.prepareQuery(ctx, q, req) }); err != nil {
		return err
	}
	read, err := selection.Open(ctx, s.Engine, s.Sessions, q.sessions)
	if err != nil {
		return err
	}
	defer read.Close()
	pages := queryTokens(read.State, req)
	from, err := pages.Cursor(req.GetPageToken())
	if err != nil {
		return err
	}
	cursor := txn.CallOf(ctx).Cursor
	if from != nil {
		q.offset = 0
	}
	sent := 0
	defer func() {
		s.Engine.Metrics.Streamed(txn.CallOf(ctx).Method, sent%countEvery)
		q.finish(sent)
	}()
	q.matchMasked(read.Scope)
	err = q.Each(read.Scope, from, q.offset, q.limit, func(m graph.Match) (bool, error) {
		node, err := m.Wire()
		if err != nil {
			return false, err
		}
		if err := stream.SendMsg(admission.Encoded(node)); err != nil {
			return false, err
		}
		cursor.Advance(&pages, m.Place)
		sent++
		if sent%countEvery == 0 {
			s.Engine.Metrics.Streamed(txn.CallOf(ctx).Method, countEvery)
		}
		return true, nil
	}, nil)
	if err := cmp.Or(err, q.lookupErr()); err != nil {
		return err
	}
	done()
	if sent > 0 {
		return nil
	}
	warnings, err := s.queryWarnings(ctx, q, req, read)
	if err != nil || len(warnings) == 0 {
		return err
	}
	// A stream of nodes has no field for warnings.
	return &graph.Error{Kind: graph.NotFound, Reason: "SUBJECT_MASKED", Message: "nothing matches, but " + warnings[0]}
}

// countEvery is the number of streamed nodes after which the metric is updated.
const countEvery = 256

// noLimit is the limit of a query that returns all matches.
const noLimit = -1
