package apitest

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/encoding/protojson"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
	modelchat "github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

var validJSON = &pb.Prompt{Name: "valid-json", Text: "{{check}}", ConfigJson: `{"check": {"max_length": 2000, "not_matches": "sk-\\w+",
	"json_schema": {"type": "object", "required": ["id", "note"], "properties": {"id": {"type": "integer"}, "note": {"type": "string"}}}}}`}

// A readingModel passes every case, and keeps the conversations as text. It has no limits.
type readingModel struct{ read []string }

func (*readingModel) CheckModel(string) error { return nil }
func (*readingModel) Host() string            { return "" }

func (m *readingModel) Complete(_ context.Context, r modelchat.Request) (modelchat.Reply, error) {
	var messages []struct{ Content string }
	var data struct {
		Conversation []struct{ User, Assistant string }
	}
	if err := json.Unmarshal([]byte(message.JSONText(r.Body["messages"])), &messages); err != nil {
		return modelchat.Reply{}, err
	}
	err := json.Unmarshal([]byte(messages[1].Content), &data)
	m.read = append(m.read, fmt.Sprint(data.Conversation))
	return modelchat.Reply{Text: `{"reason": "fine", "score": 1}`}, err
}

func allTraces(judge string) evaluate.TrafficOptions {
	return evaluate.TrafficOptions{
		Judge: judge, Selection: &pb.ListTracesRequest{}, Sample: 1, ReviewScore: judge, ReviewSources: evaluate.HumanSources(),
	}
}

func (r *rig) scoreTraces(options evaluate.Options, o evaluate.TrafficOptions) *evaluate.TrafficReport {
	r.t.Helper()
	return must[*evaluate.TrafficReport](r.t)(evaluate.ScoreTraces(r.ctx(), r.conn, options, o))
}

// readConversations runs the judge resolved, and returns what its model has read.
func (r *rig) readConversations() string {
	r.t.Helper()
	model := &readingModel{}
	r.scoreTraces(evaluate.Options{Account: model, Model: "m"}, allTraces("resolved"))
	return strings.Join(model.read, "; ")
}

//test:norace
func TestAConversationHasOnlyWhatTheUserAndTheApplicationSaid(t *testing.T) {
	t.Parallel()
	call := func(r *rig, more obj, messages ...any) {
		all := say(messages...)
		more["session_key"], more["input"], more["output"] = "k", all[:len(all)-1], all[len(all)-1:]
		r.record(more)
	}
	kind := func(kind string) obj {
		return obj{"openinference.span.kind": kind, "tool.name": "read", "session.id": "k"}
	}
	for name, c := range map[string]struct {
		record func(*rig)
		want   string
	}{
		"resent and rewritten histories": {func(r *rig) {
			call(r, obj{}, "one", "a:1", "two", "a:2")
			call(r, obj{}, "one", "a:1", "two", "a:2", "three", "a:3")
			call(r, obj{}, "in short, three", "a:3", "four", "a:4")
		}, "[{one 1} {two 2} {three 3} {four 4}]"},
		"several turns in one trace": {func(r *rig) {
			r.ingest(eachSpan(testSpan(1, 1, 0, kind("CHAIN")), chatSpan(1, 2, 1, "Where is it?", "a:In Oslo."),
				chatSpan(1, 3, 1, "Where is it?", "a:In Oslo.", "Since when?", "a:Since May."))...)
		}, "[{Where is it? In Oslo.} {Since when? Since May.}]"},
		"a tool's own call": {func(r *rig) {
			r.ingest(eachSpan(testSpan(1, 1, 0, kind("CHAIN")), chatSpan(1, 2, 1, "I row", "a:Good for you."),
				testSpan(2, 3, 0, kind("TOOL")), chatSpan(2, 4, 3, "Summarize", "a:A summary."))...)
		}, "[{I row Good for you.}]"},
		"an experiment and a failure": {func(r *rig) {
			call(r, obj{}, "one", "a:1")
			call(r, obj{"environment": "experiment"}, "trial", "a:t")
			r.record(obj{"session_key": "k", "input": "two", "error": "timeout"})
		}, "[{one 1} {two }]"},
		"only an experiment": {func(r *rig) { call(r, obj{"environment": "experiment"}, "trial", "a:t") }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t)
			c.record(r)
			if got := r.readConversations(); got != c.want {
				t.Errorf("the judge read %s, want %s", got, c.want)
			}
		})
	}
}

