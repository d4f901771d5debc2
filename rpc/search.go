package rpc

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/search"
)

// searchService implements SearchService.
type searchService struct {
	graphgrpc.UnimplementedSearchServiceServer
	*Server
}

var errSearchOff = &graph.Error{Kind: graph.Precondition, Reason: "SEARCH_OFF", Message: "search is off on this node: start it without --search=off"}

// Search returns a page of the nodes that match a text.
func (s *searchService) Search(ctx context.Context, given *pb.SearchRequest) (*pb.SearchResponse, error) {
	if err := search.Validate(given); err != nil {
		return nil, err
	}
	defer s.metrics.Read()()
	req := proto.CloneOf(given)
	hooked, options, err := s.prepareSearch(ctx, req)
	if err != nil {
		return nil, err
	}
	run, err := s.beginSearch(ctx)
	if err != nil {
		return nil, err
	}
	defer run.rows.Close()
	selection := proto.CloneOf(given)
	selection.Limit, selection.PageToken = 0, ""
	pages := run.state.pageTokens(ctx, selection)
	if options.Offset, err = pages.index(req.PageToken, search.MaxOffset); err != nil {
		return nil, err
	}
	if memories, err := run.state.view.CountNodes(0, memory.Type); err != nil {
		return nil, err
	} else if now := s.cfg.Clock(); memories > 0 { // with a test, the search also reads the nodes of earlier pages
		options.Accept = acceptsBoth(options.Accept, func(n *pb.Node) bool { return n.Type != memory.Type || memory.Current(memory.Of(n), now) })
	}
	reply, next, err := run.search(req, options)
	if err != nil {
		return nil, err
	}
	if next > 0 {
		reply.NextPageToken = pages.sign(uint64(next), 0)
	}
	hits := len(reply.Hits)
	for _, session := range reply.Sessions {
		hits += len(session.Hits)
	}
	hooked.finish(hits)
	return reply, nil
}

// A searchRun is the searches of one call, on one snapshot. The caller closes rows.
type searchRun struct {
	server *Server
	ctx    context.Context
	state  *readState
	rows   *derived.Reader
	// similar holds the nodes that embeddings matched in the last search.
	similar map[graph.Position]float64
}

// beginSearch opens the index for a call that has passed prepareSearch.
func (s *Server) beginSearch(ctx context.Context) (*searchRun, error) {
	if s.cfg.SearchOff {
		return nil, errSearchOff
	}
	st, rows, err := s.openDerived(ctx, search.Name)
	return &searchRun{server: s, ctx: ctx, state: st, rows: rows}, err
}

// search returns a page that fits into a reply, and the offset of the next page or 0.
func (r *searchRun) search(req *pb.SearchRequest, options search.Options) (*pb.SearchResponse, int, error) {
	s, ctx := r.server, r.ctx
	select {
	case s.scanning <- struct{}{}:
		defer func() { <-s.scanning }()
	case <-ctx.Done():
		return nil, 0, ctx.Err()
	}
	budget := &pageBudget{paged: true, reserve: callOf(ctx).reserveReply}
	options.Fits = func(m proto.Message) (bool, error) {
		full, err := budget.add(m)
		return !full, err
	}
	vectors := &vectorSearch{server: s, ctx: ctx, state: r.state, sessionID: req.SessionId}
	if s.embedding != nil && !req.WordsOnly {
		options.Signals = append(options.Signals, vectors.signal())
	}
	reply, next, err := search.Search(ctx, r.rows, req, options)
	if err == nil {
		reply.Warnings, r.similar = append(reply.Warnings, vectors.warnings...), vectors.matches
	}
	return reply, next, err
}

// prepareSearch waits for the call's consistency, and shows the search to plugins as a query whose content filter is the
// text. They may refuse it, change the text, or narrow it: a hit must also match the query that they return.
func (s *Server) prepareSearch(ctx context.Context, req *pb.SearchRequest) (q *parsedQuery, o search.Options, err error) {
	query := &pb.QueryRequest{After: req.After, Before: req.Before, Filters: map[string]string{"content": req.Q}}
	if req.SessionId != "" {
		if req.SessionId, err = graph.CheckSessionID("session_id", req.SessionId); err != nil {
			return nil, o, err
		}
		query.SessionId = &req.SessionId
	}
	if len(req.Types) == 1 {
		query.NodeType = &req.Types[0]
	}
	if err := s.awaitConsistency(ctx); err != nil {
		return nil, o, err
	}
	q, hooked := &parsedQuery{}, proto.CloneOf(query)
	if q.afterQuery, err = s.runQueryHooks(ctx, hooked); err != nil || proto.Equal(query, hooked) {
		return q, o, err
	}
	req.Q, query = hooked.Filters["content"], proto.CloneOf(hooked)
	delete(query.Filters, "content")
	if q.Query, err = graph.NewQuery(query); err != nil {
		return nil, o, err
	}
	return q, search.Options{Accept: q.Selects}, search.Validate(req)
}

// statusWait is how long Status waits for the index before it reports that the index is being built.
const statusWait = time.Second

// Status reports the state of this node's index.
func (s *searchService) Status(ctx context.Context, _ *pb.SearchStatusRequest) (*pb.SearchStatusResponse, error) {
	if s.cfg.SearchOff {
		return &pb.SearchStatusResponse{State: "off"}, nil
	}
	if err := s.awaitConsistency(ctx); err != nil {
		return nil, err
	}
	if !s.atLevel2() {
		return &pb.SearchStatusResponse{State: "unavailable"}, nil
	}
	wait, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	_, rows, err := s.openDerived(wait, search.Name)
	if errors.Is(err, derived.ErrBehind) {
		progress, err := s.indexer.Progress(search.Name)
		return &pb.SearchStatusResponse{State: "building", Progress: progress}, err
	} else if err != nil {
		return nil, err
	}
	defer rows.Close()
	reply := &pb.SearchStatusResponse{State: "ready", Progress: 1}
	reply.IndexedNodes, reply.IndexBytes, err = search.Size(rows)
	return reply, err
}
