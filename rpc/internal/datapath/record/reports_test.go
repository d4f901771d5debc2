package record_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

type change = func(*request.Call)

// report returns the span of a call. The first letter of its id is its reporter.
func report(id string, changes ...change) *request.Call {
	c := &request.Call{Reporter: id[:1], TraceID: "t", SpanID: id, ParentSpanID: "root", Model: "gpt-4o"}
	for _, apply := range append([]change{during(0, 1000), asks("When?"), answers("At noon."), counts(20, 3)}, changes...) {
		apply(c)
	}
	return c
}

func during(startMs, endMs int64) change {
	const origin = 1_772_366_399_000 // a second before a new time bucket, and before the clock of the graph
	return func(c *request.Call) { c.Start, c.End = time.UnixMilli(origin+startMs), time.UnixMilli(origin+endMs) }
}

func asks(text string) change {
	return func(c *request.Call) { c.Input = []message.Message{message.NewText(message.User, text)} }
}

func answers(text string) change {
	return func(c *request.Call) { c.Output = []message.Message{message.NewText(message.Assistant, text)} }
}

func counts(prompt, completion int64) change {
	return func(c *request.Call) { c.Usage = &message.Usage{Prompt: prompt, Completion: completion} }
}

func by(key, user string) change {
	return func(c *request.Call) { c.SessionMetadata = map[string]string{key: user} }
}

func keyed(key string) change    { return func(c *request.Call) { c.SessionKey = key } }
func below(span string) change   { return func(c *request.Call) { c.ParentSpanID = span } }
func withID(id string) change    { return func(c *request.Call) { c.CallID = id } }
func ofModel(name string) change { return func(c *request.Call) { c.Model = name } }
func ownTrace(c *request.Call)   { c.TraceID = c.SpanID }
func noTokens(c *request.Call)   { c.Usage = nil }
func noContent(c *request.Call)  { c.Input, c.Output = nil, nil }
func undated(c *request.Call)    { c.Start, c.End = time.Time{}, time.Time{} }
func twoChoices(c *request.Call) {
	c.Output = append(c.Output, message.NewText(message.Assistant, "At one."))
}

func fails(c *request.Call) {
	c.Error = "429 from " + c.Reporter
	c.Output, c.Usage = nil, nil
}

func wrapped(c *request.Call) {
	c.Reporter = "RecordCall"
	c.TraceID, c.SpanID, c.ParentSpanID = "", "", ""
}

func (r *rig) run(calls ...*request.Call) []record.Result {
	r.t.Helper()
	t := txntest.Must(r.Begin(r.t.Context(), nil))(r.t)
	batch := &ingest.Batch{Items: record.Batch{Calls: calls}, KeepsSessions: true}
	results := txntest.Must(ingest.Pipeline{}.Store(r.t.Context(), t, batch))(r.t).Calls
	for _, result := range results {
		txntest.Must(result, result.Err)(r.t)
	}
	return results
}

// wantResponses sends reports in random orders and batches, and then again.
func wantResponses(t *testing.T, want int, warned bool, cases map[string][]*request.Call) {
	for name, calls := range cases {
		for seed := range 2 * len(calls) * (len(calls) - 1) {
			t.Run(fmt.Sprint(name, " seed ", seed), func(t *testing.T) {
				r := start(t)
				slices.Reverse(calls)
				if seed%2 == 0 {
					rand.New(rand.NewPCG(uint64(seed), 0)).Shuffle(len(calls), func(i, j int) { calls[i], calls[j] = calls[j], calls[i] })
				}
				var results []record.Result
				for batch := range slices.Chunk(calls, 1+seed/2%len(calls)) {
					results = append(results, r.run(batch...)...)
				}
				if got := slices.ContainsFunc(results, func(r record.Result) bool { return r.LikelyDuplicateOf != "" }); got != warned {
					t.Errorf("reported as a likely duplicate: got %v, want %v", got, warned)
				}
				if slices.ContainsFunc(r.run(calls...), func(r record.Result) bool { return r.Merged }) {
					t.Error("a resent report counts as merged")
				}
				if got := r.Count(stored.ResponseType); got != want {
					t.Errorf("got %d responses, want %d", got, want)
				}
			})
		}
	}
}

