package record_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
)

func callError(err error) *pb.RecordCallError {
	if e, ok := errors.AsType[*graph.Error](err); ok {
		return &pb.RecordCallError{Reason: e.Reason, Field: e.Field, Message: e.Message}
	}
	return nil
}

func startBatches(t *testing.T) *rig {
	r := start(t)
	r.service.Cache = request.NewCache(1 << 20)
	r.service.CallError = callError
	return r
}

func (r *rig) together(calls []*pb.RecordCallRequest) []*pb.RecordCallResult {
	return txntest.Must(r.service.RecordCalls(r.t.Context(), &pb.RecordCallsRequest{Calls: calls}))(r.t).Results
}

func (r *rig) oneByOne(calls []*pb.RecordCallRequest) (results []*pb.RecordCallResult) {
	for _, call := range calls {
		reply, err := r.service.RecordCall(r.t.Context(), call)
		if err != nil {
			reply = nil
		}
		results = append(results, &pb.RecordCallResult{Call: reply, Error: callError(err)})
	}
	return results
}

// mixedTraffic adds to [traffic] times in any order, agents, documents, reports in halves, embeddings and bad calls.
func mixedTraffic(seed uint64) (calls []obj) {
	random := rand.New(rand.NewPCG(seed, 57))
	for i, call := range traffic(seed) {
		call = maps.Clone(call)
		at := time.Date(2026, 3, 1, 11, 0, random.IntN(3000), i*1e6, time.UTC)
		call["start_time"], call["end_time"] = at, at.Add(time.Second)
		trace := fmt.Sprintf("%032x", 1+random.IntN(3))
		switch random.IntN(14) {
		case 0:
			calls = append(calls, obj{
				"embedding": true, "session_key": call["session_key"], "session_metadata": obj{"first": fmt.Sprint(i)},
				"trace_id": trace, "span_id": fmt.Sprintf("%016x", i+1), "start_time": at, "end_time": at,
			})
		case 1:
			calls = append(calls, []obj{{}, {"input": 7}, {"input": "q", "model": strings.Repeat("m", 300)}}[i%3])
		case 2, 3:
			half := maps.Clone(call)
			delete(half, []string{"input", "output"}[i%2])
			if i%3 == 0 {
				delete(half, "session_key")
			}
			calls = slices.Insert(calls, max(0, len(calls)-random.IntN(4)), half)
		case 4:
			call["agent"] = fmt.Sprint("agent ", i%2)
			call["template"] = obj{"name": "t", "text": "{{x}}", "variables": obj{"x": fmt.Sprint(i)}}
		case 5:
			call["documents"] = []any{obj{"text": fmt.Sprint("document ", i%2)}}
			call["session_metadata"] = obj{"first": fmt.Sprint(i)}
		case 6:
			call["trace_id"] = trace
		case 7:
			call["tool_executions"] = []any{obj{"name": "find", "error": "timeout", "start_time": at, "end_time": at}}
		}
		calls = append(calls, call)
	}
	return calls
}

var (
	generatedID = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)
	ofCommit    = regexp.MustCompile(`\b((created|arrived|updated)_at:\s*\{[^}]*\}|revision:\s*\d+)`)
)

