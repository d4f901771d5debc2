package trace_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/trace"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func write(t testing.TB, e *txn.Engine, b record.Batch) {
	txntest.Must(record.Run(txntest.Must(e.Begin(t.Context(), nil))(t), b))(t)
}

// addTraces stores traces of three spans and a call, a second apart. A session has 10, a user 100, and one in 10 fails.
func addTraces(t testing.TB, g *txntest.Graph, from, to int) {
	for first := from; first < to; first += 100 {
		var b record.Batch
		for i := first; i < first+100; i++ {
			id, key, at := fmt.Sprint(i), fmt.Sprint("chat ", i/10), time.Unix(int64(1+i), 0)
			b.Calls = append(b.Calls, &request.Call{
				SessionKey: key, TraceID: id, SpanID: "llm", Model: "gpt-4o", Start: at, End: at, Usage: &message.Usage{Prompt: 100},
				Input:  []message.Message{message.NewText(message.User, "question "+id)},
				Output: []message.Message{message.NewText(message.Assistant, "answer "+id)},
			})
			for kind, parent := range map[string]string{"agent": "", "chain": "agent", "llm": "chain"} {
				b.Spans = append(b.Spans, &request.Span{SessionKey: key, User: fmt.Sprint(i / 100), StoredSpan: &pb.StoredSpan{
					TraceId: id, SpanId: kind, ParentSpanId: parent, Kind: kind, StartTime: timestamppb.New(at), Failed: i%10 == 0,
				}})
			}
		}
		write(t, g.Engine, b)
	}
}

func pageRequests(limit int32) map[string]*pb.ListTracesRequest {
	return map[string]*pb.ListTracesRequest{
		"latest": {Limit: limit}, "old": {Limit: limit, Before: &timestamppb.Timestamp{Seconds: 90}},
		"user": {Limit: limit, User: "0"}, "failed": {Limit: limit, Failed: new(true)},
	}
}

func readFullPage(t testing.TB, g *txntest.Graph, req *pb.ListTracesRequest) {
	got := txntest.Must((&usage.Service{Graph: g}).ListTraces(t.Context(), req))(t).Traces
	if len(got) != int(req.Limit) || got[0].Answer == "" || got[0].Usage.Cost == nil {
		t.Fatalf("%v gave %v", req, got)
	}
}

func TestAPageOfTracesCostsTheSameWithTenTimesTheData(t *testing.T) {
	g := txntest.New(t, usage.Consumer(nil))
	addTraces(t, g, 0, 100)
	before := map[string]float64{}
	for name, req := range pageRequests(5) {
		before[name] = testing.AllocsPerRun(3, func() { readFullPage(t, g, req) })
	}
	addTraces(t, g, 100, 1000)
	for name, req := range pageRequests(5) {
		if after := testing.AllocsPerRun(3, func() { readFullPage(t, g, req) }); after > 2*before[name] {
			t.Errorf("%s: %.0f allocations, and %.0f with a tenth of the data", name, after, before[name])
		}
	}
}

