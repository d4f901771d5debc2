package importer

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/otlp"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/traffic"
)

// newEngine returns a graph in memory whose clock is after every sample.
func newEngine(t *testing.T) *txntest.Graph {
	g := txntest.New(t)
	g.Now = time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)
	return g
}

func ingestInto(t *testing.T, g *txntest.Graph, req *pb.ImportRequest, reply *pb.ImportResponse) error {
	return traffic.Import(txn.ForTenant(t.Context(), graph.DefaultTenant), g.Engine, otlp.Options{}, req, reply)
}

// sessionsOf returns the listed records of a graph by session, in the order of their creation and without the times that
// a clock gave them. Shared has the messages that are no prompt or response, such as system prompts.
func sessionsOf(t *testing.T, g *txntest.Graph) (sessions []Graph) {
	st := txntest.Must(g.BeginRead(t.Context()))(t)
	defer st.Close()
	var nodes []stored.Node
	for n, err := range stored.Walk(st.Graph, graph.Walk{}) {
		nodes = append(nodes, txntest.Must(n, err)(t))
	}
	slices.SortFunc(nodes, func(a, b stored.Node) int { return cmp.Compare(a.Record.Position, b.Record.Position) })
	index := map[string]int{}
	byID := map[string]*pb.Node{}
	for _, n := range nodes {
		byID[n.Id] = n.Node
	}
	for _, n := range nodes {
		if n.GetSession() != nil {
			n.GetSession().CreatedAt, n.SessionId = nil, n.Id
			index[n.Id], sessions = len(sessions), append(sessions, Graph{})
		}
		if r := n.GetRecording(); n.Type == stored.MessageType && r.Role != string(keyed.ToolsRole) && r.Role != string(keyed.ParametersRole) {
			s := &sessions[index[n.SessionId]]
			s.Shared = append(s.Shared, n.Node)
		}
		if n.SessionId == "" || graph.Hidden(n.Type) {
			continue
		}
		at := cmp.Or(n.GetPrompt().GetTimestamp(), n.GetResponse().GetTimestamp(), n.GetToolInvocation().GetTimestamp())
		if time.Since(at.AsTime()) < time.Hour {
			at.Seconds = 0
		}
		s := &sessions[index[n.SessionId]]
		s.Nodes = append(s.Nodes, n.Node)
		for rec, err := range st.Graph.Edges(graph.EdgeWalk{Node: n.Record.Position}) {
			e := txntest.Must(txntest.Must(rec, err)(t).Edge())(t)
			if e.FromNodeId != n.Id {
				continue
			}
			s.Edges = append(s.Edges, e)
			if to := byID[e.ToNodeId]; to.GetAgent() != nil || to.GetTemplate() != nil {
				s.Shared = append(s.Shared, to)
			}
		}
	}
	return sessions
}

// eachStored is each, but yields chats, spans and calls at the end, as the sessions that a server makes of them.
func (r *reader) eachStored(t *testing.T, yield func(Graph) error) error {
	return eachStored(t, []*reader{r}, yield)
}

// eachStored imports the files of some readers into one graph.
func eachStored(t *testing.T, readers []*reader, yield func(Graph) error) (err error) {
	var events []records.Event
	chats := &chatRecorder{run: &importRun{}}
	answers := &pb.ImportTraffic{}
	collect := func(g Graph) error {
		switch {
		case g.events != nil:
			events = append(events, g.events...)
		case g.chat == nil:
			return yield(g)
		default:
			for _, e := range chats.newEvents(sourcedGraph{Graph: g}, storedConversation{}) {
				answers.Answers = append(answers.Answers, e.Answer)
			}
		}
		return nil
	}
	for _, r := range readers {
		err = cmp.Or(err, r.each(t.Context(), collect))
	}
	if err != nil || len(events)+len(answers.Answers) == 0 {
		return err
	}
	g := newEngine(t)
	traffic, _, err := encodeEvents(events)
	requests := []*pb.ImportTraffic{traffic}
	for some := range slices.Chunk(answers.Answers, maxBatchEvents) {
		requests = append(requests, &pb.ImportTraffic{Answers: some})
	}
	for _, traffic := range requests {
		reply := &pb.ImportResponse{}
		err = cmp.Or(err, ingestInto(t, g, &pb.ImportRequest{Traffic: traffic}, reply))
		for _, w := range reply.Traffic.GetWarnings() {
			if w.Refused {
				readers[0].problem("", "%s", w.Message)
			}
		}
	}
	for _, session := range sessionsOf(t, g) {
		err = cmp.Or(err, yield(session))
	}
	return err
}