// dump returns all nodes with their edges, and then the results, without what depends on commits. Ids become numbers.
func (r *rig) dump(results []*pb.RecordCallResult) (lines []string) {
	st := txntest.Must(r.BeginRead(r.t.Context()))(r.t)
	defer st.Close()
	nodes := map[graph.Position]*pb.Node{}
	for kind := range pb.NodeType_name {
		for n, err := range stored.Walk(st.Graph, graph.Walk{Type: pb.NodeType(kind)}) {
			nodes[txntest.Must(n, err)(r.t).Record.Position] = n.Node
		}
	}
	numbers := map[string]string{}
	for at, n := range nodes {
		switch n.Type {
		case stored.ChunkType: // its owner shows its text
			numbers[n.Id] = n.Recording.Text
			lines = append(lines, n.Recording.Text)
			delete(nodes, at)
		case stored.DocumentType:
			n.Recording.Keys[1] = nil // a digest of the session's id
		}
	}
	slices.Sort(lines)
	positions := slices.Sorted(maps.Keys(nodes))
	for i, at := range positions {
		numbers[nodes[at].Id] = fmt.Sprint("#", i)
	}
	format := func(m proto.Message) string {
		text := ofCommit.ReplaceAllString(prototext.MarshalOptions{}.Format(m), "")
		return generatedID.ReplaceAllStringFunc(text, func(id string) string { return numbers[id] })
	}
	for _, at := range positions {
		var edges []string
		for rec, err := range st.Graph.Edges(graph.EdgeWalk{Node: at}) {
			edges = append(edges, format(txntest.Must(txntest.Must(rec, err)(r.t).Edge())(r.t)))
		}
		slices.Sort(edges)
		lines = append(append(lines, format(nodes[at])), edges...)
	}
	for _, result := range results {
		lines = append(lines, format(result))
	}
	return lines
}

type sender func([]*pb.RecordCallRequest) []*pb.RecordCallResult

// twice sends the calls again, as after a lost reply, and checks that this adds no node.
func (r *rig) twice(send sender) sender {
	return func(calls []*pb.RecordCallRequest) []*pb.RecordCallResult {
		count := func() int { return r.Count(0) + r.Count(stored.SpanType) + r.Count(stored.EntryType) }
		send(calls)
		before := count()
		results := send(calls)
		if added := count() - before; added != 0 {
			r.t.Errorf("the repeat added %d nodes", added)
		}
		return results
	}
}

// sendInGroups sends calls, and shortens some by the tokens of earlier groups, of any session.
func (r *rig) sendInGroups(calls []obj, size int, send sender) (results []*pb.RecordCallResult) {
	var earlier []*sentCall
	for group := range slices.Chunk(calls, size) {
		var requests []*pb.RecordCallRequest
		for i, call := range group {
			req := asValues(r.t, call)
			if call["input"] != nil && i%5 > 0 {
				req = asText(r.t, call)
			}
			for _, other := range slices.Backward(earlier) {
				if short := takeApart(call).after(r.t, other); short != nil && i%3 > 0 {
					req = short
					break
				}
			}
			requests = append(requests, req)
		}
		for i, result := range send(requests) {
			sent := takeApart(group[i])
			sent.token = result.Call.GetContinuationToken()
			earlier = append(earlier, sent)
			results = append(results, result)
		}
	}
	return results
}

func TestABatchStoresWhatItsCallsDoOneByOne(t *testing.T) {
	seeds := uint64(12)
	if testing.Short() {
		seeds = 3
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			calls, size := mixedTraffic(seed), []int{5, 17, 100}[seed%3]
			single, batched := startBatches(t), startBatches(t)
			one, all := single.oneByOne, batched.together
			if seed%4 == 0 {
				one, all = single.twice(one), batched.twice(all)
			}
			want := single.dump(single.sendInGroups(calls, size, one))
			got := batched.dump(batched.sendInGroups(calls, size, all))
			for i := range max(len(got), len(want)) {
				if i == len(got) || i == len(want) || got[i] != want[i] {
					t.Fatalf("line %d differs (-single +batched):\n%s", i, gocmp.Diff(want[i:min(i+1, len(want))], got[i:min(i+1, len(got))]))
				}
			}
		})
	}
}

func TestABatchOfOneSessionIsOneCommit(t *testing.T) {
	r := startBatches(t)
	var calls []obj
	for i := range 40 {
		calls = append(calls, agentCall(2+2*i))
	}
	r.sendInGroups(calls, 20, r.together)
	if responses := r.Count(stored.ResponseType); len(r.Commands) != 2 || responses != 40 {
		t.Errorf("two batches: %d commands, %d responses", len(r.Commands), responses)
	}
}

