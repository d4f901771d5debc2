package rpc

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/admission"
)

// selection is a query without what may differ from page to page.
func selection(req *pb.QueryRequest) *pb.QueryRequest {
	return &pb.QueryRequest{
		SessionId: req.SessionId, NodeType: req.NodeType, After: req.After, Before: req.Before, Filters: req.Filters,
	}
}

// A question is a query that was checked.
type question struct {
	*graph.Query
	limit, offset int
	// answered is told how many nodes were returned; nil when nobody wants to know.
	answered func(nodes int)
}

// end says how many nodes were returned.
func (q *question) end(nodes int) {
	if q.answered != nil {
		q.answered(nodes)
	}
}

// questionOf checks a query. otherwise is the limit of one that names none.
func questionOf(req *pb.QueryRequest, otherwise int) (*question, error) {
	q := &question{}
	var err error
	if q.Query, err = graph.NewQuery(req); err != nil {
		return nil, err
	}
	q.limit, q.offset, err = paging(req.GetLimit(), req.GetOffset(), otherwise)
	return q, err
}

// prepare waits until the state of this node is as fresh as the query asks for, and lets the query pass the plugins, which may change it. They
// are those that this state wants: a node that lags lets nothing past a guard that is older than the answer.
func (s *Server) prepare(ctx context.Context, q *question, req *pb.QueryRequest) error {
	if err := s.fresh(ctx); err != nil {
		return err
	}
	var err error
	if q.answered, err = s.asked(ctx, req); err != nil || q.answered == nil {
		return err
	}
	q.Query, err = graph.NewQuery(req)
	return err
}

// scansPerProcessor bounds the queries that read records one by one: with hundreds of them heartbeats would wait for a processor, and the leader change.
const scansPerProcessor = 4

// Query returns a page of the nodes that match.
func (s *Server) Query(ctx context.Context, req *pb.QueryRequest) (*pb.QueryResponse, error) {
	q, err := questionOf(req, graph.DefaultQueryLimit)
	if err != nil {
		return nil, err
	}
	defer s.metrics.Read()()
	done := s.metrics.Query()
	if err := s.prepare(ctx, q, req); err != nil {
		return nil, err
	}
	st, err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	if q.Scans() { // of the state that the plugins were asked about
		select {
		case s.scanning <- struct{}{}:
			defer func() { <-s.scanning }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	pages := st.pages(ctx, selection(req))
	from, err := pages.place(req.GetPageToken())
	if err != nil {
		return nil, err
	}
	page, err := q.Page(st.view, graph.Paging{
		From: from, Offset: q.offset, Limit: q.limit, SkipTotal: req.GetSkipTotal(), MaxBytes: maxPageBytes, Grown: callOf(ctx).reserveReply, Expired: nearDeadline(ctx),
	})
	if err != nil {
		return nil, err
	}
	if seeded.S18 {
		callOf(ctx).at(fsm.Revision(s.machine.Store().System()))
	}
	done()
	q.end(len(page.Nodes))
	return &pb.QueryResponse{
		Nodes: page.Nodes, TotalCount: page.Total, TotalIsLowerBound: page.LowerBound, NextPageToken: pages.token(page.Next),
	}, nil
}

// nearDeadline tells when a call has no time left but for its answer.
func nearDeadline(ctx context.Context) func() bool {
	deadline, ok := ctx.Deadline()
	return func() bool { return ctx.Err() != nil || (ok && time.Until(deadline) < admission.ReplyMargin) }
}

// StreamQuery streams all nodes that match, from one snapshot.
func (s *Server) StreamQuery(req *pb.QueryRequest, stream grpc.ServerStreamingServer[pb.Node]) error {
	ctx := stream.Context()
	q, err := questionOf(req, everything)
	if err != nil {
		return err
	}
	done := s.metrics.Query()
	if err := s.waitFirst(ctx, func(ctx context.Context) error { return s.prepare(ctx, q, req) }); err != nil {
		return err
	}
	st, err := s.open(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	pages := st.pages(ctx, selection(req))
	from, err := pages.place(req.GetPageToken())
	if err != nil {
		return err
	}
	progress := progressOf(ctx, pages)
	if from != nil {
		q.offset = 0
	}
	sent := 0
	defer func() {
		s.metrics.Streamed(callOf(ctx).method, sent%countEvery)
		q.end(sent)
	}()
	err = q.Each(st.view, from, q.offset, q.limit, func(m graph.Match) (bool, error) {
		node, err := m.Wire()
		if err == nil {
			err = stream.SendMsg(admission.Encoded(node))
		}
		if err != nil {
			return false, err
		}
		progress.at(m.Place)
		if sent++; sent%countEvery == 0 {
			s.metrics.Streamed(callOf(ctx).method, countEvery)
		}
		return true, nil
	}, nil)
	if err == nil {
		done()
	}
	return err
}

// countEvery is after how many nodes of a stream they are counted.
const countEvery = 256

// everything is no limit.
const everything = -1

// readFirst is read for a stream.
func (s *Server) readFirst(ctx context.Context) (*state, error) {
	if err := s.waitFirst(ctx, s.fresh); err != nil {
		return nil, err
	}
	return s.open(ctx)
}

// waitFirst does what a stream waits for before it reads. That alone is bound by the timeout of calls, and by its caller's deadline.
func (s *Server) waitFirst(ctx context.Context, wait func(context.Context) error) error {
	patience := s.cfg.RequestTimeout
	if left, set := admission.TimeLeft(ctx); set {
		patience = min(patience, left)
	}
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return wait(limited)
}

// A progress is how far a stream has come, for whoever is cut off and goes on from there.
type progress struct {
	mu     sync.Mutex
	place  graph.Place
	passed bool
	tokens tokens
}

// progressOf is that of a call, which is told in tokens of its selection.
func progressOf(ctx context.Context, t tokens) *progress {
	p := callOf(ctx).progress
	if p == nil {
		p = &progress{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tokens = t
	return p
}

func (p *progress) at(place graph.Place) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.place, p.passed = place, true
}

// withResumeToken adds to an error the page token from which the stream can be resumed.
func (p *progress) withResumeToken(err error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.passed {
		return err
	}
	place := p.place
	return &notedError{err: err, notes: map[string]string{"page_token": p.tokens.token(&place)}}
}
