package usage

import (
	"cmp"
	"fmt"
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
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A growingStore has sessions with calls on four days. One session in 50 uses the model "rare".
type growingStore struct {
	*rand.Rand
	t        *testing.T
	store    *store.Store
	indexer  *derived.Indexer
	sessions []graph.Position
	metadata func(day int) map[string]string
	// asideShare is the share of new calls that judges make, and conversationOnly how compareOrders lists the sessions.
	asideShare       float64
	conversationOnly bool
}

func newGrowingStore(t *testing.T) *growingStore {
	s := store.OpenMemory()
	t.Cleanup(func() { succeed(t, s.Close()) })
	g := &growingStore{Rand: rand.New(rand.NewPCG(1, 2)), t: t, store: s, indexer: derived.New(s, hclog.NewNullLogger(), Consumer(nil))}
	g.metadata = func(int) map[string]string { return map[string]string{"team": pick(g.Rand, "a", "b", "")} }
	return g
}

// grow adds sessions up to a number, and then a call to each.
func (g *growingStore) grow(sessions int) {
	commitTo(g.t, g.store, func(tx graph.Tx) {
		for len(g.sessions) < sessions {
			g.sessions = append(g.sessions, putSession(tx, "u"))
		}
		for i, session := range g.sessions {
			hours := g.IntN(4 * 24)
			c := listedCall{at: tx.NextPosition(), model: pick(g.Rand, "a", "b"), tokens: g.Int64N(50)}
			c.end = monthStart.Add(time.Duration(hours) * time.Hour)
			if i%50 == 0 {
				c.model = "rare"
			}
			n := c.node()
			n.GetResponse().Metadata.Custom = g.metadata(hours / 24)
			if g.asideShare > 0 && g.Float64() < g.asideShare {
				n.Recording.Call.Aside = true
				n.Recording.Call.Labels = &pb.Labels{Environment: stored.ExperimentEnvironment}
			}
			tx.PutNode(graph.NodeRecord{Position: c.at, Session: session}, n)
		}
	})
	succeed(g.t, g.indexer.CatchUp())
}

// setPrices gives the model "a" a price that rises on the third day.
func (g *growingStore) setPrices() {
	later := &pb.PriceTier{FromDate: monthStart.AddDate(0, 0, 2).Format(time.DateOnly), Input: new(7e5), Output: new(0.0)}
	batch := g.store.Begin()
	batch.PutPriceTable(&logpb.Prices{Tenant: uint32(graph.DefaultTenant), Prices: []*pb.ModelPrice{
		{Model: "a", Input: new(1e5), Output: new(0.0), Tiers: []*pb.PriceTier{later}},
	}})
	succeed(g.t, batch.Commit())
}

func (g *growingStore) read(read func(*Reader)) {
	readIndexed(g.t, g.indexer, func(r *Reader) {
		var err error
		r.Prices, err = r.Rows.Prices()
		succeed(g.t, err)
		read(r)
	})
}

func (g *growingStore) page(r *Reader, req *pb.ListSessionSummariesRequest, after *graph.Place) ([]*pb.SessionSummary, *graph.Place) {
	filter, err := NewSessionFilter(req)
	succeed(g.t, err)
	page, next, err := r.sessionPage(g.t.Context(), filter, &top{limit: filter.limit, cursor: after})
	succeed(g.t, err)
	return page, next
}

func (g *growingStore) usage(r *Reader, req *pb.UsageRequest) *pb.UsageResponse {
	q, err := NewQuery(req)
	succeed(g.t, err)
	reply, err := r.Usage(g.t.Context(), q)
	succeed(g.t, err)
	return reply
}

// compareOrders requires that each order pages through the list by time, sorted by the totals that it shows.
func (g *growingStore) compareOrders(r *Reader) {
	for _, model := range []*string{nil, new("a"), new("rare")} {
		for i, order := range sessionOrders {
			want, _ := g.page(r, &pb.ListSessionSummariesRequest{Model: model, Limit: 1000, ConversationOnly: g.conversationOnly}, nil)
			slices.SortStableFunc(want, func(a, b *pb.SessionSummary) int { return cmp.Compare(ranksOf(b.Usage)[i], ranksOf(a.Usage)[i]) })
			req := &pb.ListSessionSummariesRequest{Model: model, OrderBy: order, Limit: 40, ConversationOnly: g.conversationOnly}
			got, next := g.page(r, req, nil)
			for next != nil {
				var page []*pb.SessionSummary
				page, next = g.page(r, req, next)
				got = append(got, page...)
			}
			if len(want) == 0 || !slices.EqualFunc(got, want, func(a, b *pb.SessionSummary) bool { return a.Id == b.Id }) {
				g.t.Fatalf("%v: got %d sessions, want %d or another order", req, len(got), len(want))
			}
		}
	}
}

func TestSessionRanksFollowCallsAndPrices(t *testing.T) {
	g := newGrowingStore(t)
	g.grow(100)
	g.grow(220)
	g.read(g.compareOrders)
	g.setPrices()
	g.read(g.compareOrders) // with outdated ranks
	g.read(g.compareOrders)
	g.grow(230)
	g.read(g.compareOrders)
}

func TestConversationsAreOrderedWithoutTheirJudges(t *testing.T) {
	g := newGrowingStore(t)
	g.grow(220)
	g.asideShare = 0.5
	g.grow(230)
	g.grow(230)
	g.read(g.compareOrders)
	g.conversationOnly = true
	g.read(g.compareOrders)
	g.read(func(r *Reader) {
		whole, _ := g.page(r, &pb.ListSessionSummariesRequest{Limit: 1000}, nil)
		own, _ := g.page(r, &pb.ListSessionSummariesRequest{Limit: 1000, ConversationOnly: true}, nil)
		reduced := 0
		for i, s := range own {
			if s.Usage.Calls == 0 || whole[i].Usage.Calls < 2 {
				t.Errorf("a session has %d calls of %d", s.Usage.Calls, whole[i].Usage.Calls)
			}
			if s.Usage.Calls < whole[i].Usage.Calls {
				reduced++
			}
		}
		if reduced < 100 {
			t.Errorf("only %d sessions leave out a judge's call", reduced)
		}
	})
}

func TestReadsCostTheSameWithTenTimesTheCalls(t *testing.T) {
	g := newGrowingStore(t)
	reads := map[string]func(*Reader){
		"sessions by cost": func(r *Reader) {
			g.page(r, &pb.ListSessionSummariesRequest{OrderBy: "cost", Limit: 5, ExcludeEnvironment: "experiment"}, nil)
		},
		"conversations by cost": func(r *Reader) {
			g.page(r, &pb.ListSessionSummariesRequest{OrderBy: "cost", Limit: 5, ConversationOnly: true}, nil)
		},
		"usage by call metadata": func(r *Reader) { g.usage(r, &pb.UsageRequest{GroupBy: []string{"call_metadata.team"}}) },
		"usage of a team":        func(r *Reader) { g.usage(r, &pb.UsageRequest{CallMetadata: map[string]string{"team": "a"}}) },
	}
	costs := map[string][]float64{}
	for _, change := range []func(){func() { g.grow(200) }, func() { g.grow(2000) }, g.setPrices} {
		change()
		for name, read := range reads {
			g.read(read) // it may request a refresh
			g.read(func(r *Reader) { costs[name] = append(costs[name], testing.AllocsPerRun(1, func() { read(r) })) })
		}
	}
	for name, allocations := range costs {
		if slices.Max(allocations) > 2*allocations[0] {
			t.Errorf("%s: %v allocations at 200 sessions, at 2,000, and with new prices", name, allocations)
		}
	}
}

func TestTotalsByCallMetadataAgreeWithTheCalls(t *testing.T) {
	g := newGrowingStore(t)
	long := strings.Repeat("x", maxIndexedValueBytes+1)
	calls := map[string]int64{}
	g.metadata = func(day int) map[string]string {
		m := map[string]string{pick(g.Rand, "team", "team", "other"): pick(g.Rand, "a", "ab", "")}
		if day == 2 && g.IntN(5) == 0 {
			m["team"] = long
		}
		for day == 3 && len(m) <= maxIndexedEntries {
			m[fmt.Sprint(len(m))] = "v"
		}
		calls[m["team"]]++
		return m
	}
	g.grow(200)
	g.read(func(r *Reader) {
		for team, want := range calls {
			if got := g.usage(r, &pb.UsageRequest{CallMetadata: map[string]string{"team": team}}).Total.Calls; got != want {
				t.Errorf("team %q: got %d calls, want %d", team, got, want)
			}
		}
		for req, scanned := range map[*pb.UsageRequest]bool{
			{}:                       true,
			{TimeZone: "Asia/Tokyo"}: true,
			{After: timestamppb.New(monthStart.Add(time.Hour)), Before: timestamppb.New(monthStart.AddDate(0, 0, 2))}: false,
		} {
			req.GroupBy = []string{"call_metadata.team,day,model"}
			got := g.usage(r, req)
			req.User = "u" // every session has it, and no rollup
			want := g.usage(r, req)
			want.Scanned = scanned
			if !proto.Equal(got, want) {
				t.Errorf("%v: got %v, want %v", req, got, want)
			}
		}
	})
}
