package otlp

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

// An outcome is what some exports have stored.
type outcome struct {
	// calls has the tokens, the user and the session key of each call, sorted.
	calls     []string
	spans     int
	tokens    int64
	remainder int64
}

func storeAll(t *testing.T, exports ...[]*tracepb.ResourceSpans) (got outcome) {
	g := txntest.New(t)
	g.Now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	service := &TraceService{Graph: g}
	for _, spans := range exports {
		txntest.Must(service.Export(t.Context(), &tracecollector.ExportTraceServiceRequest{ResourceSpans: spans}))(t)
	}
	snap := txntest.Must(g.BeginRead(t.Context()))(t)
	defer snap.Close()
	d := snap.Draft()
	for n, err := range stored.Walk(snap.Graph, graph.Walk{Type: pb.NodeType_NODE_TYPE_RESPONSE}) {
		if txntest.Must(n, err)(t).Recording.Inferred {
			continue
		}
		session := d.Node(n.SessionId).GetSession().GetMetadata()
		got.tokens += recorded.TotalTokens(n.Node)
		got.calls = append(got.calls, fmt.Sprint(recorded.TotalTokens(n.Node), session["user_id"], session["session_key"]))
		if call := stored.Call(n.Node); d.Newest(recorded.SpanKey(call.TraceId, call.SpanId)).GetSessionId() != n.SessionId {
			t.Errorf("span %s is not in the session of its call", call.SpanId)
		}
	}
	for n, err := range stored.Walk(snap.Graph, graph.Walk{Type: stored.SpanType}) {
		s := stored.Span(txntest.Must(n, err)(t).Node)
		got.spans++
		got.remainder += dedup.BalanceOf(d, s.TraceId, s.SpanId).Remainder()
	}
	slices.Sort(got.calls)
	return got
}

// inOrders returns spans as one export, and singly: in order, reversed and then again, and shuffled.
func inOrders(spans []*tracepb.ResourceSpans, shuffles uint64) map[string][][]*tracepb.ResourceSpans {
	singly := slices.Collect(slices.Chunk(spans, 1))
	reversed := slices.Clone(singly)
	slices.Reverse(reversed)
	orders := map[string][][]*tracepb.ResourceSpans{"at once": {spans}, "singly": singly, "reversed, then again": append(reversed, spans)}
	for seed := range shuffles {
		shuffled := slices.Clone(singly)
		rand.New(rand.NewPCG(seed, 1)).Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
		orders[fmt.Sprint("seed ", seed)] = shuffled
	}
	return orders
}

// nested returns a span with attributes as for spanOf. It is inside the spans with lower ids.
func nested(id, parent byte, attributes ...string) *tracepb.ResourceSpans {
	s := spanOf(strings.Join(attributes, "\n"))
	s.SpanId = bytes.Repeat([]byte{id}, spanIDBytes)
	s.ParentSpanId = bytes.Repeat([]byte{parent}, spanIDBytes)
	s.StartTimeUnixNano = 1.8e18 + uint64(id)*1e9
	s.EndTimeUnixNano = 1.8e18 + uint64(60-id)*1e9
	return &tracepb.ResourceSpans{ScopeSpans: []*tracepb.ScopeSpans{{Spans: []*tracepb.Span{s}}}}
}

// using states 11 tokens for each unit.
func using(units int) string {
	return fmt.Sprintf("gen_ai.usage.input_tokens=%d\ngen_ai.usage.output_tokens=%d", 10*units, units)
}

func chatting(question, answer string, units int) string {
	return fmt.Sprintf("gen_ai.operation.name=chat\ngen_ai.prompt=%s\ngen_ai.completion=%s\n%s", question, answer, using(units))
}

