package importer

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/samples"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

func nodesIn(t *testing.T, s Source) (nodes []*pb.Node) {
	t.Helper()
	r := &reader{source: s, problem: func(string, string, ...any) {}}
	if err := r.eachStored(t, func(g Graph) error { nodes = slices.Concat(nodes, g.Nodes, g.Shared); return nil }); err != nil {
		t.Fatal(err)
	}
	return nodes
}

func TestDefaultsAreMarkedUnstated(t *testing.T) {
	for text, want := range map[string][][]string{
		`{"prompt":"q","response":"a"}`: {{"model", "temperature"}, {"model", "finish_reason", "token_usage", "latency_ms", "input"}},
		`{"prompt":"q","response":"a","model":"m","temperature":0.7,"finish_reason":"stop","input_tokens":"3","latency_ms":5}`: {nil, {"input"}},
	} {
		nodes := nodesIn(t, textSource("a.json", text))
		if diff := cmp.Diff(want, [][]string{nodes[1].Recording.GetUnstated(), nodes[2].Recording.GetUnstated()}); diff != "" {
			t.Errorf("%s (-want +got):\n%s", text, diff)
		}
	}
}

func TestTokensIncludeCachedInputAndReasoning(t *testing.T) {
	for counts, want := range map[string][6]int64{
		`"input_tokens":3,"output_tokens":50,"cache_read_input_tokens":100000,"cache_creation_input_tokens":2000`: {102003, 50, 102053, 100000, 2000, 0},
		`"promptTokenCount":10,"candidatesTokenCount":2,"thoughtsTokenCount":8,"totalTokenCount":20`:              {10, 10, 20, 0, 0, 8},
		`"input":4,"input_cached_tokens":6,"output":2,"output_reasoning_tokens":3`:                                {10, 5, 15, 6, 0, 3},
		`"input_tokens":10,"input_tokens_cache_read":6,"output_tokens":2,"total_tokens":12`:                       {10, 2, 12, 6, 0, 0},
		`"input_tokens":10,"input_tokens_cache_read":6,"output_tokens":2,"total_tokens":18`:                       {16, 2, 18, 6, 0, 0},
	} {
		u := nodesIn(t, textSource("a.json", `{"prompt":"q","response":"a","usage":{`+counts+`}}`))[2].GetResponse().TokenUsage
		if got := [6]int64{u.PromptTokens, u.CompletionTokens, u.TotalTokens, u.CachedTokens, u.CacheCreationTokens, u.ReasoningTokens}; got != want {
			t.Errorf("%s: got %v, want %v", counts, got, want)
		}
	}
}

func TestTimezone(t *testing.T) {
	s := textSource("a.json", `[{"role":"user","content":"q","created_at":"2026-03-01 09:00:00"},{"role":"ai","content":"a","created_at":"2026-03-01 09:00:01"}]`)
	for zone, want := range map[*time.Location][2]int64{nil: {1772355600, 1}, time.FixedZone("", 3600): {1772352000, 0}} {
		fake, client := serve(t)
		var got [2]int64
		if _, err := Import(t.Context(), client, []Source{s, s}, Options{Timezone: zone, Note: func(Note) { got[1]++ }}); err != nil {
			t.Fatal(err)
		}
		for _, n := range fake.nodes {
			got[0] += n.GetPrompt().GetTimestamp().GetSeconds()
		}
		if got != want {
			t.Errorf("zone %v: time and notes %v, want %v", zone, got, want)
		}
	}
}

func TestLongTextsStayWhole(t *testing.T) {
	long := strings.Repeat("x", graph.MaxContentBytes+1)
	fake, client := serve(t)
	file := textSource("a.json", jsonOf([]obj{
		{"role": "user", "content": long}, {"role": "assistant", "function_call": obj{"name": "f"}}, {"role": "tool", "content": long},
	}))
	if _, err := Import(t.Context(), client, []Source{file}, Options{Strict: true}); err != nil {
		t.Fatal(err)
	}
	st := txntest.Must(fake.engine.BeginRead(t.Context()))(t)
	defer st.Close()
	var whole []string
	for _, n := range fake.nodes {
		for _, field := range []string{stored.ContentField, stored.ResultField} {
			if graph.TextField(n, field) != nil && st.Draft().Text(n, field) == long {
				whole = append(whole, field)
			}
		}
	}
	if len(whole) != 2 {
		t.Errorf("only %q are whole", whole)
	}
}

