package usage

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	historySessions = 20
	historyTraces   = 80
	historyDays     = 20
)

// A traceHistory has traces that last up to three days, in one or two sessions of which some are archived. Scores may be
// weeks late. It is also the Graph of a service.
type traceHistory struct {
	Graph
	*rand.Rand
	t       *testing.T
	indexer *derived.Indexer
	members [historySessions][]*pb.Node
	// sources has the sources of each trace.
	sources map[string][]string
}

func newTraceHistory(t *testing.T, seed uint64) *traceHistory {
	s := store.OpenMemory()
	t.Cleanup(func() { succeed(t, s.Close()) })
	h := &traceHistory{Rand: rand.New(rand.NewPCG(seed, 1)), t: t, sources: map[string][]string{}}
	for i := range historyTraces {
		h.addTrace(fmt.Sprint("trace-", i))
	}
	for range historySessions / 2 {
		h.addScore(h.IntN(historySessions), scoreTarget{}, h.instant())
	}
	for _, nodes := range h.members {
		commitTo(t, s, func(tx graph.Tx) { h.putMembers(tx, nodes) })
	}
	h.indexer = derived.New(s, hclog.NewNullLogger(), Consumer(nil))
	succeed(t, h.indexer.CatchUp())
	return h
}

func (h *traceHistory) instant() time.Time {
	return monthStart.Add(time.Duration(h.IntN(historyDays*24)) * time.Hour)
}

func (h *traceHistory) add(session int, n *pb.Node) string {
	n.Id = fmt.Sprint("node-", session, "-", len(h.members[session]))
	h.members[session] = append(h.members[session], n)
	return n.Id
}

func (h *traceHistory) addTrace(id string) {
	start := h.instant()
	length := pick(h.Rand, time.Minute, 5*time.Hour, 72*time.Hour)
	sessions := []int{h.IntN(historySessions), h.IntN(historySessions)}
	calls := h.IntN(4)
	if calls == 0 || h.IntN(2) == 0 {
		h.add(sessions[0], &pb.Node{Type: spanType, CreatedAt: timestamppb.New(start), Recording: &pb.Recording{Span: &pb.StoredSpan{
			TraceId: id, SpanId: "root", Name: "agent", Kind: "chain", Failed: h.IntN(3) == 0, Error: "timeout",
			StartTime: timestamppb.New(start), EndTime: timestamppb.New(start.Add(length)),
		}}})
	}
	for range calls {
		session := pick(h.Rand, sessions[0], sessions[0], sessions[1])
		call := listedCall{
			model: pick(h.Rand, "a", "a", "b", "c"), trace: id, failure: pick(h.Rand, "", "", "timeout"), route: pick(h.Rand, "x", "y"),
			end: start.Add(time.Duration(h.Int64N(int64(length)))), ms: 5, tokens: h.Int64N(20), service: pick(h.Rand, "", "shop"), isMarked: true,
		}
		n := call.node()
		source := fmt.Sprint("kb/", h.IntN(12))
		document := &pb.StoredDocument{Source: source}
		documentID := h.add(session, &pb.Node{Type: stored.DocumentType, Recording: &pb.Recording{Document: document}})
		n.Recording.Call.Documents = []*pb.DocumentUse{{NodeId: documentID}}
		h.sources[id] = append(h.sources[id], source)
		responseID := h.add(session, n)
		for range h.IntN(3) {
			h.addScore(session, scoreTarget{responseID: responseID}, start.AddDate(0, 0, h.IntN(40)))
		}
	}
	for range h.IntN(3) {
		h.addScore(pick(h.Rand, sessions...), scoreTarget{traceID: id}, start.AddDate(0, 0, h.IntN(40)))
	}
}

func (h *traceHistory) addScore(session int, target scoreTarget, given time.Time) {
	n := scoreNode(0, vote{target, pick(h.Rand, 0, 0.25, 1)})
	n.Recording.GetScore().Name = pick(h.Rand, "helpful", "helpful", "safe")
	n.Recording.GetScore().Timestamp = timestamppb.New(given)
	h.add(session, n)
}