func TestTwoReportsOfOneCallAreOneCall(t *testing.T) {
	inner, garbled := during(100, 990), answers(`{"generations": ["At noon."]}`)
	wantResponses(t, 1, false, map[string][]*request.Call{
		"siblings":           {report("a"), report("b", inner, ofModel("openai/gpt-4o-2024-08-06"))},
		"a late ancestor":    {report("a", during(0, 60_000)), report("b", inner, below("chain"))},
		"distant ends":       {report("a", wrapped, during(-60_000, 60_000)), report("b", inner)},
		"a slow consumer":    {report("a", wrapped, keyed("k"), during(0, 60_000)), report("b", inner, keyed("k"), noContent)},
		"two root spans":     {report("a", ownTrace, below("")), report("b", inner, below(""))},
		"only tokens":        {report("a", wrapped), report("b", inner, noContent)},
		"only the answer":    {report("a", noTokens, asks("[{}]")), report("b", inner)},
		"estimated tokens":   {report("a", counts(18, 4)), report("b", inner)},
		"a garbled parent":   {report("a", noTokens, asks("[{}]"), garbled), report("b", inner, below("a"))},
		"a garbled answer":   {report("a", garbled), report("b", inner, wrapped, withID("msg_1"))},
		"an invented id":     {report("a", withID("run-1")), report("b", inner, withID("chatcmpl-1"))},
		"a failure":          {report("a", fails), report("b", inner, fails, noContent)},
		"a wrapped failure":  {report("a", fails), report("b", inner, fails, wrapped, keyed("k"))},
		"one user, two keys": {report("a", by("user_id", "ada")), report("b", inner, wrapped, by("user", "ada"))},
		"three reporters":    {report("a"), report("b", inner, noContent), report("c", inner, wrapped)},
	})
}

func TestRealRepeatsStayApart(t *testing.T) {
	first, second := during(0, 400), during(401, 1000)
	wantResponses(t, 2, false, map[string][]*request.Call{
		"one reporter":      {report("a1"), report("a2")},
		"in a row":          {report("a", first), report("b", second)},
		"a later request":   {report("a"), report("b", ownTrace, during(30_000, 31_000))},
		"a later session":   {report("a", keyed("k")), report("b", wrapped, keyed("other"), during(30_000, 31_000))},
		"a day earlier":     {report("a"), report("b", wrapped, during(-86_401_000, -86_400_000))},
		"two ids":           {report("a", withID("msg_1")), report("b", withID("msg_2"))},
		"two questions":     {report("a"), report("b", asks("Where?"), answers("Here."))},
		"two users":         {report("a", by("user_id", "ada")), report("b", wrapped, by("user", "bob"))},
		"a short answer":    {report("a", asks("<a>")), report("b", wrapped, asks("<b>"))},
		"few tokens":        {report("a", noContent), report("b", wrapped, during(-2000, 3000))},
		"an inner retry":    {report("a"), report("b1", first, fails), report("b2", second)},
		"two failures":      {report("a", fails), report("b1", first, fails), report("b2", second, fails)},
		"parallel pairs":    {report("a1"), report("a2"), report("b1"), report("b2")},
		"nested pairs":      {report("a1"), report("a2"), report("b1", below("a1")), report("b2", below("a2"))},
		"choices of a call": {report("a", twoChoices), report("b", twoChoices)},
	})
}

func TestALikelyDuplicateIsReported(t *testing.T) {
	wantResponses(t, 2, true, map[string][]*request.Call{
		"two session keys":   {report("a", keyed("k")), report("b", wrapped, keyed("other"))},
		"two models":         {report("a"), report("b", ofModel("gpt-4o-mini"))},
		"two answers":        {report("a"), report("b", answers("At one."))},
		"two requests":       {report("a"), report("b", ownTrace)},
		"nothing to compare": {report("a"), report("b", noContent, noTokens)},
		"another clock":      {report("a"), report("b", wrapped, during(30_000, 31_000))},
		"late without times": {report("a", during(-61_000, -60_000)), report("b", wrapped, undated)},
		"tokens and a start": {report("a", noContent), report("b", wrapped, during(0, 60_000))},
		"distinctive tokens": {report("a", noContent, counts(20, 40)), report("b", wrapped, counts(20, 40), during(-2000, 3000))},
		"no times":           {report("a"), report("b", wrapped, undated)},
	})
	r := start(t)
	results := r.run(report("a"), report("b", answers("At one.")))
	want := recorded.DuplicateWarning(results[0].NodeID)
	if got := r.Context(results[1].NodeID).Warnings; len(got) != 1 || got[0].Message != want.Message {
		t.Errorf("got the warnings %v, want %v", got, want)
	}
}