func TestAHumanIsNoAgent(t *testing.T) {
	for _, text := range []string{
		`{"question":"q","mistake_step":"1","history":[{"role":"human","content":"q"},{"role":"Planner","content":"a"}]}`,
		`{"id":"s","app_name":"x","events":[{"author":"ada","content":{"role":"user","parts":[{"text":"q"}]}},
			{"author":"Planner","content":{"role":"model","parts":[{"text":"a"}]}}]}`,
	} {
		got := story(t, textSource("a.json", text), FormatAuto)
		if strings.Count(got, "  prompt ") != 1 || strings.Count(got, "  response ") != 1 || strings.Count(got, "agent:") != strings.Count(got, "agent:Planner") {
			t.Errorf("got\n%s", got)
		}
	}
}

// TestCases reads the files in cases/import beside the data sets, and compares them with their expected.json.
func TestCases(t *testing.T) {
	dir := samples.Published(t, "..", "cases", "import")
	var cases []struct {
		File     string
		Counts   map[string]int64
		Contains []string
		Refusal  string `json:"refusal_names"`
	}
	decodeFile(t, filepath.Join(dir, "expected.json"), &cases)
	for _, c := range cases {
		t.Run(c.File, func(t *testing.T) {
			sources, done, err := Sources([]string{filepath.Join(dir, c.File)}, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = done() }()
			fake, client := serve(t)
			problems, stored := "", ""
			summary, _ := Import(t.Context(), client, sources, Options{Problem: func(p Problem) { problems += p.String() }}) // problems has the cause
			if !strings.Contains(problems, c.Refusal) || c.Refusal == "" && problems != "" {
				t.Errorf("problems %q, want %q", problems, c.Refusal)
			}
			var counts map[string]int64
			if err := json.Unmarshal([]byte(jsonOf(summary)), &counts); err != nil {
				t.Fatal(err)
			}
			for name, want := range c.Counts {
				if counts[name] != want {
					t.Errorf("%d %s, want %d", counts[name], name, want)
				}
			}
			for _, n := range fake.nodes {
				stored += n.String() + n.GetPrompt().GetTimestamp().AsTime().Format(time.RFC3339Nano) + n.GetResponse().GetTimestamp().AsTime().Format(time.RFC3339Nano)
			}
			for _, want := range c.Contains {
				if !strings.Contains(stored, want) {
					t.Errorf("no record has %q", want)
				}
			}
		})
	}
}

func TestInspectKeepsMessagesAfterTheLastCall(t *testing.T) {
	const asked, answer = `{"id":"1","role":"user","content":"q"}`, `{"id":"2","role":"assistant","content":"a"}`
	got := story(t, textSource("a.json", `{"eval":{"task":"t"},"samples":[{"messages":[`+asked+`,`+answer+`,{"id":"3","role":"user","content":"late"}],
		"events":[{"event":"model","input":[`+asked+`],"output":{"choices":[{"message":`+answer+`}]}}]}]}`), FormatAuto)
	if !strings.Contains(got, `prompt p2 "late"`) || strings.Contains(got, "!") {
		t.Errorf("got\n%s", got)
	}
}

func TestACallWhoseTimeIsMadeUpIsMarked(t *testing.T) {
	const exchange = `"request":{"model":"m","messages":[{"role":"user","content":"q"}]},` +
		`"response":{"choices":[{"message":{"role":"assistant","content":"a"}}]},"latency_ms":900`
	for text, want := range map[string]string{
		`{` + exchange + `}`: "true",
		`{` + exchange + `,"timestamp":"2026-01-10T12:00:00Z"}`: "",
	} {
		var got []string
		r := &reader{source: textSource("a.jsonl", text), problem: func(string, string, ...any) {}}
		err := r.each(t.Context(), func(g Graph) error {
			for _, e := range g.events {
				got = append(got, e.Call.GetSessionMetadata()["import_undated"])
			}
			return nil
		})
		if err != nil || !slices.Equal(got, []string{want}) {
			t.Errorf("%s: got %q, %v; want %q", text, got, err, want)
		}
	}
}
