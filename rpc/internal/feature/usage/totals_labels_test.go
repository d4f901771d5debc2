package usage

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/prices"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A testCall is a response or a span, and what it should count as.
type testCall struct {
	session                  graph.Position
	kind, model, serviceTier string
	time                     time.Time
	tokens                   int64
	labels                   *pb.Labels
	cost                     *float64
	firstToken               *int64
}

func (c *testCall) node(at graph.Position) *pb.Node {
	n := &pb.Node{Id: fmt.Sprint(at), CreatedAt: timestamppb.New(monthStart.AddDate(1, 0, 0))}
	when, tokens := timestamppb.New(c.time), &pb.TokenUsage{PromptTokens: c.tokens, TotalTokens: c.tokens}
	if c.kind == "llm" {
		n.Type, n.NodeData = responseType, &pb.Node_Response{Response: &pb.ResponseNode{
			Timestamp: when, TokenUsage: tokens, Metadata: &pb.ResponseMetadata{Model: c.model},
		}}
		n.Recording = &pb.Recording{Call: &pb.ModelCall{Labels: c.labels, Cost: c.cost, ServiceTier: c.serviceTier, TimeToFirstTokenMs: c.firstToken}}
		return n
	}
	span := &pb.StoredSpan{Kind: c.kind, Model: c.model, EndTime: when, Labels: c.labels, TokenUsage: tokens}
	switch c.kind {
	case "wrapper":
		span.Kind, span.TokenUsage = "embedding", nil
	case "reranker":
		tokens.PromptTokens = 0
	}
	n.Type, n.Recording = spanType, &pb.Recording{Span: span}
	return n
}

func (c *testCall) counts() bool { return c.kind != "wrapper" && c.kind != "chain" }

var tieredPrice = &pb.ModelPrice{Model: "own", Input: new(1.0), Output: new(0.0), Tiers: []*pb.PriceTier{
	{FromDate: "2026-01-03", Input: new(7.0), Output: new(0.0)},
	{ServiceTier: "flex", Input: new(3.0), Output: new(0.0)},
	{AboveInputTokens: 128_000, Input: new(2.0), Output: new(0.0)},
}}

func (c *testCall) price() (cost float64, ok bool) {
	perMillion := 1.0
	switch {
	case c.model != "own" && c.cost != nil:
		return *c.cost, true
	case c.model == "other" || c.tokens == 0:
		return 0, false
	case c.model == "text-embedding-3-small":
		perMillion = 0.02
	case c.time.Day() >= 3:
		perMillion = 7
	case c.serviceTier == "flex":
		perMillion = 3
	case c.tokens > 128_000:
		perMillion = 2
	}
	return float64(c.tokens) * perMillion / 1e6, true
}

// sumOf leaves out the latency, and the percentiles of the time to the first token.
func sumOf(calls []*testCall) *pb.UsageRow {
	row, firstTokens := &pb.UsageRow{}, &pb.Latency{}
	for _, c := range calls {
		part := new(*float64)
		switch c.kind {
		case "embedding":
			row.EmbeddingCalls, row.EmbeddingTokens, part = row.EmbeddingCalls+1, row.EmbeddingTokens+c.tokens, &row.EmbeddingCost
		case "reranker":
			row.RerankCalls, row.RerankTokens, part = row.RerankCalls+1, row.RerankTokens+c.tokens, &row.RerankCost
		default:
			row.Calls, row.PromptTokens, row.TotalTokens = row.Calls+1, row.PromptTokens+c.tokens, row.TotalTokens+c.tokens
			row.CallsWithoutTokens += 1 - min(c.tokens, 1)
		}
		if c.firstToken != nil {
			firstTokens.Count++
			firstTokens.MeanMs += (float64(*c.firstToken) - firstTokens.MeanMs) / float64(firstTokens.Count)
			row.TimeToFirstToken = firstTokens
		}
		cost, ok := c.price()
		if !ok {
			row.UnpricedCalls++
			continue
		}
		if *part == nil {
			*part = new(0.0)
		}
		**part += cost
		row.Cost, row.Currency = new(row.GetCost()+cost), prices.USD
	}
	return row
}

// A callHistory creates, replaces and removes random calls in a store.
type callHistory struct {
	*rand.Rand
	t        *testing.T
	sessions []graph.Position
	calls    map[graph.Position]*testCall
}