//test:norace
func TestASessionIsScoredAgainWhenItContinues(t *testing.T) {
	t.Parallel()
	r := start(t).redact()
	w := r.browser()
	first := r.record(obj{"session_key": "k", "input": "I am ada@example.com", "output": "Hello"})
	w.call("POST /v1/scores", fmt.Sprintf(`{"name": "resolved", "value": 1, "response_id": %q}`, first.ResponseId)).want(200) // not of the session
	if got := r.readConversations(); !strings.Contains(got, "Hello") || strings.Contains(got, "ada@") {
		t.Errorf("the judge read %q", got)
	}
	if got := r.readConversations(); got != "" {
		t.Errorf("the judge read %q again", got)
	}
	r.record(obj{"session_key": "k", "input": strings.Repeat("long ", 5000), "output": "Bye"})
	if got := r.readConversations(); !strings.Contains(got, "Hello") || !strings.HasSuffix(got, "Bye}]") {
		t.Errorf("the judge read %.200q", got)
	}
	req := &pb.ListScoresRequest{Name: "resolved", Source: "judge"}
	scores := must[*pb.ListScoresResponse](t)(graphgrpc.NewScoreServiceClient(r.conn).List(r.ctx(), req)).Scores
	if len(scores) != 1 || scores[0].SessionId != first.SessionId || !strings.Contains(scores[0].Comment, "only the beginning and the end") {
		t.Errorf("got the scores %v", scores)
	}
	w.call("POST /v1/scores", `{"name": "resolved", "value": 0, "source": "user", "session_key": "k"}`).want(200)
	report := r.scoreTraces(evaluate.Options{DryRun: true, Model: "m"}, allTraces("resolved"))
	if a := report.Agreement; a == nil || fmt.Sprint(a.Disagreements) != "["+first.SessionId+"]" {
		t.Errorf("got the agreement %+v", a)
	}
}

//test:norace
func TestACheckLeavesOtherScoresAndReplacesItsOwnOnRequest(t *testing.T) {
	t.Parallel()
	r := start(t)
	w := r.browser()
	prompts := graphgrpc.NewPromptServiceClient(r.conn)
	must[*pb.Prompt](t)(prompts.CreatePrompt(r.ctx(), validJSON))
	for _, id := range []string{"good", "bad", "foreign", "reviewed"} {
		output := `{"id": 1, "note": "n"}`
		if id == "bad" {
			output = "Sure!"
		}
		r.record(obj{"session_key": id, "call_id": id, "input": "q", "output": output})
	}
	w.call("POST /v1/calls", `{"session_key": "tool", "input": "q", "output": [{"role": "assistant", "tool_calls":
		[{"id": "1", "type": "function", "function": {"name": "find", "arguments": "{}"}}]}]}`).want(200)
	w.call("POST /v1/scores", `{"name": "valid-json", "value": 1, "source": "eval", "call_id": "foreign"}`).want(200)
	w.call("POST /v1/scores", `{"name": "valid-json", "value": 1, "source": "user", "call_id": "reviewed"}`).want(200)
	o := allTraces("valid-json")
	o.MaxWait = math.MaxInt64 // the clock of this server is in the past
	want := func(traces string, bad int) {
		t.Helper()
		got := r.scoreTraces(evaluate.Options{}, o)
		if fmt.Sprint(got.Traces) != traces || got.Bad != bad || got.Agreement.Reviewed != 1 {
			t.Errorf("got %+v, want %s and %d bad", got, traces, bad)
		}
	}
	want("map[already_scored:1 scored:3 still_running:1]", 1)
	must[*pb.Prompt](t)(prompts.CreatePrompt(r.ctx(), &pb.Prompt{Name: "valid-json", Text: "{{check}}", ConfigJson: `{"check": {"max_length": 1}}`}))
	want("map[already_scored:4 scored:0 still_running:1]", 0)
	o.Replace = true
	want("map[already_scored:1 scored:3 still_running:1]", 3)
}

