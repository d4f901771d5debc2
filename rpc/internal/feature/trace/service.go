// Package trace serves traces, and the files that they refer to.
package trace

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// Graph is what the service needs of a [txn.Engine].
type Graph interface {
	BeginRead(context.Context) (*txn.Snapshot, error)
	AwaitConsistency(context.Context) error
	OpenSnapshot(context.Context) (*txn.Snapshot, error)
	TimeRead() func()
	Begin(ctx context.Context, req proto.Message) (*txn.Txn, error)
	ProposeInternal(context.Context, graph.Tenant, *logpb.Command) (fsm.Result, error)
}

// Service implements TraceService.
type Service struct {
	graphgrpc.UnimplementedTraceServiceServer
	Graph Graph
	// Index has the rows of traces.
	Index *usage.Service
	// Pipeline stores the spans that arrived before their traces had a session.
	Pipeline ingest.Pipeline
}

const (
	maxPageSize = 10_000
	// summarizedSpans is how many spans the first page reads for the session and the labels, even if it returns fewer.
	summarizedSpans = 1000
)

// GetTrace returns the spans of a trace.
func (s *Service) GetTrace(ctx context.Context, req *pb.GetTraceRequest) (*pb.Trace, error) {
	if n := len(req.GetTraceId()); n == 0 || n > graph.MaxNameBytes {
		return nil, graph.Invalidf("trace_id", "is %d bytes, must be 1 to %d", n, graph.MaxNameBytes)
	}
	if _, err := txn.PageSize(req.GetPageSize(), maxPageSize); err != nil {
		return nil, err
	}
	defer s.Graph.TimeRead()()
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	p := &page{ctx: ctx, state: st}
	span, err := find(p.view(), req.TraceId, req.SpanId)
	// No stored span matches. The trace may have only calls and tool invocations, or the span id may be the node id of
	// one of them. The index serves those as derived spans. If it has none either, the NotFound error stands.
	if errors.Is(err, graph.NotFound) && mayBeDerived(st, req.SpanId) {
		if reply, err := s.getDerived(ctx, req); reply != nil || err != nil {
			return reply, err
		}
	}
	if err != nil {
		return nil, err
	}
	// The trace has stored spans, but perhaps none for its calls. getDerived then merges the derived spans with the
	// stored ones. If the index has no derived spans, the stored spans alone are the answer.
	if req.SpanId == "" && mayLackModelSpans(recorded.Trace{View: p.view(), ID: stored.TraceID(span)}) {
		if reply, err := s.getDerived(ctx, req); reply != nil || err != nil {
			return reply, err
		}
	}
	return p.get(req, span, p.storedSpans)
}

func (p *page) storedSpans(traceID string, after *graph.Place) iter.Seq2[stored.Node, error] {
	return recorded.SpansWithRemnants(p.view(), p.state.Graph, traceID, after)
}

// A spanSource yields the spans of a trace in order of start time. It begins behind the cursor after, or at the first
// span if after is nil.
type spanSource func(traceID string, after *graph.Place) iter.Seq2[stored.Node, error]

// get answers a request. span is the span that the request names, or else any span of its trace.
func (p *page) get(req *pb.GetTraceRequest, span *pb.Node, source spanSource) (*pb.Trace, error) {
	id := stored.TraceID(span)
	tokens := p.state.PageTokens(&pb.GetTraceRequest{TraceId: id, SpanId: req.SpanId})
	after, err := tokens.Cursor(req.GetPageToken())
	if err != nil {
		return nil, err
	}
	spans := source(id, after)
	if req.SpanId != "" {
		spans = func(yield func(stored.Node, error) bool) { yield(stored.Node{Node: span}, nil) }
	}
	p.size = int(req.PageSize)
	p.reply = &pb.Trace{TraceId: id}
	p.reply.Incomplete, err = recorded.Trace{View: p.view(), ID: id}.Incomplete()
	if err != nil {
		return nil, err
	}
	if !req.WithoutContent {
		p.texts = &stored.SpanReader{Read: stored.In(p.view())}
	}
	if err := p.read(spans, after == nil); err != nil {
		return nil, err
	}
	if p.full {
		p.reply.NextPageToken = tokens.Token(&p.last)
	}
	return p.reply, nil
}

// find returns the stored span with an id or, if spanID is empty, any span of the trace. Hex digits may be in either
// case: each id is tried as it was given, and then in lower case if that differs.
func find(v graph.View, traceID, spanID string) (*pb.Node, error) {
	missing := stored.NotFound("trace", "Trace", traceID)
	for _, id := range slices.Compact([]string{traceID, strings.ToLower(traceID)}) {
		t := recorded.Trace{View: v, ID: id}
		for _, wanted := range slices.Compact([]string{spanID, strings.ToLower(spanID)}) {
			// This loop takes only the first result. Without a result, the next spelling is tried.
			for n, err := range t.Spans(wanted) {
				return n.Node, err
			}
		}
		// This loop only tests whether the trace has any span. If so, the error names the span instead of the trace,
		// with the span id cut to a bounded length and to valid UTF-8.
		for _, err := range t.Spans("") {
			missing = cmp.Or(err, stored.NotFound("span", "Span", id+"/"+truncate.Bytes(spanID, graph.MaxNameBytes)))
			break
		}
	}
	return nil, missing
}