func oneOf[T any](h *callHistory, values ...T) T { return values[h.IntN(len(values))] }

func (h *callHistory) when() time.Time {
	return monthStart.Add(time.Duration(h.IntN(4*24*3)) * 20 * time.Minute)
}

func (h *callHistory) call(session graph.Position, kind string) *testCall {
	c := &testCall{
		session: session, kind: kind, model: oneOf(h, "own", "other", "text-embedding-3-small"), time: h.when(),
		tokens: oneOf[int64](h, 0, 1000, 128_000, 128_001, 300_000),
		labels: oneOf(h, nil, &pb.Labels{
			Environment: oneOf(h, "", "prod", "dev"), Release: oneOf(h, "", "v1"), Tags: oneOf(h, nil, []string{"a"}, []string{"a", "b"}, []string{"b", "c"}),
		}),
	}
	if kind == "llm" {
		c.serviceTier, c.cost = oneOf(h, "", "default", "flex", "priority"), oneOf(h, nil, new(0.0), new(0.00000012345), new(h.Float64()))
		c.firstToken = oneOf(h, nil, new(h.Int64N(3)*h.Int64N(900)))
	}
	return c
}

func (h *callHistory) write(tx graph.Tx) {
	if len(h.sessions) < 4 {
		at, created := tx.NextPosition(), timestamppb.New(monthStart)
		tx.PutNode(graph.NodeRecord{Position: at, Session: at}, &pb.Node{
			Id: fmt.Sprint(at), Type: sessionType, CreatedAt: created, NodeData: &pb.Node_Session{Session: &pb.Session{Id: fmt.Sprint(at), CreatedAt: created}},
		})
		tx.PutSession(graph.SessionRecord{Position: at, State: graph.SessionActive})
		h.sessions = append(h.sessions, at)
	}
	op := h.IntN(5)
	if op < 2 || len(h.calls) == 0 {
		at, c := tx.NextPosition(), h.call(oneOf(h, h.sessions...), oneOf(h, "llm", "llm", "llm", "embedding", "reranker", "wrapper", "chain"))
		tx.PutNode(graph.NodeRecord{Position: at, Session: c.session}, c.node(at))
		h.calls[at] = c
		return
	}
	at := oneOf(h, slices.Sorted(maps.Keys(h.calls))...)
	old, _, err := tx.NodeAt(at)
	succeed(h.t, err)
	if op == 2 {
		tx.RemoveNode(old)
		delete(h.calls, at)
		return
	}
	kind := h.calls[at].kind
	if kind != "llm" {
		kind = oneOf(h, "embedding", "reranker", "wrapper")
	}
	h.calls[at] = h.call(old.Session, kind)
	tx.ReplaceNode(old, old.Modified+1, h.calls[at].node(at))
}

func tagsOf(c *testCall) []string {
	if len(c.labels.GetTags()) == 0 {
		return []string{""}
	}
	return c.labels.Tags
}

// selected returns the calls that count and meet the filters.
func (h *callHistory) selected(req *pb.UsageRequest) []*testCall {
	return slices.DeleteFunc(slices.Collect(maps.Values(h.calls)), func(c *testCall) bool {
		return !c.counts() || req.After != nil && (c.time.Before(req.After.AsTime()) || !c.time.Before(req.Before.AsTime())) ||
			req.Environment != nil && *req.Environment != c.labels.GetEnvironment() || req.Release != nil && *req.Release != c.labels.GetRelease() ||
			slices.ContainsFunc(req.Tags, func(tag string) bool { return !slices.Contains(tagsOf(c), tag) })
	})
}

func (h *callHistory) compareUsage(r *Reader, req *pb.UsageRequest) {
	q, err := NewQuery(req)
	succeed(h.t, err)
	reply, err := r.Usage(h.t.Context(), q)
	succeed(h.t, err)
	by, calls, groups := req.GroupBy[0], h.selected(req), map[string][]*testCall{}
	for _, c := range calls {
		for _, value := range map[string][]string{
			"environment": {c.labels.GetEnvironment()}, "release": {c.labels.GetRelease()}, "tag": tagsOf(c), "tags": tagsOf(c),
			"session": {fmt.Sprint(c.session)}, "day": {c.time.In(q.zone).Format(time.DateOnly)},
		}[by] {
			groups[value] = append(groups[value], c)
		}
	}
	var want []*pb.UsageRow
	for _, value := range slices.Sorted(maps.Keys(groups)) {
		row := sumOf(groups[value])
		row.Group, want = map[string]string{by: value}, append(want, row)
	}
	if diff := cmp.Diff(append(want, sumOf(calls)), append(reply.Rows, reply.Total), protocmp.Transform(), cmpopts.EquateApprox(1e-12, 1e-13),
		protocmp.IgnoreFields(&pb.UsageRow{}, "latency"), protocmp.IgnoreFields(&pb.Latency{}, "p50_ms", "p90_ms", "p95_ms", "p99_ms")); diff != "" {
		h.t.Fatalf("%v (-want +got):\n%s", req, diff)
	}
}

