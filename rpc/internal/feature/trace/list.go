package trace

import (
	"cmp"
	"context"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const defaultListSize = 100

// ListSpans returns spans of any trace.
func (s *Service) ListSpans(ctx context.Context, req *pb.ListSpansRequest) (*pb.ListSpansResponse, error) {
	size, err := txn.PageSize(req.GetPageSize(), maxPageSize)
	if err != nil {
		return nil, err
	}
	if n := len(req.GetSessionId()); n > graph.MaxIDBytes {
		return nil, graph.Invalidf("session_id", "is %d bytes, at most %d", n, graph.MaxIDBytes)
	}
	defer s.Graph.TimeRead()()
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	if req.GetSpanId() == "" {
		return listSpans(ctx, st, req, cmp.Or(size, defaultListSize))
	}
	for n, err := range stored.Lookup(st.Graph, record.ObservationKey(req.SpanId)) {
		if err != nil {
			return nil, err
		}
		if n.Type == stored.SpanType {
			span, err := listed(st, n.Node)
			return &pb.ListSpansResponse{Spans: []*pb.Span{span}}, err
		}
	}
	return &pb.ListSpansResponse{}, nil
}

func listSpans(ctx context.Context, st *txn.Snapshot, req *pb.ListSpansRequest, size int) (*pb.ListSpansResponse, error) {
	tokens := st.PageTokens(&pb.ListSpansRequest{SessionId: req.SessionId})
	last, err := tokens.Cursor(req.PageToken)
	var session graph.NodeRecord
	if err == nil && req.SessionId != "" {
		_, session, err = stored.GetSession(st.Graph, strings.ToLower(req.SessionId))
	}
	if err != nil {
		return nil, err
	}
	reply, budget := &pb.ListSpansResponse{}, txn.NewPageBudget(ctx, true)
	for n, err := range stored.Walk(st.Graph, graph.Walk{Session: session.Position, Type: stored.SpanType, From: last}) {
		if err != nil {
			return nil, err
		}
		span, err := listed(st, n.Node)
		if err != nil {
			return nil, err
		}
		if full, err := budget.Add(span); err != nil || full || len(reply.Spans) == size {
			reply.NextPageToken = tokens.Token(last)
			return reply, err
		}
		reply.Spans, last = append(reply.Spans, span), &graph.Place{Time: graph.Time(n.Node), Position: n.Record.Position}
	}
	return reply, nil
}

// listed returns a span with its attributes, but without its input and output.
func listed(st *txn.Snapshot, n *pb.Node) (*pb.Span, error) {
	p := &page{trace: record.Trace{View: st.Graph, ID: stored.TraceID(n)}}
	span, err := p.present(n)
	if err == nil {
		span.Attributes = attributes(stored.Span(n))
	}
	return span, err
}