func TestASessionOfManyTracesIsListedWhole(t *testing.T) {
	g := txntest.New(t, usage.Consumer(nil))
	var b record.Batch
	var got, want []string
	for i := range 1200 {
		span := &request.Span{SessionKey: "other", StoredSpan: &pb.StoredSpan{
			TraceId: fmt.Sprint(i), SpanId: "root", Kind: "chain", StartTime: &timestamppb.Timestamp{Seconds: int64(1 + i/7)},
		}}
		if i%10 != 0 {
			span.SessionKey = "busy"
			want = append(want, span.TraceId)
		}
		b.Spans = append(b.Spans, span)
	}
	write(t, g.Engine, b)
	for req := (&pb.ListTracesRequest{SessionKey: "busy", OldestFirst: true}); got == nil || req.PageToken != ""; {
		page := txntest.Must((&usage.Service{Graph: g}).ListTraces(t.Context(), req))(t)
		if len(page.Traces) == 0 {
			t.Fatal("a page is empty")
		}
		for _, trace := range page.Traces {
			got = append(got, trace.TraceId)
		}
		req.PageToken = page.NextPageToken
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestIndexingASpanCostsTheSameInALongTrace(t *testing.T) {
	e := txntest.Must(txn.OpenMemory(t.Context(), time.Now))(t)
	defer e.Machine.Close()
	indexer := derived.New(e.Machine.Store(), e.Logger, usage.Consumer(nil))
	var stored int64
	add := func(count int) {
		var b record.Batch
		for range count {
			stored++
			b.Spans = append(b.Spans, &request.Span{StoredSpan: &pb.StoredSpan{
				TraceId: "long", SpanId: fmt.Sprint(stored), Kind: "chain", StartTime: &timestamppb.Timestamp{Seconds: stored},
				Labels: &pb.Labels{Tags: []string{fmt.Sprint("tag ", stored)}},
			}})
		}
		write(t, e, b)
		if err := indexer.CatchUp(); err != nil {
			t.Fatal(err)
		}
	}
	add(200)
	short := testing.AllocsPerRun(5, func() { add(1) })
	add(1800)
	if long := testing.AllocsPerRun(5, func() { add(1) }); long > 2*short {
		t.Errorf("%.0f allocations at 2,000 spans, and %.0f at 200", long, short)
	}
}

// BenchmarkListTraces reads pages of 50 traces from Pebble, without the RPC.
func BenchmarkListTraces(b *testing.B) {
	g := txntest.NewOn(b, txntest.Must(store.OpenPebble(b.TempDir(), store.Options{}))(b), usage.Consumer(nil))
	stored := 0
	for _, count := range []int{2000, 20_000} {
		addTraces(b, g, stored, count)
		stored = count
		if err := g.Indexer.CatchUp(); err != nil {
			b.Fatal(err)
		}
		for name, req := range pageRequests(50) {
			readFullPage(b, g, req)
			b.Run(fmt.Sprint(name, "/", count), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					readFullPage(b, g, req)
				}
			})
		}
	}
}

func TestATraceWithoutModelSpansShowsItsCallsAmongItsSpans(t *testing.T) {
	g := txntest.New(t, usage.Consumer(nil))
	service := &trace.Service{Graph: g, Index: &usage.Service{Graph: g}}
	addSpan := func(kind string, second int64) {
		s := &pb.StoredSpan{TraceId: "t", SpanId: kind, Name: kind, Kind: kind, StartTime: &timestamppb.Timestamp{Seconds: second}}
		write(t, g.Engine, record.Batch{Spans: []*request.Span{{StoredSpan: s}}})
	}
	wantSteps := func(want ...string) {
		t.Helper()
		var paged, listed []string
		for req := (&pb.GetTraceRequest{TraceId: "t", PageSize: 1}); paged == nil || req.PageToken != ""; {
			page := txntest.Must(service.GetTrace(t.Context(), req))(t)
			paged = append(paged, page.Spans[0].Name)
			req.PageToken = page.NextPageToken
			txntest.Must(service.GetTrace(t.Context(), &pb.GetTraceRequest{TraceId: "t", SpanId: page.Spans[0].SpanId}))(t)
		}
		for _, req := range []*pb.ListSpansRequest{{TraceId: "t"}, {OrderBy: "time"}} {
			for _, s := range slices.Backward(txntest.Must(service.ListSpans(t.Context(), req))(t).Spans) {
				listed = append(listed, s.Name)
			}
		}
		if !slices.Equal(paged, want) || !slices.Equal(listed, slices.Concat(want, want)) {
			t.Errorf("the pages have %v and the two lists %v, want %v in each", paged, listed, want)
		}
	}
	write(t, g.Engine, record.Batch{Calls: []*request.Call{{
		TraceID: "t", SpanID: "llm", Model: "gpt-4o", Start: time.Unix(2, 0), End: time.Unix(3, 0),
		Input:  []message.Message{message.NewText(message.User, "question")},
		Output: []message.Message{{Role: message.Assistant, ToolCalls: []message.ToolCall{{ID: "1", Name: "search"}}}},
	}}})
	addSpan("agent", 1)
	addSpan("chain", 5)
	wantSteps("agent", "gpt-4o", "search", "chain")
	addSpan("tool", 4)
	wantSteps("agent", "gpt-4o", "tool", "chain")
	addSpan("llm", 2)
	wantSteps("agent", "llm", "tool", "chain")
}