func TestAWrappedCallTakesItsSpanIntoItsSession(t *testing.T) {
	r := start(t)
	session := r.Turn("k", "Hi", "a:Hello").SessionId
	r.run(report("a"))
	got := r.run(report("b", wrapped, keyed("k")))[0]
	if !got.Merged || got.SessionID != session || r.Context(got.NodeID).SessionId != session {
		t.Errorf("got %+v, want a merged call in session %s", got, session)
	}
}

func TestACallThatArrivesInPartsIsMerged(t *testing.T) {
	r := start(t)
	r.run(report("a", keyed("k"), noTokens, func(c *request.Call) {
		c.Reporter = "" // as in log records
		c.Output = nil
	}))
	want := r.run(report("b", wrapped, keyed("k")))[0].NodeID
	got := r.run(report("a", keyed("k"), noContent))[0].NodeID
	if n := r.Count(stored.ResponseType); got != want || n != 1 {
		t.Errorf("got response %s of %d, want only %s", got, n, want)
	}
	r.WantContext(got, "When?")
}

func TestEqualCallsOfOneReporterDoNotReadEachOther(t *testing.T) {
	r := start(t)
	var reads []int
	for i := range 20 {
		call := obj{"session_key": fmt.Sprint(i), "input": "Hi", "output": "Hello", "end_time": report("a").End}
		n, _, err := record.Cost(t.Context(), r.Engine, r.service.Cache, calltest.Request(t, call))
		reads = append(reads, txntest.Must(n, err)(t))
		r.Record(call)
	}
	if slices.Max(reads) > reads[1] {
		t.Errorf("the reads of a call grow: %v", reads)
	}
}

// interleaved commits another report between the plan of a call and its commit, as another node would.
type interleaved struct {
	txn.Log
	before func()
}

func (l interleaved) Propose(ctx context.Context, command []byte) (fsm.Result, error) {
	l.before()
	return l.Log.Propose(ctx, command)
}

func TestConcurrentReportsAreMerged(t *testing.T) {
	for earlier := range 2 {
		for _, pair := range [][]*request.Call{{report("a"), report("b", wrapped)}, {report("b", wrapped), report("a")}} {
			r := start(t)
			for range earlier {
				r.run(report("a0", ownTrace, during(-900, -100)))
			}
			log := r.Log
			r.Log = interleaved{log, func() {
				r.Log = log
				r.run(pair[0])
			}}
			if got := r.run(pair[1])[0]; !got.Merged || r.Count(stored.ResponseType) != earlier+1 {
				t.Errorf("%s after %d equal calls: got %+v, want it merged", pair[1].Reporter, earlier, got)
			}
		}
	}
}

// raceBatch stores 64 unrelated calls, and a rival just before each of their proposals. It returns how many those were.
func (r *rig) raceBatch(rival func(n int64) *request.Call) (results []record.Result, proposals int64) {
	var calls []*request.Call
	for i := range int64(64) {
		id := fmt.Sprint("a", i)
		calls = append(calls, report(id, ownTrace, keyed(id), asks("Is it "+id), answers("It is "+id), counts(100+i, 30)))
	}
	log := r.Log
	var racing interleaved
	racing = interleaved{log, func() {
		r.Log = log
		r.run(rival(proposals))
		proposals++
		r.Log = racing
	}}
	r.Log = racing
	results = r.run(calls...)
	return results, proposals
}

func TestABatchCommitsBesideCallsWithEqualTokens(t *testing.T) {
	r := start(t)
	_, proposals := r.raceBatch(func(n int64) *request.Call {
		return report(fmt.Sprint("b", n), ownTrace, asks(fmt.Sprint("Why ", n)), counts(100+n%64, 30))
	})
	if stored := r.Count(stored.ResponseType); proposals != 2 || stored != 66 {
		t.Errorf("got %d proposals and %d responses, want 2 and 66", proposals, stored)
	}
}

