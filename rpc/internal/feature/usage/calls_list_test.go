package usage

import (
	"cmp"
	"fmt"
	"maps"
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
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A listedCall is a response in a scoreHistory.
type listedCall struct {
	at, session           graph.Position
	model, trace, failure string
	route, service        string
	isMarked              bool
	end                   time.Time
	ms, tokens            int64
}

func (c *listedCall) node() *pb.Node {
	return &pb.Node{
		Id: fmt.Sprint(c.at), Type: responseType,
		NodeData: &pb.Node_Response{Response: &pb.ResponseNode{
			Timestamp: timestamppb.New(c.end), TokenUsage: &pb.TokenUsage{PromptTokens: c.tokens, TotalTokens: c.tokens},
			Metadata: &pb.ResponseMetadata{Model: c.model, LatencyMs: c.ms, Custom: map[string]string{
				"route": c.route, stored.ErrorMetadata: fmt.Sprint(c.failure, " ", c.ms),
			}},
		}},
		Recording: &pb.Recording{
			Keys: [][]byte{stored.PlainKey("trace", c.trace)},
			Call: &pb.ModelCall{
				TraceId: c.trace, Failed: c.failure != "", Cost: new(float64(c.tokens % 7)), PromptName: "p", PromptVersion: c.route,
				Service: c.service, ServiceIndexed: c.isMarked,
			},
		},
	}
}

type vote struct {
	scoreTarget
	value float64
}

// A scoreHistory writes random calls and scores to a store, and remembers them.
type scoreHistory struct {
	*rand.Rand
	t        *testing.T
	sessions []graph.Position
	calls    map[graph.Position]*listedCall
	votes    map[graph.Position]vote
}

func pick[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

func putSession(tx graph.Tx, user string) graph.Position {
	at := tx.NextPosition()
	putSessionAt(tx, at, fmt.Sprint(at), user)
	return at
}

func putSessionAt(tx graph.Tx, at graph.Position, id, user string) {
	created := timestamppb.New(monthStart)
	session := &pb.Session{Id: id, CreatedAt: created, Metadata: map[string]string{"user_id": user}}
	tx.PutNode(graph.NodeRecord{Position: at, Session: at},
		&pb.Node{Id: session.Id, Type: sessionType, CreatedAt: created, NodeData: &pb.Node_Session{Session: session}})
	tx.PutSession(graph.SessionRecord{Position: at, State: graph.SessionActive})
}

// write adds, replaces or removes a call or a score.
func (h *scoreHistory) write(tx graph.Tx) {
	for len(h.sessions) < 3 {
		h.sessions = append(h.sessions, putSession(tx, fmt.Sprint(len(h.sessions))))
	}
	at := tx.NextPosition()
	old, exists, err := tx.NodeAt(graph.Position(1 + h.IntN(int(at))))
	succeed(h.t, err)
	exists = exists && old.Session != old.Position
	session, isCall := pick(h.Rand, h.sessions...), h.IntN(2) == 0
	if exists {
		at, session, isCall = old.Position, old.Session, h.calls[old.Position] != nil
	}
	if exists && h.IntN(3) == 0 {
		tx.RemoveNode(old)
		delete(h.calls, at)
		delete(h.votes, at)
		return
	}
	var n *pb.Node
	if isCall {
		h.calls[at] = &listedCall{
			at: at, session: session, model: pick(h.Rand, "a", "b"), trace: pick(h.Rand, "t", "u", "v"),
			failure: pick(h.Rand, "", "", "timeout", "overloaded"), route: pick(h.Rand, "x", "y"),
			end: h.instant(), ms: pick[int64](h.Rand, 0, 5, 5, h.Int64N(1e8)), tokens: h.Int64N(20),
			service: pick(h.Rand, "", "shop", "desk"), isMarked: h.IntN(2) == 0,
		}
		n = h.calls[at].node()
	} else {
		v := vote{scoreTarget{session: session}, pick(h.Rand, 0, 1, 0.25, -2.5)}
		v.responseID, v.traceID = pick(h.Rand, "", fmt.Sprint(int(at)+h.IntN(7)-3)), pick(h.Rand, "", "t", "u")
		h.votes[at], n = v, scoreNode(at, v)
	}
	if exists {
		tx.ReplaceNode(old, old.Modified+1, n)
	} else {
		tx.PutNode(graph.NodeRecord{Position: at, Session: session}, n)
	}
}

func scoreNode(at graph.Position, v vote) *pb.Node {
	score := &pb.StoredScore{Name: "helpful", Number: &v.value, ResponseId: v.responseID, TraceId: v.traceID}
	return &pb.Node{
		Id: fmt.Sprint(at), Type: scoreType, CreatedAt: timestamppb.New(monthStart.AddDate(1, 0, 0)),
		Recording: &pb.Recording{Kind: &pb.Recording_Score{Score: score}, Keys: recorded.ScoreKeys(score)},
	}
}

func (h *scoreHistory) instant() time.Time { return monthStart.Add(time.Duration(h.Int64N(3 * day))) }

// answerOf returns the last scored call of a trace in a session, or else its last call. All calls have the same prompt, so a
// later one is the retry of one that failed.
func (h *scoreHistory) answerOf(session graph.Position, trace string) *listedCall {
	var calls []*listedCall
	for _, c := range h.calls {
		if c.session == session && c.trace == trace {
			calls = append(calls, c)
		}
	}
	slices.SortFunc(calls, func(a, b *listedCall) int { return b.end.Compare(a.end) })
	for i, c := range calls {
		isRetried := i > 0 && c.failure != ""
		for _, v := range h.votes {
			if !isRetried && v.session == session && v.responseID == fmt.Sprint(c.at) {
				return c
			}
		}
	}
	return calls[0]
}

func (h *scoreHistory) votesOf(c *listedCall) (values []float64) {
	for _, v := range h.votes {
		if h.isFor(v, c) {
			values = append(values, v.value)
		}
	}
	return values
}

// request returns random filters, and the calls that meet them.
func (h *scoreHistory) request() (*pb.ListCallsRequest, []*listedCall) {
	after := h.instant().Add(-24 * time.Hour)
	before := after.Add(50 * time.Hour)
	req := &pb.ListCallsRequest{After: timestamppb.New(after), Before: timestamppb.New(before), Limit: 3}
	calls := slices.DeleteFunc(slices.Collect(maps.Values(h.calls)), func(c *listedCall) bool {
		return c.end.Before(after) || !c.end.Before(before)
	})
	maybe := func(filter *pb.ListCallsRequest, meets func(*listedCall) bool) {
		if h.IntN(7) == 0 {
			proto.Merge(req, filter)
			calls = slices.DeleteFunc(calls, func(c *listedCall) bool { return !meets(c) })
		}
	}
	type filter = pb.ListCallsRequest
	maybe(&filter{Model: new("a")}, func(c *listedCall) bool { return c.model == "a" })
	service := pick(h.Rand, "", "shop")
	maybe(&filter{Service: &service}, func(c *listedCall) bool { return c.service == service })
	maybe(&filter{Failed: new(true)}, func(c *listedCall) bool { return c.failure != "" })
	maybe(&filter{Error: new("timeout 77")}, func(c *listedCall) bool { return c.failure == "timeout" })
	maybe(&filter{TraceId: "t"}, func(c *listedCall) bool { return c.trace == "t" })
	maybe(&filter{TemplateVersion: new("x")}, func(c *listedCall) bool { return c.route == "x" })
	maybe(&filter{CallMetadata: map[string]string{"route": "x"}}, func(c *listedCall) bool { return c.route == "x" })
	maybe(&filter{Metadata: map[string]string{"user_id": "1"}}, func(c *listedCall) bool { return c.session == h.sessions[1] })
	maybe(&filter{Score: []string{"helpful<=0.25"}}, func(c *listedCall) bool {
		votes := h.votesOf(c)
		var sum float64
		for _, value := range votes {
			sum += value
		}
		return len(votes) > 0 && sum/float64(len(votes)) <= 0.25
	})
	return req, calls
}

func (h *scoreHistory) compareList(r *Reader, req *pb.ListCallsRequest, calls []*listedCall) {
	req.OrderBy = pick(h.Rand, "time", "latency", "cost", "tokens")
	value := func(c *listedCall) int64 {
		return map[string]int64{"time": c.end.UnixNano() - c.ms*1e6, "latency": c.ms, "cost": c.tokens % 7, "tokens": c.tokens}[req.OrderBy]
	}
	slices.SortFunc(calls, func(a, b *listedCall) int { return cmp.Or(cmp.Compare(value(b), value(a)), cmp.Compare(b.at, a.at)) })
	var want, got []string
	for _, c := range calls {
		want = append(want, fmt.Sprint(c.at, ":", len(h.votesOf(c))))
	}
	var cursor *graph.Place
	for more := true; more; more = cursor != nil {
		var page []*pb.CallSummary
		page, cursor = listCalls(h.t, r, req, cursor)
		for _, c := range page {
			got = append(got, fmt.Sprint(c.ResponseId, ":", c.Scores["helpful"].GetCount()))
		}
	}
	if !slices.Equal(got, want) {
		h.t.Fatalf("%v: got %v, want %v", req, got, want)
	}
}

func listCalls(t testing.TB, r *Reader, req *pb.ListCallsRequest, cursor *graph.Place) ([]*pb.CallSummary, *graph.Place) {
	l, err := newCallListing(req)
	succeed(t, err)
	l.Reader, l.cursor = r, cursor
	page, next, err := readPage(t.Context(), l, l.describeCall)
	succeed(t, err)
	return page, next
}

func (h *scoreHistory) compareGroups(r *Reader, req *pb.ListCallsRequest, calls []*listedCall) {
	by := pick(h.Rand, "model", "error", "minute", "prompt_version", "call_metadata.route", "session", "service")
	l, err := newCallListing(req)
	succeed(h.t, err)
	succeed(h.t, l.addDimension(by))
	reply, err := r.Usage(h.t.Context(), l.Query)
	succeed(h.t, err)
	type sums struct{ calls, votes, quarters int64 }
	want, got := map[string]sums{}, map[string]sums{}
	for _, c := range calls {
		group := map[string]string{
			"model": c.model, "error": strings.TrimPrefix(c.failure+" *", " *"), "session": fmt.Sprint(c.session), "service": c.service,
			"minute": c.end.Truncate(time.Minute).Format(time.RFC3339), "prompt_version": c.route, "call_metadata.route": c.route,
		}[by]
		s := want[group]
		s.calls++
		for _, v := range h.votesOf(c) {
			s.votes, s.quarters = s.votes+1, s.quarters+int64(4*v)
		}
		want[group] = s
	}
	for _, row := range reply.Rows {
		s := row.Scores["helpful"]
		got[row.Group[by]] = sums{row.Calls, s.GetCount(), int64(math.Round(4 * s.GetMean() * float64(s.GetCount())))}
	}
	if !maps.Equal(got, want) {
		h.t.Fatalf("%v by %s: got %v, want %v", req, by, got, want)
	}
}

// ratedBy returns the call that a vote counts for, or else its trace or session.
func (h *scoreHistory) ratedBy(v vote) scoreTarget {
	for _, c := range h.calls {
		if h.isFor(v, c) {
			return scoreTarget{session: v.session, responseID: fmt.Sprint(c.at)}
		}
	}
	return scoreTarget{session: v.session, traceID: v.traceID}
}

func (h *scoreHistory) isFor(v vote, c *listedCall) bool {
	if v.session != c.session {
		return false
	}
	if v.responseID != "" {
		return v.responseID == fmt.Sprint(c.at)
	}
	return v.traceID == c.trace && h.answerOf(c.session, c.trace) == c
}

func (h *scoreHistory) compareSessions(r *Reader) {
	tokens, votes, negative := map[graph.Position]int64{}, map[graph.Position]int{}, map[graph.Position]bool{}
	for _, c := range h.calls {
		tokens[c.session] += c.tokens
	}
	sums := map[scoreTarget]float64{}
	for _, v := range h.votes {
		votes[v.session]++
		sums[h.ratedBy(v)] += v.value
	}
	for answer, sum := range sums {
		if sum < 0 {
			negative[answer.session] = true
		}
	}
	var want, got []string
	order := func(a, b graph.Position) int { return cmp.Or(cmp.Compare(tokens[b], tokens[a]), cmp.Compare(b, a)) }
	for _, at := range slices.SortedFunc(maps.Keys(negative), order) {
		want = append(want, fmt.Sprint(at, ":", votes[at]))
	}
	filter, err := NewSessionFilter(&pb.ListSessionSummariesRequest{Score: []string{"helpful<0"}, OrderBy: "tokens", Limit: 1})
	succeed(h.t, err)
	var cursor *graph.Place
	for more := true; more; more = cursor != nil {
		var page []*pb.SessionSummary
		page, cursor, err = r.sessionPage(h.t.Context(), filter, &top{limit: filter.limit, cursor: cursor})
		succeed(h.t, err)
		for _, s := range page {
			got = append(got, fmt.Sprint(s.Id, ":", s.Scores["helpful"].GetCount()))
		}
	}
	if !slices.Equal(got, want) {
		h.t.Fatalf("got the sessions %v, want %v", got, want)
	}
}

func commitTo(t testing.TB, s *store.Store, write func(graph.Tx)) {
	batch := s.Begin()
	batch.System().FeatureLevel = 3
	batch.System().Applied++
	write(batch.Tx(graph.DefaultTenant))
	succeed(t, batch.Commit())
}

func readerOf(t testing.TB, rows *derived.Reader) *Reader {
	st := txn.NewSnapshot(t.Context(), rows.Snapshot, rows.Tenant)
	return &Reader{View: rows.Snapshot.View(rows.Tenant), Rows: rows.Tx, state: st}
}

func readIndexed(t testing.TB, indexer *derived.Indexer, read func(*Reader)) {
	succeed(t, indexer.CatchUp())
	rows, err := indexer.Read(t.Context(), Name, graph.DefaultTenant)
	succeed(t, err)
	defer rows.Close()
	read(readerOf(t, rows))
}

func TestListsAndScoresAgreeWithAModel(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := &scoreHistory{Rand: rand.New(rand.NewPCG(seed, 1)), t: t}
			h.calls, h.votes = map[graph.Position]*listedCall{}, map[graph.Position]vote{}
			s := store.OpenMemory()
			defer func() { succeed(t, s.Close()) }()
			indexer := derived.New(s, hclog.NewNullLogger(), Consumer(nil))
			indexer.StepBytes = []int{1, derived.DefaultStepBytes}[seed%2]
			for range 25 {
				for range 8 {
					commitTo(t, s, h.write)
				}
				readIndexed(t, indexer, func(r *Reader) {
					for range 4 {
						req, calls := h.request()
						h.compareList(r, req, calls)
						h.compareGroups(r, req, calls)
					}
					h.compareSessions(r)
				})
			}
			commitTo(t, s, func(tx graph.Tx) {
				for at := tx.NextPosition(); at > 0; at-- {
					if rec, ok, _ := tx.NodeAt(at); ok {
						tx.RemoveNode(rec)
					}
				}
			})
			readIndexed(t, indexer, func(r *Reader) {
				for kind := byte(kindContribution); kind <= Consumer(nil).LastKind; kind++ {
					succeed(t, r.Rows.Scan(derived.Range{Kind: kind}, func(key, _ []byte) (bool, error) {
						return false, fmt.Errorf("the row %x %q outlives its node", kind, key)
					}))
				}
			})
		})
	}
}
