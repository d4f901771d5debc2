// Package trace serves the traces that OTLP ingestion kept.
package trace

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/txn"
)

// Graph is what the service needs of a [txn.Engine].
type Graph interface {
	BeginRead(context.Context) (*txn.Snapshot, error)
	TimeRead() func()
}

// Service implements TraceService.
type Service struct {
	graphgrpc.UnimplementedTraceServiceServer
	Graph Graph
}

const maxPageSize = 10_000

// GetTrace returns the spans of a trace.
func (s *Service) GetTrace(ctx context.Context, req *pb.GetTraceRequest) (*pb.Trace, error) {
	if n := len(req.GetTraceId()); n == 0 || n > graph.MaxNameBytes {
		return nil, graph.Invalidf("trace_id", "is %d bytes, must be 1 to %d", n, graph.MaxNameBytes)
	}
	size, err := txn.PageSize(req.GetPageSize(), maxPageSize)
	if err != nil {
		return nil, err
	}
	defer s.Graph.TimeRead()()
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	t := record.Trace{View: st.Graph, ID: req.TraceId}
	reply, all, err := summarize(t, req.SpanId)
	if err == nil && len(all) == 0 {
		t.ID = strings.ToLower(t.ID)
		reply, all, err = summarize(t, strings.ToLower(req.SpanId))
	}
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, stored.NotFound("trace", "Trace", strings.TrimSuffix(req.TraceId+"/"+req.SpanId[:min(len(req.SpanId), graph.MaxNameBytes)], "/"))
	}
	pages := st.PageTokens(&pb.GetTraceRequest{TraceId: t.ID, SpanId: req.SpanId})
	after, err := pages.Cursor(req.GetPageToken())
	if err != nil {
		return nil, err
	}
	if after != nil {
		all = slices.DeleteFunc(all, func(p graph.Place) bool { return comparePlaces(p, *after) <= 0 })
	}
	if err := fill(ctx, t, reply, all, size, !req.WithoutContent); err != nil {
		return nil, err
	}
	if n := len(reply.Spans); n < len(all) {
		reply.NextPageToken = pages.Token(&all[n-1])
	}
	return reply, nil
}

func comparePlaces(a, b graph.Place) int {
	return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Position, b.Position))
}

// summarize returns a trace without its spans, and their places by start time. spanID, if not empty, selects one span.
func summarize(t record.Trace, spanID string) (*pb.Trace, []graph.Place, error) {
	type entry struct {
		graph.Place
		sessionID string
		labels    record.Labels
		isCall    bool
	}
	var entries []entry
	seen := map[string]bool{} // a span that was sent again while its session was archived is there twice
	for n, err := range t.Spans(spanID) {
		if err != nil {
			return nil, nil, err
		}
		if s := stored.Span(n.Node); s != nil && !seen[s.SpanId] {
			seen[s.SpanId] = true
			place := graph.Place{Time: s.StartTime.AsTime().UnixNano(), Position: n.Record.Position}
			entries = append(entries, entry{place, n.SessionId, record.LabelsOf(s.Labels), s.Kind == "llm"})
		}
	}
	slices.SortFunc(entries, func(a, b entry) int { return comparePlaces(a.Place, b.Place) })
	reply, places, labels := &pb.Trace{TraceId: t.ID}, make([]graph.Place, len(entries)), record.Labels{}
	for i, e := range entries {
		places[i], labels = e.Place, labels.Or(e.labels)
	}
	if len(entries) > 0 {
		reply.SessionId = entries[max(0, slices.IndexFunc(entries, func(e entry) bool { return e.isCall }))].sessionID
	}
	reply.Environment, reply.Release, reply.Tags = labels.Environment, labels.Release, labels.Tags
	return reply, places, nil
}

// fill adds the first of some spans to a reply: as many as size asks for and as fit, and at least one.
func fill(ctx context.Context, t record.Trace, reply *pb.Trace, places []graph.Place, size int, withContent bool) error {
	bytes, most := 0, graph.MaxContextBytes-txn.MaxPageBytes
	if size > 0 {
		places, most = places[:min(len(places), size)], txn.MaxPageBytes
	}
	for _, place := range places {
		n, err := stored.Decode(t.View.NodeAt(place.Position))
		if err != nil {
			return err
		}
		span, err := present(t, n.Node, withContent)
		bytes += proto.Size(span) + txn.EntryOverhead
		if err != nil || bytes > most && len(reply.Spans) > 0 {
			return err
		}
		if err := txn.CallOf(ctx).ReserveReply(bytes); err != nil {
			return err
		}
		reply.Spans = append(reply.Spans, span)
	}
	return nil
}

// present returns a span as callers see it.
func present(t record.Trace, n *pb.Node, withContent bool) (span *pb.Span, err error) {
	s := stored.Span(n)
	span = &pb.Span{
		SpanId: s.SpanId, ParentSpanId: s.ParentSpanId, Name: s.Name, Kind: s.Kind, StartTime: s.StartTime, EndTime: s.EndTime, SessionId: n.SessionId,
	}
	if s.Failed {
		span.Error = cmp.Or(s.Error, "error")
	}
	for _, w := range s.Warnings {
		span.Warnings = append(span.Warnings, w.Reason+": "+w.Message)
	}
	if withContent {
		span.Input, span.Output, span.Attributes = s.Input, s.Output, attributes(s)
	}
	span.NodeIds, span.ResponseId, err = t.NodesOf(s)
	return span, err
}

// attributes returns the attributes of a span with their types. JSON that was cut or masked stays a string.
func attributes(s *pb.StoredSpan) *structpb.Struct {
	all := &structpb.Struct{Fields: make(map[string]*structpb.Value, len(s.Attributes))}
	for key, text := range s.Attributes {
		all.Fields[key] = structpb.NewStringValue(text)
	}
	for _, key := range s.JsonAttributes {
		d := json.NewDecoder(strings.NewReader(s.Attributes[key]))
		d.UseNumber()
		var v any
		if d.Decode(&v) == nil && !d.More() {
			all.Fields[key] = valueOf(v, 0)
		}
	}
	return all
}

// maxDepth bounds the nesting of a value in a reply, because clients bound it. Anything deeper is JSON text.
const maxDepth = 24

func valueOf(v any, depth int) *structpb.Value {
	switch v := v.(type) {
	case json.Number:
		f, err := v.Float64()
		if err != nil || math.Abs(f) >= 1<<53 && !strings.ContainsAny(string(v), ".eE") {
			return structpb.NewStringValue(string(v))
		}
		return structpb.NewNumberValue(f)
	case []any:
		if depth < maxDepth {
			list := &structpb.ListValue{}
			for _, item := range v {
				list.Values = append(list.Values, valueOf(item, depth+1))
			}
			return structpb.NewListValue(list)
		}
	case map[string]any:
		if depth < maxDepth {
			o := &structpb.Struct{Fields: map[string]*structpb.Value{}}
			for key, member := range v {
				o.Fields[key] = valueOf(member, depth+1)
			}
			return structpb.NewStructValue(o)
		}
	default:
		value, _ := structpb.NewValue(v) // a string, a bool or nil
		return value
	}
	text, _ := json.Marshal(v) // it was decoded from JSON
	return structpb.NewStringValue(string(text))
}