func TestAContendedBatchShrinksAndStillMerges(t *testing.T) {
	r := start(t)
	_, proposals := r.raceBatch(func(n int64) *request.Call {
		i := 63 - n*5%64
		return report("b", wrapped, asks(fmt.Sprint("Is it a", i)), answers(fmt.Sprint("It is a", i)), counts(100+i, 30))
	})
	if stored := r.Count(stored.ResponseType); proposals > 16 || stored != 64 {
		t.Errorf("got %d proposals and %d responses, want at most 16, and 64", proposals, stored)
	}
}

func TestAContendedBatchWarnsOfAReportThatItMissed(t *testing.T) {
	results, _ := start(t).raceBatch(func(n int64) *request.Call {
		return report("b", wrapped, noContent, withID(fmt.Sprint(n)), counts(100+n, 30))
	})
	if got := results[1].Warnings; !results[0].Merged || len(got) != 1 || got[0].Reason != recorded.DuplicateReason {
		t.Errorf("got %+v, want the first call merged and a warning for the second", results[:2])
	}
}

func TestTheSearchForARacingReportReadsOnlyNewResponses(t *testing.T) {
	readsBeside := func(unrelated int) (reads int) {
		r := start(t)
		withDraft := func(use func(*txn.Draft)) {
			tx := txntest.Must(r.Begin(t.Context(), nil))(t)
			err := tx.View(func(snap *txn.Snapshot) error {
				d := txn.NewDraft(tx, snap)
				use(d)
				return d.Err
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		for i := range unrelated {
			r.run(report("b", wrapped, asks(fmt.Sprint("Why ", i)), answers(fmt.Sprint("Because ", i)), counts(20, 30)))
		}
		call := report("a", counts(20, 30))
		var planned *dedup.Report
		withDraft(func(d *txn.Draft) { planned = dedup.Find(d, request.Prepare(d, call), nil, true) })
		rival := r.run(report("b", wrapped, noContent, withID("1"), counts(20, 30)))[0]
		own := r.run(report("a", during(60_000, 61_000)))[0] // far from the rival, so that it is not merged
		withDraft(func(d *txn.Draft) {
			if got := planned.FindRacing(d, d.Node(own.NodeID)).GetId(); got != rival.NodeID {
				t.Errorf("got the response %q, want %q", got, rival.NodeID)
			}
			reads = d.Reads()
		})
		return reads
	}
	if few, many := readsBeside(4), readsBeside(40); many != few {
		t.Errorf("got %d reads beside 40 calls with equal tokens, want %d as beside 4", many, few)
	}
}

func TestACrosswisePairWarnsWhenItsRootArrives(t *testing.T) {
	for reason, scopes := range map[string][2]change{
		recorded.OtherSessionReason: {keyed("ada"), keyed("bob")},
		recorded.SecondUserReason:   {by("user_id", "ada"), by("user_id", "bob")},
	} {
		r := start(t)
		r.run(report("a"), report("b", wrapped, scopes[0]))
		root := &request.Call{Amendment: true, TraceID: "t", SpanID: "a"}
		scopes[1](root)
		if got := r.run(root)[0].Warnings; len(got) != 1 || got[0].Reason != reason {
			t.Errorf("got the warnings %v, want %s", got, reason)
		}
	}
}

func TestALongCallThatLosesARaceLeavesNoChunks(t *testing.T) {
	t.Parallel()
	r := calltest.New(t)
	session := r.Turn("k", "q", "a:r").SessionId
	commands := 0
	log := r.Log
	rival := func() {
		commands++
		if commands == 2 {
			annotate := &logpb.AnnotateSession{SessionId: session, Metadata: map[string]string{"a": "b"}}
			command := &logpb.Command{Tenant: 1, Operation: &logpb.Command_AnnotateSession{AnnotateSession: annotate}}
			txntest.Must(log.Propose(t.Context(), txntest.Must(fsm.EncodeCommand(command))(t)))(t)
		}
	}
	r.Log = interleaved{log, rival}
	r.Turn("k", "q", "a:r", strings.Repeat("x", 5*graph.MaxContentBytes), "a:r2")
	snap := r.Machine.Store().Snapshot()
	defer snap.Close()
	if n, err := snap.View(graph.DefaultTenant).CountNodes(0, pb.NodeType_NODE_TYPE_CHUNK); err != nil || n != 5 || commands < 5 {
		t.Errorf("%d chunks after %d commands, want 5; %v", n, commands, err)
	}
	r.WantCounts(1, 2, 2, 0)
}
