package otlp

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

type export = tracecollector.ExportTraceServiceRequest

// ingestAll returns the writes and the replies of some requests.
func ingestAll(t *testing.T, requests []*export, cache *request.Cache, options Options) []string {
	g := txntest.New(t)
	g.Now = g.Now.AddDate(1, 0, 0) // after the captures
	service := &TraceService{Graph: g, Cache: cache, Options: options}
	var replies []string
	for _, req := range requests {
		replies = append(replies, txntest.Must(service.Export(t.Context(), req))(t).GetPartialSuccess().GetErrorMessage())
	}
	return append(g.Writes(func(n *pb.Node) {
		if n.GetRecording().GetDocument() != nil || n.GetRecording().GetPending() != nil { // a key has a generated id, and a seal a nonce
			n.Recording.Keys, n.Recording.Pending = nil, nil
		}
		if s := stored.Span(n); s != nil { // so have the keys by which spans share text
			n.Recording.Keys = slices.DeleteFunc(n.Recording.Keys, func(key []byte) bool {
				return slices.Equal(key, stored.PlainKey("spans with state", n.SessionId)) || slices.Equal(key, graph.SharersKey(s.Shared.GetBaseId()))
			})
		}
	}), replies...)
}

// wantSameWithCache compares ingestion without a cache with that by a new cache, and by one that has seen everything.
func wantSameWithCache(t *testing.T, requests []*export) {
	wantSameWith(t, requests, request.NewCache(1<<20), Options{})
}

func wantSameWith(t *testing.T, requests []*export, cache *request.Cache, options Options) {
	want := ingestAll(t, requests, nil, options)
	for range 2 {
		got := ingestAll(t, requests, cache, options)
		for i := range max(len(got), len(want)) {
			if i == len(got) || i == len(want) || got[i] != want[i] {
				t.Fatalf("write %d differs (-plain +fast):\n%s", i, cmp.Diff(want[i:min(i+1, len(want))], got[i:min(i+1, len(got))]))
			}
		}
	}
}

func capturedRequests(t *testing.T) map[string][]*export {
	captures := map[string][]*export{}
	for _, file := range txntest.Must(filepath.Glob("../../apitest/testdata/otlp*/*/*.traces.pb"))(t) {
		req := &export{}
		if err := proto.Unmarshal(txntest.Must(os.ReadFile(file))(t), req); err != nil {
			t.Fatal(err)
		}
		name := filepath.Base(filepath.Dir(file))
		captures[name] = append(captures[name], req)
	}
	if len(captures) < 20 {
		t.Fatalf("only %d captures", len(captures))
	}
	return captures
}

func TestTheCacheChangesNoCapture(t *testing.T) {
	for name, requests := range capturedRequests(t) {
		t.Run(name, func(t *testing.T) { wantSameWithCache(t, requests) })
	}
}

type chat = map[string]any

func jsonOf(v any) string {
	text, _ := json.Marshal(v) // it holds only strings
	return string(text)
}

// chatSpan returns a call in one of three conventions. Its last message is the output.
func chatSpan(convention int, key string, number int, messages []chat) *export {
	input, output := messages[:len(messages)-1], messages[len(messages)-1]
	tool := chat{"name": "find", "description": "Finds."}
	body := "input.value=" + jsonOf(chat{"model": "m", "messages": input, "tools": []any{tool}})
	lines := []string{"session.id=" + key}
	switch convention {
	case 0:
		lines = append(lines, "gen_ai.operation.name=chat", "gen_ai.input.messages="+jsonOf(input), "gen_ai.output.messages="+jsonOf([]any{output}))
	case 1:
		lines = append(lines, "openinference.span.kind=LLM", body, "output.value="+jsonOf(output))
	default:
		lines = append(lines, "openinference.span.kind=LLM", body, "output.value="+jsonOf(output), "llm.tools.0.tool.json_schema="+jsonOf(tool))
		for i, m := range slices.Backward(input) {
			prefix := fmt.Sprintf("llm.input_messages.%d.message.", i)
			for _, field := range []string{"role", "content", "tool_call_id"} {
				if text, ok := m[field].(string); ok {
					lines = append(lines, prefix+field+"="+text)
				}
			}
			if calls, ok := m["tool_calls"].([]chat); ok {
				lines = append(lines, prefix+"tool_calls.0.tool_call.id="+calls[0]["id"].(string), prefix+"tool_calls.0.tool_call.function.name=find")
			}
		}
	}
	s := spanOf(strings.Join(lines, "\n"))
	s.TraceId, s.SpanId = fmt.Appendf(nil, "%016d", number), fmt.Appendf(nil, "%08d", number)
	return &export{ResourceSpans: []*tracepb.ResourceSpans{{ScopeSpans: []*tracepb.ScopeSpans{{Spans: []*tracepb.Span{s}}}}}}
}