func TestATraceBalancesInAnyOrder(t *testing.T) {
	type spans = []*tracepb.ResourceSpans
	const agent, tool, id = "gen_ai.operation.name=invoke_agent", "gen_ai.tool.name=find", "gen_ai.response.id=r"
	const ada, bob, keyA, keyB = "user.id=ada", "user.id=bob", "session.id=A", "session.id=B"
	first, last, total := chatting("q1", "a1", 1), chatting("q2", "a2", 2), chatting("q", "a2", 3)
	for name, c := range map[string]struct {
		spans     spans
		want      string
		remainder int64
	}{
		"a total":                    {spans{nested(2, 1, first), nested(3, 1, last), nested(1, 0, total)}, "11 22", 0},
		"a total with its own text":  {spans{nested(2, 1, first), nested(3, 1, last), nested(1, 0, chatting("q", "a", 3))}, "11 22", 0},
		"a total with the last call": {spans{nested(2, 1, first), nested(3, 1, last), nested(1, 0, chatting("q2", "a2", 3))}, "11 22", 0},
		"a total with the last id":   {spans{nested(3, 2, first), nested(4, 2, last, id), nested(2, 1), nested(1, 0, total, id)}, "11 22", 0},
		"a total of totals": {
			spans{nested(3, 2, first), nested(4, 2, last), nested(2, 1, total), nested(5, 1, chatting("q4", "a4", 4)), nested(1, 0, chatting("p", "a", 7))},
			"11 22 44", 0,
		},
		"a wrapped total":       {spans{nested(3, 2, first), nested(4, 2, last), nested(2, 1, total), nested(1, 0, total)}, "11 22", 0},
		"a lost step":           {spans{nested(3, 1, last), nested(1, 0, total)}, "22", 11},
		"a distant wrapper":     {spans{nested(3, 2, last), nested(2, 1), nested(1, 0, last)}, "22", 0},
		"an empty wrapper":      {spans{nested(3, 2, last), nested(2, 1), nested(1, 0, "gen_ai.operation.name=chat")}, "22", 0},
		"a call in a tool":      {spans{nested(3, 2, first), nested(2, 1, tool), nested(1, 0, chatting("q", "a", 1))}, "11 11", 0},
		"an agent":              {spans{nested(2, 1, first), nested(3, 1, last), nested(1, 0, agent, using(3))}, "11 22", 0},
		"an agent above a gap":  {spans{nested(3, 2, first), nested(4, 2, last), nested(1, 0, agent, using(3))}, "11 22", 0},
		"a hosted agent":        {spans{nested(2, 1, first), nested(3, 1, agent, using(5)), nested(1, 0)}, "11", 55},
		"a fetched response":    {spans{nested(2, 1, first), nested(3, 1, "gen_ai.operation.name=fetch_response", id, using(5))}, "11", 0},
		"a cycle":               {spans{nested(3, 2, first), nested(2, 1), nested(1, 3)}, "11", 0},
		"a gap":                 {spans{nested(4, 3, first), nested(3, 2), nested(1, 0, ada, keyA)}, "11adaA", 0},
		"a gap, a remote root":  {spans{nested(4, 3, first), nested(2, 1, ada, keyA)}, "11adaA", 0},
		"a gap beside the user": {spans{nested(3, 2, first), nested(4, 1, ada, keyA), nested(1, 0)}, "11adaA", 0},
		"a late user":           {spans{nested(1, 0, ada), nested(3, 2, first), nested(2, 1, bob)}, "11bob", 0},
		"a late key":            {spans{nested(1, 0, ada, keyA), nested(3, 2, first), nested(2, 1, keyB)}, "11adaB", 0},
		"a late user and key":   {spans{nested(1, 0, ada, keyA), nested(3, 2, first), nested(2, 1, bob, keyB)}, "11bobB", 0},
	} {
		for order, exports := range inOrders(c.spans, 5) {
			t.Run(name+" "+order, func(t *testing.T) {
				got := storeAll(t, exports...)
				if strings.Join(got.calls, " ") != c.want || got.remainder != c.remainder || got.spans != len(c.spans) {
					t.Errorf("got %+v, want the calls %s, %d spans and a remainder of %d", got, c.want, len(c.spans), c.remainder)
				}
			})
		}
	}
}

// readCaptures returns the spans of every real capture by its name, each with a resource of its own.
func readCaptures(t *testing.T) map[string][]*tracepb.ResourceSpans {
	const root = "../../apitest/testdata/"
	captures := map[string][]*tracepb.ResourceSpans{}
	for _, pattern := range []string{"*/*.traces.*", "*/*/*.traces.*"} {
		for _, file := range txntest.Must(filepath.Glob(root + pattern))(t) {
			decode := proto.Unmarshal
			if strings.HasSuffix(file, ".json") {
				decode = DecodeJSON
			}
			req := &tracecollector.ExportTraceServiceRequest{}
			txntest.Must(req, decode(txntest.Must(os.ReadFile(file))(t), req))(t)
			name := strings.Join(strings.Split(strings.TrimPrefix(filepath.ToSlash(file), root), "/")[:2], "/")
			for _, resource := range req.ResourceSpans {
				for _, scope := range resource.ScopeSpans {
					for one := range slices.Chunk(scope.Spans, 1) {
						scopes := []*tracepb.ScopeSpans{{Scope: scope.Scope, Spans: one}}
						captures[name] = append(captures[name], &tracepb.ResourceSpans{Resource: resource.Resource, ScopeSpans: scopes})
					}
				}
			}
		}
	}
	if len(captures) == 0 {
		t.Fatal("no captures in " + root)
	}
	return captures
}

