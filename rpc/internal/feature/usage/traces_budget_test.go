package usage

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

type searchedPage interface {
	GetNextPageToken() string
	GetStoppedEarly() bool
}

// A pageWalk compares the pages of lists under small budgets with those without a budget.
type pageWalk struct {
	t *testing.T
	// stopped counts the pages that stopped early, and empty those of them without an item.
	stopped, empty int
}

// allItems follows the tokens of a list, and returns the ids on its pages.
func allItems[Q paging.Request, R searchedPage](
	w *pageWalk, budget int64, list func(context.Context, Q) (R, error), req Q, ids func(R) []string,
) (all []string) {
	req = proto.CloneOf(req)
	field := req.ProtoReflect().Descriptor().Fields().ByName("page_token")
	for {
		page, err := list(paging.WithBudget(w.t.Context(), budget), req)
		succeed(w.t, err)
		all = append(all, ids(page)...)
		token := page.GetNextPageToken()
		if page.GetStoppedEarly() {
			w.stopped++
			if len(ids(page)) == 0 {
				w.empty++
			}
			if budget == 0 || token == "" || token == req.GetPageToken() {
				w.t.Fatalf("%v stopped early under the budget %d, with the token %q", req, budget, token)
			}
		}
		if token == "" {
			return all
		}
		req.ProtoReflect().Set(field, protoreflect.ValueOfString(token))
	}
}

func wantSameItems[Q paging.Request, R searchedPage](w *pageWalk, list func(context.Context, Q) (R, error), req Q, ids func(R) []string) {
	want := allItems(w, 0, list, req, ids)
	for _, budget := range []int64{3, 20} {
		if got := allItems(w, budget, list, req, ids); !slices.Equal(got, want) {
			w.t.Fatalf("%v under the budget %d:\ngot  %v\nwant %v", req, budget, got, want)
		}
	}
}

func (w *pageWalk) wantStops() {
	if w.empty == 0 || w.stopped == w.empty {
		w.t.Errorf("%d pages stopped early, and %d of them were empty; want some of both", w.stopped, w.empty)
	}
}

func idsOf[R, T any](items func(R) []T, id func(T) string) func(R) []string {
	return func(reply R) (ids []string) {
		for _, item := range items(reply) {
			ids = append(ids, id(item))
		}
		return ids
	}
}

func (u *Service) listSteps(ctx context.Context, req *pb.ListSpansRequest) (reply *pb.ListSpansResponse, err error) {
	err = u.ReadLocal(ctx, func(st *txn.Snapshot, r *Reader) error {
		reply, err = r.ListSteps(ctx, st, req, func(n *pb.Node) (*pb.Span, error) { return &pb.Span{SpanId: n.Id}, nil })
		return err
	})
	return reply, err
}

func TestPagesOfTracesThatStopEarlyHaveEachMatchOnce(t *testing.T) {
	for seed := range uint64(2) {
		h := newTraceHistory(t, seed)
		u, w := &Service{Graph: h}, &pageWalk{t: t}
		for range 25 {
			req := h.request()
			req.Limit = 7
			req.WithoutContent = true
			req.Source = pick(h.Rand, "", "", "", "kb/1")
			wantSameItems(w, u.ListTraces, req, idsOf((*pb.ListTracesResponse).GetTraces, (*pb.TraceSummary).GetTraceId))
		}
		w.wantStops()
	}
}

func TestOtherPagesThatStopEarlyHaveEachMatchOnce(t *testing.T) {
	u := &Service{Graph: newTraceHistory(t, 1)}
	w := &pageWalk{t: t}
	for _, req := range []*pb.ListCallsRequest{{Limit: 4}, {Model: new("c")}, {Score: []string{"helpful=1"}, Limit: 2}, {Model: new("c"), OrderBy: "cost"}} {
		wantSameItems(w, u.ListCalls, req, idsOf((*pb.ListCallsResponse).GetCalls, (*pb.CallSummary).GetResponseId))
	}
	w.wantStops()
	w = &pageWalk{t: t}
	for _, req := range []*pb.ListSpansRequest{{PageSize: 4}, {Name: "c"}, {Name: "agent", Offset: 9}, {Name: "b", WithTotal: true}} {
		wantSameItems(w, u.listSteps, req, idsOf((*pb.ListSpansResponse).GetSpans, (*pb.Span).GetSpanId))
	}
	w.wantStops()
	w = &pageWalk{t: t}
	for _, req := range []*pb.ListSessionSummariesRequest{
		{Limit: 4}, {Score: []string{"safe=1"}}, {Score: []string{"safe>1"}}, {Metadata: map[string]string{"user_id": ""}}, {OrderBy: "calls"},
	} {
		wantSameItems(w, u.ListSessionSummaries, req, idsOf((*pb.ListSessionSummariesResponse).GetSessions, (*pb.SessionSummary).GetId))
	}
	w.wantStops()
}