//test:norace
func TestACheckFailsAnEmptyAnswerButNotAnUnrecordedOne(t *testing.T) {
	t.Parallel()
	call := func(fields obj) func(*rig) {
		fields["input"] = "q"
		return func(r *rig) { r.record(fields) }
	}
	span := func(attributes obj) func(*rig) {
		attributes["gen_ai.operation.name"] = "chat"
		attributes["gen_ai.input.messages"] = `[{"role": "user", "parts": [{"type": "text", "content": "q"}]}]`
		attributes["gen_ai.usage.output_tokens"] = 9
		return func(r *rig) { r.ingest(eachSpan(testSpan(1, 1, 0, attributes))...) }
	}
	reply := func(fields string) obj {
		return obj{"gen_ai.output.messages": `[{"role": "assistant", ` + fields + `}]`}
	}
	const flattened = "llm.output_messages.0.message."
	for name, c := range map[string]struct {
		record func(*rig)
		bad    int
	}{
		"an empty text":       {call(obj{"output": ""}), 1},
		"only reasoning":      {call(obj{"output": obj{"role": "assistant", "content": nil, "reasoning_content": "Hm."}}), 1},
		"no output":           {call(obj{"finish_reason": "stop"}), 0},
		"a failure":           {call(obj{"output": "", "error": "timeout"}), 0},
		"a cancellation":      {call(obj{"output": "", "finish_reason": "cancelled"}), 0},
		"an empty span":       {span(reply(`"parts": [], "finish_reason": "length"`)), 1},
		"a flattened span":    {span(obj{flattened + "role": "assistant"}), 1},
		"a hidden text":       {span(obj{flattened + "role": "assistant", flattened + "content": message.Redacted}), 0},
		"lost tool calls":     {span(reply(`"parts": [], "finish_reason": "tool_calls"`)), 0},
		"an uncaptured reply": {span(obj{"gen_ai.response.finish_reasons": "stop"}), 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t)
			must[*pb.Prompt](t)(graphgrpc.NewPromptServiceClient(r.conn).CreatePrompt(r.ctx(), validJSON))
			c.record(r)
			got := r.scoreTraces(evaluate.Options{}, allTraces("valid-json"))
			if got.Bad != c.bad || got.Traces[evaluate.Unanswered] != 1-c.bad {
				t.Errorf("got %+v, want %d bad", got, c.bad)
			}
		})
	}
}

//test:norace
func TestACheckThatCannotRunIsNotSaved(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	const config = `"config": {"check": {"json_schema": {"type": "objekt"}}}`
	w.call("POST /v1/prompts", `{"name": "c", "text": "{{check}}", `+config+`}`).want(400, "cannot run")
	w.call("POST /v1/prompts", `{"name": "c", "messages": [{"role": "user", "content": "{{check}}"}], `+config+`}`).want(400, "cannot run")
	w.call("POST /api/public/v2/prompts", `{"name": "c", "prompt": "{{check}}", `+config+`}`).want(400, "cannot run")
	w.call("POST /v1/prompts", `{"name": "c", "text": "Cash the {{check}}."}`).want(200)
}

//test:norace
func TestOnlyARuleWithACheckNeedsNoModel(t *testing.T) {
	t.Parallel()
	r := start(t, withScoreRules(t))
	must[*pb.Prompt](t)(graphgrpc.NewPromptServiceClient(r.conn).CreatePrompt(r.ctx(), validJSON))
	w := r.browser()
	w.call("POST /v1/score-rules", `{"judge": "valid-json"}`).want(200)
	w.call("POST /v1/score-rules", `{"judge": "relevance"}`).want(400, "is required")
	w.call("POST /v1/score-rules", `{"judge": "relevance", "model": "m"}`).want(200)
}