// countSpansOfAITraces returns how many spans must be kept.
func countSpansOfAITraces(spans []*tracepb.ResourceSpans) int {
	isAI := map[string]bool{}
	ids := map[[2]string]bool{}
	for _, resource := range spans {
		s := newSpan(resource.ScopeSpans[0].Spans[0], nil)
		ids[[2]string{s.traceID, s.id}] = true
		isAI[s.traceID] = isAI[s.traceID] || s.keptKind(s.kind()) != ""
	}
	maps.DeleteFunc(ids, func(id [2]string, _ bool) bool { return !isAI[id[0]] })
	return len(ids)
}

func TestEveryCaptureBalancesInAnyOrder(t *testing.T) {
	for name, spans := range readCaptures(t) {
		t.Run(name, func(t *testing.T) {
			orders := inOrders(spans, 1)
			want := storeAll(t, spans)
			want.spans = countSpansOfAITraces(spans)
			want.remainder = 0
			for _, order := range []string{"reversed, then again", "seed 0"} {
				got := storeAll(t, orders[order]...)
				sameUsage := got.tokens == want.tokens && len(got.calls) == len(want.calls)
				if !sameUsage || got.spans != want.spans || got.remainder != want.remainder {
					t.Errorf("%s: got %+v, want %+v", order, got, want)
				}
			}
		})
	}
}

func TestAnInputIsCompleteOnlyIfItBalances(t *testing.T) {
	const (
		list   = `gen_ai.input.messages=[{"role":"user","content":"q"}`
		call   = `,{"role":"assistant","tool_calls":[{"id":"c","function":{"name":"f","arguments":"{}"}}]}`
		result = `,{"role":"tool","tool_call_id":"c","content":"r"}`
		flat   = "llm.input_messages.0.message.role=user\nllm.input_messages.0.message.content=q\nllm.input_messages.0.message."
	)
	for attributes, want := range map[string]string{
		list + call + result + "]":          "3 complete",
		list + call + result + result + "]": "3 complete",
		list + call + result + `,{"role":"tool","tool_call_id":"c","content":"other"}]`: "4 partial",
		list + call + `,{"role":"tool","tool_call_id":"d","content":"r"}]`:              "3 partial",
		list + call + `,{"role":"user","content":"and?"}]`:                              "3 partial",
		list + result + "]\ngen_ai.request.previous_response.id=r1":                     "2 complete r1",
		list + `,{"role":"user","content":"see","attachments":["a memo"]}]`:             "2 partial",
		list + `,{"role":"user","content":"see","id":"m1"}]`:                            "2 complete",
		flat + "attachments.0.text=a memo":                                              "1 partial",
		flat + "id=m1":                                                                  "1 complete",
		"@gen_ai.user.message\ncontent=see\nattachment=a memo":                          "1 partial",
		`input.value={"messages":[{"role":"user","content":"see","memo":"a memo"}]}`:    "1 partial",
	} {
		for _, withoutContent := range []bool{false, true} {
			r := &Request{options: Options{WithoutContent: withoutContent}}
			c := r.read(spanOf("gen_ai.operation.name=chat\n"+attributes), nil).call
			label := map[bool]string{false: "complete", true: "partial"}[c.Incomplete]
			if got := strings.TrimSpace(fmt.Sprintln(len(c.Input), label, c.PreviousCallID)); got != want {
				t.Errorf("%s: got %s, want %s", attributes, got, want)
			}
		}
	}
}

func TestAnErrorTypeAndPromptVariablesAreRead(t *testing.T) {
	const attributes = "\nerror.type=timeout\ngen_ai.prompt.name=greet\ngen_ai.prompt.version=2\ngen_ai.prompt.variable.city=Oslo"
	c := (&Request{}).read(spanOf(chatting("q", "a", 1)+attributes), nil).call
	if c.Error != "timeout" || !c.Template.NamesPrompt() || c.Template.Variables["city"] != "Oslo" {
		t.Errorf("the error is %q, and the template %+v", c.Error, c.Template)
	}
}

func TestAFetchedResponseCompletesItsCall(t *testing.T) {
	const id = "gen_ai.response.id=r"
	started := nested(1, 0, "gen_ai.operation.name=chat", "gen_ai.prompt=q", id)
	fetched := nested(2, 0, "gen_ai.operation.name=fetch_response", "gen_ai.completion=a", id, using(1))
	orders := inOrders([]*tracepb.ResourceSpans{started, fetched}, 0)
	for order, exports := range orders {
		if got := storeAll(t, exports...); !slices.Equal(got.calls, []string{"11"}) {
			t.Errorf("%s: got %+v, want one call of 11 tokens", order, got)
		}
	}
}