// A page builds one reply of GetTrace.
type page struct {
	ctx   context.Context
	state *txn.Snapshot
	// remnants and prices are nil until a span needs them.
	remnants *remnants.View
	prices   *usage.Pricer
	// isTable is set for a listing of spans, whose token counts clients add up. If several spans report one call, only
	// the span that reported it first then has the tokens, so that the sum counts the call once.
	isTable bool
	// texts is nil if the spans are returned without their content.
	texts *stored.SpanReader
	// size is the page size, 0 for as many as fit. bytes is the size of the reply so far.
	size, bytes int
	reply       *pb.Trace
	// full is set once a span did not fit, and last is the place of the span before it.
	full bool
	last graph.Place
	// hasCall is set if the reply's session was taken from a model span.
	hasCall bool
}

func (p *page) view() *remnants.View {
	if p.remnants == nil {
		p.remnants = recorded.WithRemnants(p.state.Graph)
	}
	return p.remnants
}

// read fills the page. The first page also gets the session and the labels.
func (p *page) read(spans iter.Seq2[stored.Node, error], isFirst bool) error {
	count := 0
	for n, err := range spans {
		if err == nil && !p.full {
			err = p.add(n)
		}
		needsMoreForSummary := isFirst && count < summarizedSpans
		if err != nil {
			return err
		}
		if p.full && !needsMoreForSummary {
			return nil
		}
		if isFirst {
			p.summarize(n.Node)
		}
		count++
	}
	return nil
}

func (p *page) summarize(n *pb.Node) {
	s, r := stored.Span(n), p.reply
	isFirstModelSpan := s.Kind == "llm" && !p.hasCall
	if r.SessionId == "" || isFirstModelSpan {
		r.SessionId = n.SessionId
		p.hasCall = s.Kind == "llm"
	}
	labels := recorded.Labels{Environment: r.Environment, Release: r.Release, Tags: r.Tags}.Or(recorded.LabelsOf(s.Labels))
	r.Environment = labels.Environment
	r.Release = labels.Release
	r.Tags = labels.Tags
}

// add adds a span to the reply, or marks the page as full. The first span always fits.
func (p *page) add(n stored.Node) error {
	// most is the limit in bytes. Without a page size, the whole reply may have MaxContextBytes, and the spans get that
	// less one ordinary page, which leaves room for the other fields. With a page size, they get one ordinary page.
	most := graph.MaxContextBytes - txn.MaxPageBytes
	if p.size > 0 {
		most = txn.MaxPageBytes
		p.full = len(p.reply.Spans) == p.size
	}
	if p.full {
		return nil
	}
	span, err := p.present(n.Node)
	p.bytes += proto.Size(span) + txn.EntryOverhead
	p.full = p.bytes > most && len(p.reply.Spans) > 0
	if err != nil || p.full {
		return err
	}
	p.reply.Spans = append(p.reply.Spans, span)
	if span.Archived {
		p.reply.Archived = true
		p.reply.Warnings = recorded.AddRestoreHint(p.reply.Warnings, span.SessionId)
	}
	p.last = placeOf(n)
	return txn.CallOf(p.ctx).ReserveReply(p.bytes)
}

// present returns a span as callers see it.
func (p *page) present(n *pb.Node) (span *pb.Span, err error) {
	s := stored.Span(n)
	span = &pb.Span{
		SpanId: s.SpanId, ParentSpanId: s.ParentSpanId, Name: s.Name, Kind: s.Kind, StartTime: s.StartTime, EndTime: s.EndTime, SessionId: n.SessionId,
		TraceId: s.TraceId, InputForm: s.InputForm, OutputForm: s.OutputForm, Labels: s.Labels, Archived: stored.IsArchived(n),
		ArrivedAt: n.CreatedAt, Outcome: stored.Outcome(n), SentStatus: s.SentStatus,
	}
	if s.Failed {
		span.Error = cmp.Or(s.Error, "error")
	} else {
		span.SentMessage = s.Error
	}
	for _, w := range s.Warnings {
		span.Warnings = append(span.Warnings, w.Reason+": "+w.Message)
	}
	if p.texts != nil {
		text, whole, err := p.texts.Text(n)
		if err != nil {
			return nil, err
		}
		if !whole {
			span.Warnings = append(span.Warnings, "incomplete: the span lacks the text that it shares with one that is missing")
		}
		span.Input = text.Input
		span.Output = text.Output
		span.Attributes = attributes(s)
	}
	return span, p.addNodes(span, n)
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

// maxDepth bounds the nesting of a value in a reply, because clients limit it too. Anything deeper is returned as JSON
// text.
const maxDepth = 24

func valueOf(v any, depth int) *structpb.Value {
	switch v := v.(type) {
	case json.Number:
		f, err := v.Float64()
		isInexactInteger := math.Abs(f) >= 1<<53 && !strings.ContainsAny(string(v), ".eE")
		if err != nil || isInexactInteger {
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