// serviceWith returns a service with some sessions of the user ada, to which add gives their nodes.
func serviceWith(t *testing.T, sessions int, add func(tx graph.Tx, session graph.Position)) *Service {
	s := store.OpenMemory()
	t.Cleanup(func() { succeed(t, s.Close()) })
	commitTo(t, s, func(tx graph.Tx) {
		for range sessions {
			add(tx, putSession(tx, "ada"))
		}
	})
	indexer := derived.New(s, hclog.NewNullLogger(), Consumer(nil))
	succeed(t, indexer.CatchUp())
	return &Service{Graph: &traceHistory{t: t, indexer: indexer}}
}

func TestALongCallIsListedOnceWhereverPagesStop(t *testing.T) {
	u := serviceWith(t, 60, func(tx graph.Tx, session graph.Position) {
		at := tx.NextPosition()
		end := monthStart.Add(time.Duration(at/8) * time.Second) // four calls end together
		call := listedCall{at: at, model: fmt.Sprint(at % 7), end: end, ms: int64(at%5) * 1500}
		tx.PutNode(graph.NodeRecord{Position: at, Session: session}, call.node())
	})
	w := &pageWalk{t: t}
	for _, req := range []*pb.ListCallsRequest{{}, {Limit: 2}, {Model: new("3")}} {
		wantSameItems(w, u.ListCalls, req, idsOf((*pb.ListCallsResponse).GetCalls, (*pb.CallSummary).GetResponseId))
	}
	w.wantStops()
}

func TestASearchForAToolsTextStopsInEveryOrder(t *testing.T) {
	u := serviceWith(t, 30, func(tx graph.Tx, session graph.Position) {
		at := tx.NextPosition()
		tool := &pb.ToolInvocationNode{
			ToolName: "shell", Parameters: fmt.Sprint("Größe ", at%7), Status: "success", DurationMs: int64(at % 5),
			Timestamp: timestamppb.New(monthStart.Add(time.Duration(at/8) * time.Second)),
		}
		n := &pb.Node{Id: fmt.Sprint(at), Type: toolType, NodeData: &pb.Node_ToolInvocation{ToolInvocation: tool}}
		tx.PutNode(graph.NodeRecord{Position: at, Session: session}, n)
	})
	ids := idsOf((*pb.ListToolInvocationsResponse).GetToolInvocations, (*pb.ToolInvocationSummary).GetId)
	for _, req := range []*pb.ListToolInvocationsRequest{{}, {OrderBy: "latency"}, {User: "ada"}} {
		req.Contains = "größe 3"
		req.Limit = 2
		w := &pageWalk{t: t}
		wantSameItems(w, u.ListToolInvocations, req, ids)
		w.wantStops()
		if got, want := allItems(w, 500, u.ListToolInvocations, req, ids), allItems(w, 0, u.ListToolInvocations, req, ids); !slices.Equal(got, want) {
			t.Errorf("%v: got %v, want %v", req, got, want)
		}
	}
}