// failingLog fails the commands that hold the text "poison" with its error, if it has one.
type failingLog struct {
	txn.Log
	err error
}

func (l *failingLog) Propose(ctx context.Context, command []byte) (fsm.Result, error) {
	if l.err != nil && strings.Contains(string(command), "poison") {
		return fsm.Result{Err: l.err}, nil
	}
	return l.Log.Propose(ctx, command)
}

func TestACallIsRefusedAloneAtAnyStage(t *testing.T) {
	for _, stage := range []string{"reading", "validation", "planning", "apply"} {
		for stop, want := range map[bool]string{false: "+++-++", true: "+++-"} {
			r := startBatches(t)
			r.Log = &failingLog{r.Log, &graph.Error{Kind: graph.Exhausted, Message: "over the quota"}}
			token := r.Turn("first", "q", "a:r").ContinuationToken
			req := &pb.RecordCallsRequest{StopOnError: stop}
			for i := range 6 {
				req.Calls = append(req.Calls, calltest.Request(t, obj{"session_key": fmt.Sprint(i), "input": "q"}))
			}
			req.Calls[3] = calltest.Request(t, map[string]obj{
				"reading": {"input": 7}, "validation": {}, "apply": {"input": "poison"},
				"planning": {"session_key": "other", "continuation": obj{"token": token, "input": calltest.Say("a:r", "more")}},
			}[stage])
			got := ""
			for _, result := range txntest.Must(r.service.RecordCalls(t.Context(), req))(t).Results {
				got += map[bool]string{true: "+", false: "-"}[result.Error == nil]
			}
			if sessions := r.Count(stored.SessionType) - 1; got != want || sessions != strings.Count(want, "+") {
				t.Errorf("%s: got %s and %d sessions, want %s", stage, got, sessions, want)
			}
		}
	}
}

func TestAnInterruptedBatchIsCompletedOnce(t *testing.T) {
	for _, key := range []string{"", "key"} {
		r := startBatches(t)
		log := &failingLog{r.Log, errors.New("no leader")}
		r.Log = log
		req := &pb.RecordCallsRequest{}
		for _, call := range []obj{{"embedding": true}, {"embedding": true}, {"input": strings.Repeat("x", 1<<20)}, {"input": "poison"}} {
			req.Calls = append(req.Calls, calltest.Request(t, call))
		}
		if _, err := r.service.RecordCalls(r.Keyed(key), req); !errors.Is(err, log.err) || r.Count(stored.SpanType) != 2 {
			t.Fatalf("key %q: %v, %d spans", key, err, r.Count(stored.SpanType))
		}
		log.err = nil
		want := txntest.Must(r.service.RecordCalls(r.Keyed(key), req))(t)
		commands := len(r.Commands)
		got := txntest.Must(r.service.RecordCalls(r.Keyed(key), req))(t)
		if !proto.Equal(got, want) || len(r.Commands) != commands || r.Count(stored.SpanType) != 2 || r.Count(stored.ResponseType) != 2 {
			t.Errorf("key %q: got %v, want %v; %d new commands, %d spans", key, got, want, len(r.Commands)-commands, r.Count(stored.SpanType))
		}
	}
}

func TestARepeatedEmbeddingLeavesLaterSessionsOfItsTraceAlone(t *testing.T) {
	r := startBatches(t)
	trace := strings.Repeat("a", 32)
	calls := []*pb.RecordCallRequest{
		calltest.Request(t, obj{"trace_id": trace, "session_key": "first", "input": "q"}),
		calltest.Request(t, obj{"trace_id": trace, "embedding": true, "session_metadata": obj{"team": "red"}}),
		calltest.Request(t, obj{"trace_id": trace, "session_key": "second", "input": "q"}),
	}
	want := r.dump(r.together(calls))
	if diff := gocmp.Diff(want, r.dump(r.together(calls))); diff != "" {
		t.Errorf("the repeat differs:\n%s", diff)
	}
}
