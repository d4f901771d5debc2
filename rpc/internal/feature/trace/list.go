package trace

import (
	"cmp"
	"context"
	"math"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

// ListTraces returns a page of traces.
func (s *Service) ListTraces(ctx context.Context, req *pb.ListTracesRequest) (*pb.ListTracesResponse, error) {
	return s.Index.ListTraces(ctx, req)
}

// ListSpans returns spans of any trace.
func (s *Service) ListSpans(ctx context.Context, req *pb.ListSpansRequest) (reply *pb.ListSpansResponse, err error) {
	byTime, err := checkList(req)
	if err != nil {
		return nil, err
	}
	defer s.Graph.TimeRead()()
	if err := s.Graph.AwaitConsistency(ctx); err != nil {
		return nil, err
	}
	if byTime && req.SpanId == "" {
		err = s.Index.ReadLocal(ctx, func(st *txn.Snapshot, r *usage.Reader) (err error) {
			p := &page{state: st, isTable: true}
			if req.WithContent {
				p.texts = &stored.SpanReader{Read: stored.In(st.Graph)}
			}
			reply, err = r.ListSteps(ctx, st, req, p.listed)
			return err
		})
		return reply, err
	}
	st, err := s.Graph.OpenSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	if req.SpanId == "" {
		return listByArrival(ctx, st, req)
	}
	span, err := s.findSpan(ctx, st, req.SpanId)
	if span == nil {
		return &pb.ListSpansResponse{}, err
	}
	return &pb.ListSpansResponse{Spans: []*pb.Span{span}}, err
}

// checkList validates a request, and reports whether it lists by start time.
func checkList(req *pb.ListSpansRequest) (byTime bool, err error) {
	if _, err := txn.PageSize(req.GetPageSize(), maxPageSize); err != nil {
		return false, err
	}
	if n := len(req.GetSessionId()); n > graph.MaxIDBytes {
		return false, graph.Invalidf("session_id", "is %d bytes, at most %d", n, graph.MaxIDBytes)
	}
	plain := &pb.ListSpansRequest{SessionId: req.SessionId, SpanId: req.SpanId, PageSize: req.PageSize, PageToken: req.PageToken, OrderBy: req.OrderBy}
	needsIndex := !proto.Equal(req, plain) // the request sets a field that a listing by arrival does not support
	byTime = req.OrderBy == "time" || needsIndex
	switch {
	case req.OrderBy == "arrival" && byTime:
		err = graph.Invalidf("order_by", "must be time with an offset, a total or a filter other than session_id")
	case req.OrderBy != "" && req.OrderBy != "arrival" && req.OrderBy != "time":
		err = graph.Invalidf("order_by", "%.64q is unknown; use arrival or time", req.OrderBy)
	}
	return byTime, err
}

// findSpan returns the newest observation with an id, or else the derived span, or nil.
func (s *Service) findSpan(ctx context.Context, st *txn.Snapshot, id string) (span *pb.Span, err error) {
	for n, err := range stored.Lookup(recorded.WithRemnants(st.Graph), recorded.ObservationKey(id)) {
		if err != nil {
			return nil, err
		}
		if n.Type == stored.SpanType {
			return (&page{state: st}).listed(n.Node)
		}
	}
	if !mayBeDerived(st, id) {
		return nil, nil
	}
	err = s.Index.ReadLocal(ctx, func(st *txn.Snapshot, r *usage.Reader) error {
		n, err := r.DerivedSpan(id)
		if n != nil {
			span, err = (&page{state: st}).listed(n)
		}
		return err
	})
	return span, err
}

func listByArrival(ctx context.Context, st *txn.Snapshot, req *pb.ListSpansRequest) (*pb.ListSpansResponse, error) {
	tokens := st.PageTokens(&pb.ListSpansRequest{SessionId: req.SessionId})
	cursor, err := remnants.ReadCursor(tokens, req.PageToken)
	var session graph.NodeRecord
	if err == nil && req.SessionId != "" {
		_, session, err = stored.GetSession(st.Graph, strings.ToLower(req.SessionId))
	}
	if err != nil {
		return nil, err
	}
	p := &page{state: st, isTable: true}
	spans := txn.NewPage[*pb.Span](ctx, cmp.Or(int(req.PageSize), txn.DefaultLimit))
	walk := graph.Walk{Session: session.Position, Type: stored.SpanType}
	if cursor.Place != nil { // among spans with the cursor's time, the first one was archived last
		walk.From = &graph.Place{Time: cursor.Place.Time, Position: math.MaxInt64}
		for n, err := range stored.Walk(p.view(), walk) {
			if err != nil {
				return nil, err
			}
			cursor.Observe(graph.Place{Time: graph.Time(n.Node), Position: n.Record.Position})
			break
		}
	}
	walk.From = cursor.Place
	for n, err := range stored.Walk(p.view(), walk) {
		if err != nil {
			return nil, err
		}
		resent, err := recorded.IsResentSpan(p.view(), n)
		if err != nil {
			return nil, err
		}
		if resent {
			continue
		}
		span, err := p.listed(n.Node)
		if err != nil {
			return nil, err
		}
		place := graph.Place{Time: graph.Time(n.Node), Position: n.Record.Position}
		cursor.Observe(place)
		added, err := spans.Add(span, place)
		if !added {
			return &pb.ListSpansResponse{Spans: spans.Items, NextPageToken: cursor.Token(spans.Next), Warnings: cursor.Warnings()}, err
		}
	}
	warnings, err := usage.ExpiredWarnings(st, req, len(spans.Items))
	return &pb.ListSpansResponse{Spans: spans.Items, Warnings: append(warnings, cursor.Warnings()...)}, err
}

// listed returns a span with its attributes, even if the page has no inputs and outputs.
func (p *page) listed(n *pb.Node) (*pb.Span, error) {
	span, err := p.present(n)
	if err == nil {
		span.Attributes = attributes(stored.Span(n))
	}
	return span, err
}