// langfuseTrace returns a trace whose observations follow each other by a second.
func langfuseTrace(observations ...string) string {
	for i, o := range observations {
		observations[i] = fmt.Sprintf(`{"id":"o%d","startTime":"2025-03-01T10:00:0%[1]dZ","endTime":"2025-03-01T10:00:0%[1]d.5Z",%s}`, i, o)
	}
	return `{"id":"t","timestamp":"2025-03-01T10:00:00Z","observations":[` + strings.Join(observations, ",") + "]}"
}

func TestSpansAndCallsGiveTheirConversation(t *testing.T) {
	const (
		asks = `"type":"GENERATION","input":[{"role":"user","content":"Q"}],`
		run  = `{"id":"r","trace_id":"r","dotted_order":"x",`
	)
	calls := func(city string) string {
		return `{"role":"assistant","tool_calls":[{"id":"` + city + `","name":"wx","args":{"city":"` + city + `"}}]}`
	}
	runs := func(city string) string {
		return `"type":"TOOL","name":"wx","input":{"input":{"city":"` + city + `"}},"output":"` + city + `"`
	}
	logged := func(history, answer string) string {
		return `{"request":{"model":"m","messages":[{"role":"user","content":"Q"}` + history + `]},` +
			`"response":{"id":"same","choices":[{"message":{"role":"assistant","content":"` + answer + `"}}]}}` + "\n"
	}
	for _, c := range []struct{ name, text, want string }{
		{"two runs of one tool", langfuseTrace(asks+`"output":`+calls("Oslo"), asks+`"output":`+calls("Rome"), runs("Oslo"), runs("Rome")),
			"Q Q> wx:success=Oslo Q> wx:success=Rome"},
		{"nested generations", langfuseTrace(asks+`"output":"A","usage":{"input":1,"output":1}`,
			asks+`"parentObservationId":"o0","output":"A","usage":{"input":7,"output":2}`,
			asks+`"parentObservationId":"o1","output":"A","usage":{"input":7,"output":2}`), "Q Q>A[7+2]"},
		{"a tool as a role", langfuseTrace(asks+`"output":`+calls("Oslo"),
			`"type":"GENERATION","output":"A","input":[{"role":"user","content":"Q"},`+calls("Oslo")+`,{"role":"wx","content":"R"}]`),
			"Q Q> wx:success=R Q>A"},
		{"a missing parent", `{"sessionId":"s",` + langfuseTrace(asks + `"parentObservationId":"gone","output":"A"`)[1:], "Q Q>A"},
		{"halves of a run", run + `"outputs":{"generations":[[{"text":"A"}]]}}` + "\n" + run + `"run_type":"llm","inputs":{"prompts":["Q"]}}`, "Q Q>A"},
		{"a root run", run + `"run_type":"chain","inputs":{"question":"Q"},"outputs":{"answer":"A"}}`, "Q Q>A"},
		{"jaeger", `{"data":[{"spans":[{"traceID":"a1","spanID":"b","operationName":"chat","tags":[
			{"key":"gen_ai.prompt","value":"Q"},{"key":"gen_ai.completion","value":"A"},{"key":"gen_ai.usage.input_tokens","value":3}]}]}]}`, "Q Q>A[3+0]"},
		{"tempo", `{"batches":[{"instrumentationLibrarySpans":[{"spans":[{"traceId":"a1","spanId":"00000000000000b1","attributes":[
			{"key":"gen_ai.prompt","value":{"stringValue":"Q"}},{"key":"gen_ai.completion","value":{"stringValue":"A"}}]}]}]}]}`, "Q Q>A"},
		{"phoenix data frame", `{"context.trace_id":"a","context.span_id":"b","span_kind":"LLM","start_time":1740823200000,
			"attributes.llm.input_messages":[{"message.role":"user","message.content":"Q"}],"attributes.llm.token_count.prompt":3.0,
			"attributes.llm":{"output_messages":[{"message":{"role":"assistant","content":"A"}}]}}`, "Q Q>A[3+0]"},
		{"calls without a key", logged("", "A") + logged(`,{"role":"assistant","content":"A"},{"role":"user","content":"Q2"}`, "A2"), "Q Q>A Q2 Q2>A2"},
	} {
		if got, reports := synopsis(t, "a.json", c.text); got != c.want || reports != "" {
			t.Errorf("%s: got %s, want %s\n%s", c.name, got, c.want, reports)
		}
	}
}