// putMembers stores a session with live or archived nodes.
func (h *traceHistory) putMembers(tx graph.Tx, nodes []*pb.Node) {
	at := putSession(tx, pick(h.Rand, "ada", "bob"))
	isArchived := h.IntN(3) == 0
	var members []remnants.Member
	for i, n := range nodes {
		n.SessionId = fmt.Sprint(at)
		if isArchived {
			n.Recording.Archived = &pb.ArchivedNode{}
			members = append(members, remnants.Member{Node: n, Position: graph.Position(i)})
		} else {
			tx.PutNode(graph.NodeRecord{Position: tx.NextPosition(), Session: at}, n)
		}
	}
	if !isArchived {
		return
	}
	session, err := stored.Decode(tx.NodeAt(at))
	succeed(h.t, err)
	blocks, err := remnants.Pack(session, members, recorded.ImpliedKeys)
	succeed(h.t, err)
	tx.PutSession(graph.SessionRecord{Position: at, State: graph.SessionArchived})
	block := &pb.Recording{Kind: &pb.Recording_ArchivedFacts{ArchivedFacts: blocks[0]}}
	tx.PutNode(graph.NodeRecord{Position: tx.NextPosition()}, &pb.Node{Id: fmt.Sprint("facts-", at), Type: stored.RemnantsType, Recording: block})
}

func (h *traceHistory) TimeRead() func()                       { return func() {} }
func (h *traceHistory) AwaitConsistency(context.Context) error { return nil }

func (h *traceHistory) RunQueryHooks(context.Context, *pb.QueryRequest) (func(int), error) {
	return nil, nil
}

func (h *traceHistory) OpenDerived(ctx context.Context, consumer string) (*txn.Snapshot, *derived.Reader, error) {
	rows, err := h.indexer.Read(h.t.Context(), consumer, graph.DefaultTenant)
	succeed(h.t, err)
	return txn.NewSnapshot(ctx, rows.Snapshot, graph.DefaultTenant), rows, nil
}

// request returns a filter on steps or scores, with some other options.
func (h *traceHistory) request() *pb.ListTracesRequest {
	type request = pb.ListTracesRequest
	filters := []*request{
		{Model: new("a")}, {Model: new("c")}, {Model: new("absent")}, {Error: new("timeout")}, {FailedStep: "agent"}, {FailedStep: "b"},
		{CallMetadata: map[string]string{"route": "x"}}, {Score: []string{"helpful<0.5"}}, {Score: []string{"helpful=1"}},
		{Score: []string{"safe"}}, {Score: []string{"safe="}},
	}
	req := proto.CloneOf(pick(h.Rand, filters...))
	after := h.instant()
	options := []*request{
		pick(h.Rand, filters...), {Service: new("shop")}, {User: "ada"}, {Failed: new(true)}, {WithTotal: true}, {Offset: 2},
		{After: timestamppb.New(after)}, {Before: timestamppb.New(after.AddDate(0, 0, 7))}, {WithSessionScores: true}, {WithGraph: true},
		pick(h.Rand, &request{OldestFirst: true}, &request{OldestFirst: true}, &request{OrderBy: "cost"}),
	}
	for _, option := range options {
		if h.IntN(4) == 0 {
			proto.Merge(req, option)
		}
	}
	if h.IntN(10) == 0 {
		req.NeighborsOf = fmt.Sprint("trace-", h.IntN(historyTraces))
	}
	return req
}

func (h *traceHistory) list(req *pb.ListTracesRequest, limit int, budget int64) (reply *pb.ListTracesResponse) {
	succeed(h.t, (&Service{Graph: h}).ReadLocal(h.t.Context(), func(_ *txn.Snapshot, r *Reader) (err error) {
		reply, err = r.listTraces(h.t.Context(), req, limit, budget)
		return err
	}))
	return reply
}