func toolRound(id string) []chat {
	return []chat{{"role": "assistant", "tool_calls": []chat{{"id": id, "function": chat{"name": "find"}}}}, {"role": "tool", "tool_call_id": id, "content": "found " + id}}
}

func TestTheCacheChangesNoGeneratedTrace(t *testing.T) {
	seeds := uint64(300)
	if testing.Short() {
		seeds = 9
	}
	for seed := range seeds {
		random, key := rand.New(rand.NewPCG(seed, 41)), "key"
		history := []chat{{"role": "system", "content": "Be brief."}, {"role": "user", "content": "hello"}}
		var requests []*export
		for i := range 14 {
			round := toolRound(fmt.Sprint("t", i))
			switch random.IntN(24) {
			case 0:
				round[1]["is_error"] = true
			case 1:
				round[1]["unknown"] = "a text that no reader takes"
			case 2:
				round[1] = chat{"role": "user", "content": []any{chat{"type": "image_url", "image_url": chat{"url": "https://example.com/a.png"}}}}
			case 3:
				round[1]["content"] = message.Redacted
			case 4:
				round[1] = chat{"role": "unknown"}
			case 5:
				key = fmt.Sprint("fork ", i)
			case 6:
				history = slices.Concat([]chat{{"role": "system", "content": fmt.Sprint("It is ", i)}}, history[1:])
			case 7:
				history = history[random.IntN(len(history)):]
			case 8, 9, 10, 11, 12:
				round = []chat{{"role": "assistant", "content": fmt.Sprint("answer ", i%3)}, {"role": "user", "content": "go on"}}
			}
			history = slices.Concat(history, round)
			requests = append(requests, chatSpan(int(seed%3), key, i+1, history[:len(history)-1]))
		}
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { wantSameWithCache(t, requests) })
	}
}

func TestAContinuedSpanCostsWhatIsNewInIt(t *testing.T) {
	const runs, maxAllocations = 4, 3000
	for convention := range 3 {
		var allocations []float64
		for _, messages := range []int{10, 1000} {
			service := &TraceService{Graph: txntest.New(t), Cache: request.NewCache(1 << 20)}
			history := []chat{{"role": "system", "content": "Be brief."}, {"role": "user", "content": "hello"}}
			var requests []*export
			for len(requests) < runs+2 {
				history = slices.Concat(history, toolRound(fmt.Sprint("t", len(history))))
				if len(history) > messages {
					requests = append(requests, chatSpan(convention, "key", len(history), history[:len(history)-1]))
				}
			}
			next := func() {
				txntest.Must(service.Export(t.Context(), requests[0]))(t)
				requests = requests[1:]
			}
			next()
			allocations = append(allocations, testing.AllocsPerRun(runs, next))
		}
		t.Log(convention, allocations)
		if slices.Max(allocations) > maxAllocations || allocations[1] > 1.2*allocations[0] {
			t.Errorf("convention %d: %.0f allocations at 10 and at 1,000 messages, at most %d and about equal", convention, allocations, maxAllocations)
		}
	}
}