func TestTracesAndObservationsInTwoFilesAreOneCall(t *testing.T) {
	got, err := Import(t.Context(), nil, []Source{
		textSource("traces.json", `{"id":"t","projectId":"p","timestamp":"2025-03-01T10:00:00Z","input":"Q","output":"A"}`),
		textSource("observations.json", `{"id":"o","traceId":"t","type":"GENERATION","startTime":"2025-03-01T10:00:00Z","input":"Q","output":"A"}`),
	}, Options{DryRun: true})
	if err != nil || got.Sessions != 1 || got.Responses != 1 {
		t.Errorf("got %+v, %v; want one session and one response", got, err)
	}
}

func TestImportedCallsCostWhatWasBilled(t *testing.T) {
	const (
		asked  = `{"role":"user","content":"Q"}`
		openAI = `{"object":"chat.completion","model":"gpt-4o","service_tier":"default",` +
			`"choices":[{"message":{"role":"assistant","content":"A"}}],"usage":{"prompt_tokens":100000,"completion_tokens":0}}`
		claude = `{"type":"message","role":"assistant","model":"claude-sonnet-4-5","content":[{"type":"text","text":"A"}],"usage":` +
			`{"input_tokens":0,"cache_creation_input_tokens":100000,"cache_creation":{"ephemeral_1h_input_tokens":100000}}}`
		gemini = `{"modelVersion":"gemini-2.5-pro","candidates":[{"content":{"role":"model","parts":[{"text":"A"}]}}],` +
			`"usageMetadata":{"promptTokenCount":100000}}`
		logged = `"request":{"model":"m","messages":[` + asked + `]},"response":`
	)
	scope := func(id string) string {
		return `{"scope":{"name":"` + id + `"},"spans":[{"traceId":"` + strings.Repeat("1", 32) + `","spanId":"` + strings.Repeat(id, 16) +
			`","startTimeUnixNano":"1772366399000000000","endTimeUnixNano":"1772366400000000000","attributes":[` +
			`{"key":"gen_ai.operation.name","value":{"stringValue":"chat"}},{"key":"gen_ai.request.model","value":{"stringValue":"gpt-4o"}},` +
			`{"key":"gen_ai.usage.input_tokens","value":{"intValue":100000}}]}]}`
	}
	for text, want := range map[string]float64{
		`{"custom_id":"a","response":{"status_code":200,"body":` + openAI + `}}`:     0.125,
		`{"custom_id":"a",` + logged + openAI + `}`:                                  0.125,
		`{"custom_id":"a","result":{"type":"succeeded","message":` + claude + `}}`:   0.3,
		`{"key":"a","response":` + gemini + `}`:                                      0.0625,
		`{"messages":[` + asked + `,` + claude + `]}`:                                0.6,
		`{` + logged + claude + `}`:                                                  0.6,
		`{"api_base":"https://llm.example.com",` + logged + openAI + `}`:             0.25,
		`{"provider":"acme","messages":[` + asked + `,` + claude + `]}`:              0.6,
		`{"resourceSpans":[{"scopeSpans":[` + scope("a") + `,` + scope("b") + `]}]}`: 0.25,
	} {
		var got []float64
		r := &reader{source: textSource("log.jsonl", text), problem: func(_, format string, args ...any) { t.Errorf(format, args...) }}
		err := r.eachStored(t, func(g Graph) error {
			for _, n := range g.Nodes {
				if n.GetResponse() != nil {
					got = append(got, *cmp.Or(usage.NewPricer(nil).Cost(n), new(0.0)))
				}
			}
			return nil
		})
		if err != nil || !slices.Equal(got, []float64{want}) {
			t.Errorf("%s: got the costs %v and the error %v, want %v", text, got, err, want)
		}
	}
}