// compareSessions applies each filter of req by itself, because different calls may meet them.
func (h *callHistory) compareSessions(r *Reader, req *pb.UsageRequest) {
	filters := []*pb.UsageRequest{{Environment: req.Environment}, {Release: req.Release}, {After: req.After, Before: req.Before}}
	for _, tag := range req.Tags {
		filters = append(filters, &pb.UsageRequest{Tags: []string{tag}})
	}
	var want, got []string
	for _, session := range slices.Backward(h.sessions) {
		if !slices.ContainsFunc(filters, func(f *pb.UsageRequest) bool {
			isSet := f.Environment != nil || f.Release != nil || f.After != nil || f.Tags != nil
			return isSet && !slices.ContainsFunc(h.selected(f), func(c *testCall) bool { return c.session == session })
		}) {
			calls := slices.DeleteFunc(h.selected(&pb.UsageRequest{}), func(c *testCall) bool { return c.session != session })
			want = append(want, fmt.Sprint(session, math.Round(sumOf(calls).GetCost()*1e4+0.123)))
		}
	}
	filter, err := NewSessionFilter(&pb.ListSessionSummariesRequest{
		Environment: req.Environment, Release: req.Release, Tags: req.Tags, ActiveAfter: req.After, ActiveBefore: req.Before,
	})
	succeed(h.t, err)
	page, _, err := r.sessionPage(h.t.Context(), filter, &top{limit: filter.limit})
	succeed(h.t, err)
	for _, s := range page {
		got = append(got, fmt.Sprint(s.Id, " ", math.Round(s.Usage.GetCost()*1e4+0.123)))
	}
	if !slices.Equal(got, want) {
		h.t.Fatalf("%v: got the sessions and costs %q, want %q", req, got, want)
	}
}

func TestLabelsKindsAndTiersAgreeWithSumsOverTheCalls(t *testing.T) {
	update, err := prices.Update(&pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{tieredPrice}})
	succeed(t, err)
	s := store.OpenMemory()
	defer func() { succeed(t, s.Close()) }()
	indexer := derived.New(s, hclog.NewNullLogger(), Consumer(nil))
	h := &callHistory{Rand: rand.New(rand.NewPCG(1, 1)), t: t, calls: map[graph.Position]*testCall{}}
	for range 200 {
		batch := s.Begin()
		batch.System().FeatureLevel = 3
		for range 1 + h.IntN(4) {
			h.write(batch.Tx(graph.DefaultTenant))
		}
		batch.System().Applied++
		succeed(t, batch.Commit())
		succeed(t, indexer.CatchUp())
		req := &pb.UsageRequest{
			GroupBy: []string{oneOf(h, "environment", "release", "tag", "tags", "session", "day")}, TimeZone: oneOf(h, "", "Asia/Kathmandu"),
			Environment: oneOf(h, nil, nil, new("prod"), new("")), Release: oneOf(h, nil, nil, nil, new("v1")),
			Tags: oneOf(h, nil, nil, nil, []string{"a"}, []string{"b", "a"}, []string{""}),
		}
		if h.IntN(2) == 0 {
			req.After = timestamppb.New(h.when())
			req.Before = timestamppb.New(req.After.AsTime().Add(time.Duration(1+h.IntN(150)) * 20 * time.Minute))
		}
		rows, err := indexer.Read(t.Context(), Name, graph.DefaultTenant)
		succeed(t, err)
		r := readerOf(t, rows)
		r.Prices = &logpb.Prices{Prices: update.Prices, Defaults: prices.DefaultsOn}
		h.compareUsage(r, req)
		h.compareSessions(r, req)
		rows.Close()
	}
}