func TestATotalIsExactOrSaysThatItIsNot(t *testing.T) {
	h := newTraceHistory(t, 1)
	u := &Service{Graph: h}
	type total interface {
		GetTotal() int64
		GetTotalIsLowerBound() bool
	}
	var exact, bounded int
	check := func(req proto.Message, count func(context.Context) (total, error)) {
		whole, err := count(paging.WithoutBudget(t.Context()))
		succeed(t, err)
		for _, budget := range []int64{5, 40, 1000} {
			got, err := count(paging.WithBudget(t.Context(), budget))
			succeed(t, err)
			isRight := got.GetTotal() == whole.GetTotal() || got.GetTotalIsLowerBound() && got.GetTotal() < whole.GetTotal()
			if !isRight || whole.GetTotalIsLowerBound() {
				t.Errorf("%v under the budget %d: got %d (lower bound: %v), want %d", req, budget, got.GetTotal(), got.GetTotalIsLowerBound(), whole.GetTotal())
			}
			if got.GetTotalIsLowerBound() {
				bounded++
			} else {
				exact++
			}
		}
	}
	for range 40 {
		req := h.request()
		req.WithTotal = true
		req.Limit = 1
		check(req, func(ctx context.Context) (total, error) { return u.ListTraces(ctx, req) })
	}
	traces := bounded
	for _, req := range []*pb.ListSpansRequest{{}, {Name: "a"}, {Name: "agent"}, {Service: new("shop")}, {User: "ada"}} {
		req.WithTotal = true
		req.PageSize = 1
		check(req, func(ctx context.Context) (total, error) { return u.listSteps(ctx, req) })
	}
	if exact == 0 || traces == 0 || bounded == traces {
		t.Errorf("%d totals were exact, and %d of traces and %d of spans were not; want some of each", exact, traces, bounded-traces)
	}
	summed, err := u.ListTraces(paging.WithBudget(t.Context(), 5), &pb.ListTracesRequest{WithTotal: true, Limit: 1})
	if err != nil || summed.GetTotal() != historyTraces || summed.GetTotalIsLowerBound() {
		t.Errorf("got %v, %v; want the exact total of the rollups", summed, err)
	}
}

func TestAPageAmongRareMatchesReadsNoMoreOfALargerStore(t *testing.T) {
	reads := func(sessions int) map[string]int {
		u := serviceWith(t, sessions, func(tx graph.Tx, session graph.Position) {
			at := tx.NextPosition()
			call := listedCall{at: at, model: "a", trace: fmt.Sprint("trace-", at), end: monthStart.Add(time.Duration(at) * time.Second), ms: 5}
			call.tokens = int64(at)
			tx.PutNode(graph.NodeRecord{Position: at, Session: session}, call.node())
		})
		rows := map[string]int{}
		for name, read := range map[string]func(context.Context) error{
			"calls":            scanOf(u.ListCalls, &pb.ListCallsRequest{Model: new("b")}),
			"traces":           scanOf(u.ListTraces, &pb.ListTracesRequest{Model: new("b")}),
			"counted traces":   scanOf(u.ListTraces, &pb.ListTracesRequest{Model: new("a"), WithTotal: true, Limit: 1}),
			"counted spans":    scanOf(u.listSteps, &pb.ListSpansRequest{WithTotal: true, PageSize: 1}),
			"sessions":         scanOf(u.ListSessionSummaries, &pb.ListSessionSummariesRequest{Metadata: map[string]string{"user_id": ""}}),
			"usage by session": scanOf(u.Usage, &pb.UsageRequest{GroupBy: []string{"session"}, OrderBy: "total_tokens", Limit: 3}),
		} {
			ctx := &endingContext{Context: paging.WithBudget(t.Context(), 50), limit: math.MaxInt}
			succeed(t, read(ctx))
			rows[name] = ctx.checks
		}
		return rows
	}
	if small, large := reads(300), reads(900); !maps.Equal(small, large) {
		t.Errorf("the pages read %v, and %v of a store three times as large", small, large)
	}
}

func TestOneScanOfCostsRanksAsSeeksDo(t *testing.T) {
	u := serviceWith(t, minScannedTraces+100, func(tx graph.Tx, session graph.Position) {
		at := tx.NextPosition()
		call := listedCall{at: at, model: "a", trace: fmt.Sprint("trace-", at), end: monthStart.Add(time.Duration(at) * time.Minute), tokens: int64(at)}
		n := call.node()
		if at%11 == 0 {
			n.Recording.Call.Cost = nil
		}
		tx.PutNode(graph.NodeRecord{Position: at, Session: session}, n)
	})
	w := &pageWalk{t: t}
	ids := idsOf((*pb.ListTracesResponse).GetTraces, (*pb.TraceSummary).GetTraceId)
	req := &pb.ListTracesRequest{OrderBy: "cost", Limit: 300, Offset: 3, WithoutContent: true, After: timestamppb.New(monthStart.Add(time.Hour))}
	got := allItems(w, 0, u.ListTraces, req, ids)
	req.Name = "a" // every trace has it, but the rollups do not know that
	if want := allItems(w, 0, u.ListTraces, req, ids); len(want) < minScannedTraces || !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