//test:norace
func TestAReleaseThatBreaksTheJSONRaisesAnAlertWithoutAModel(t *testing.T) {
	t.Parallel()
	a := startAlerts(t)
	must[*pb.Prompt](t)(graphgrpc.NewPromptServiceClient(a.conn).CreatePrompt(a.ctx(), validJSON))
	a.now.Store(time.Now().Add(-7 * alertDay).UnixNano()) // a rule scores only later traces, of the last seven days
	w := a.browser()
	w.call("POST /v1/score-rules", `{"judge": "valid-json"}`).want(200)
	a.now.Store(time.Now().Add(-time.Hour).UnixNano())
	a.log.Set(func() { a.log.Stamp = a.now.Load() }) // the time of arrival
	var calls []obj
	for age := 260; age > 0; age-- {
		at := a.clock().Add(-time.Duration((age+1)/2) * time.Hour)
		call := obj{"session_key": fmt.Sprint(age), "input": "q", "output": `{"id": 1, "note": "n"}`, "release": "1.4", "start_time": at, "end_time": at}
		if age <= 20 {
			call["release"], call["output"] = "1.5", `{"id": 1, "note": "n"`
		}
		calls = append(calls, call)
	}
	w.call("POST /v1/calls:batch", message.JSONText(obj{"calls": calls})).want(200)
	ctx, stop := context.WithCancel(t.Context())
	var job sync.WaitGroup
	defer job.Wait()
	defer stop()
	job.Go(func() { a.server.RunScoreRules(ctx) })
	a.await(func() bool {
		list := must[*pb.ListScoreRulesResponse](t)(graphgrpc.NewScoreServiceClient(a.conn).ListRules(a.ctx(), &pb.ListScoreRulesRequest{}))
		return list.Rules[0].GetStatus().GetTraces()["scored"] == 260
	})
	a.wantTold("against 0 of 240 traces (0%) before. It began with the release 1.5.")
}

// BenchmarkCheck runs `score run` with a check over 5,000 traces on Pebble. The time is the CPU of the client and the server, with
// the stored scores and their index, and without Raft.
func BenchmarkCheck(b *testing.B) {
	const traces = 5000
	r, _ := onPebble(b)
	listener := bufconn.Listen(1 << 20)
	go func() { _ = r.server.Serve(listener) }() // it ends with the server
	conn, err := grpc.NewClient("passthrough:///memory", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
	if err != nil {
		b.Fatal(err)
	}
	defer conn.Close()
	text := prose(true)
	for i := range traces {
		req := &pb.RecordCallRequest{}
		call := obj{"session_key": fmt.Sprint(i / 5), "input": text(200), "output": message.JSONText(obj{"id": i, "note": text(500)})}
		if err := protojson.Unmarshal([]byte(message.JSONText(call)), req); err != nil {
			b.Fatal(err)
		}
		if _, err := graphgrpc.NewCallServiceClient(conn).RecordCall(b.Context(), req); err != nil {
			b.Fatal(err)
		}
	}
	awaitIndex := func() {
		if _, err := graphgrpc.NewTraceServiceClient(conn).ListTraces(b.Context(), &pb.ListTracesRequest{Limit: 1}); err != nil {
			b.Fatal(err)
		}
	}
	awaitIndex()
	before := processTime(b)
	for i := 0; b.Loop(); i++ {
		check := &pb.Prompt{Name: fmt.Sprint("check-", i), Text: validJSON.Text, ConfigJson: validJSON.ConfigJson}
		if _, err := graphgrpc.NewPromptServiceClient(conn).CreatePrompt(b.Context(), check); err != nil {
			b.Fatal(err)
		}
		o := allTraces(check.Name)
		o.MaxWait = evaluate.DefaultMaxWait
		report, err := evaluate.ScoreTraces(b.Context(), conn, evaluate.Options{}, o)
		if err != nil || report.Traces[evaluate.Scored] != traces || report.Bad > 0 {
			b.Fatal(report, err)
		}
		awaitIndex()
	}
	b.ReportMetric(float64(b.N*traces)/(processTime(b)-before).Seconds(), "traces/cpu-s")
}