func TestProbesFindTheSamePagesAsAScanOfTheRange(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := newTraceHistory(t, seed)
			var live, archived int
			for range 60 {
				req := h.request()
				req.WithoutContent = true
				for more := true; more; more = req.PageToken != "" {
					want := h.list(req, 7, 0)
					budget := pick(h.Rand, math.MaxInt64, math.MaxInt64, 1+h.Int64N(300))
					if got := h.list(req, 7, budget); !proto.Equal(got, want) {
						t.Fatalf("%v with the budget %d:\ngot  %v\nwant %v", req, budget, got, want)
					}
					req.PageToken = want.NextPageToken
					for _, trace := range want.Traces {
						if trace.Archived {
							archived++
						} else {
							live++
						}
					}
				}
			}
			if live == 0 || archived == 0 {
				t.Errorf("the pages had %d live and %d archived traces, want both", live, archived)
			}
		})
	}
}

func TestTheFilterBySourceFindsAllTracesWithIt(t *testing.T) {
	h := newTraceHistory(t, 1)
	for i := range 13 {
		source := fmt.Sprint("kb/", i)
		var got, want []string
		for _, trace := range h.list(&pb.ListTracesRequest{Source: source}, historyTraces, 0).Traces {
			got = append(got, trace.TraceId)
		}
		for trace, sources := range h.sources {
			if slices.Contains(sources, source) {
				want = append(want, trace)
			}
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", source, got, want)
		}
	}
}

// An endingContext ends with an error after a number of checks.
type endingContext struct {
	context.Context
	checks, limit int
	err           error
}

func (c *endingContext) Err() error {
	c.checks++
	if c.checks > c.limit {
		return c.err
	}
	return nil
}

func scanOf[Request, Reply any](call func(context.Context, Request) (Reply, error), req Request) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := call(ctx, req)
		return err
	}
}

func TestAScanStopsWithItsCallerAndNamesAFilter(t *testing.T) {
	u := &Service{Graph: newTraceHistory(t, 1)}
	absent := new("absent")
	for name, scan := range map[string]func(context.Context) error{
		"traces by model":          scanOf(u.ListTraces, &pb.ListTracesRequest{Model: absent}),
		"traces by score, counted": scanOf(u.ListTraces, &pb.ListTracesRequest{Score: []string{"absent"}, WithTotal: true}),
		"traces by source":         scanOf(u.ListTraces, &pb.ListTracesRequest{Source: "absent"}),
		"traces of a user":         scanOf(u.ListTraces, &pb.ListTracesRequest{User: "ada", Name: "absent"}),
		"traces by cost":           scanOf(u.ListTraces, &pb.ListTracesRequest{OrderBy: "cost", Limit: 1}),
		"spans":                    scanOf(u.listSteps, &pb.ListSpansRequest{Name: "absent"}),
		"calls":                    scanOf(u.ListCalls, &pb.ListCallsRequest{Model: absent}),
		"sessions":                 scanOf(u.ListSessionSummaries, &pb.ListSessionSummariesRequest{Score: []string{"helpful>1"}}),
		"usage by session":         scanOf(u.Usage, &pb.UsageRequest{GroupBy: []string{"session"}}),
		"usage by call metadata":   scanOf(u.Usage, &pb.UsageRequest{GroupBy: []string{"call_metadata.route"}}),
	} {
		whole := &endingContext{Context: t.Context(), limit: math.MaxInt}
		succeed(t, scan(whole))
		if whole.checks < historyTraces/2 {
			t.Errorf("%s: only %d checks of the context", name, whole.checks)
		}
		for _, cause := range []error{context.Canceled, context.DeadlineExceeded} {
			ctx := &endingContext{Context: t.Context(), limit: whole.checks / 2, err: cause}
			err := scan(ctx)
			if !errors.Is(err, cause) || ctx.checks > ctx.limit+10 {
				t.Fatalf("%s: got %v after %d more checks, want %v at once", name, err, ctx.checks-ctx.limit, cause)
			}
			if advises := strings.Contains(err.Error(), "after and before"); advises != errors.Is(cause, context.DeadlineExceeded) {
				t.Errorf("%s: got %q, want advice only for a deadline", name, err)
			}
		}
	}
}
