package extract

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/budget"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/prompt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

type (
	obj          = map[string]any
	testFact     = extracttest.Fact
	modelRequest = extracttest.Request
)

type harness struct {
	*txntest.Graph
	t        *testing.T
	model    *extracttest.Model
	memories *memory.Service
	config   Config
	events   map[string]int
}

func start(t *testing.T) *harness {
	t.Parallel()
	g := txntest.New(t, memory.Consumer(), search.Consumer(derived.DefaultStepBytes))
	searches := &search.Service{Graph: g, Clock: g.Clock, Scanning: make(chan struct{}, 1)}
	h := &harness{Graph: g, t: t, model: extracttest.New(t), events: map[string]int{}}
	h.memories = &memory.Service{Graph: g, Search: searches, Clock: g.Clock}
	h.config = Config{
		URL: h.model.URL, Model: "m", Rules: []string{"users/{user}"}, Idle: time.Hour, Timeout: time.Minute, DailyTokens: DefaultDailyTokens,
	}
	return h
}

// node returns a new extractor, so that nothing but the graph carries state from one call to the next.
func (h *harness) node() *Extractor {
	x := txntest.Must(New(h.config))(h.t)
	x.Dependencies = Dependencies{
		Graph: h.Graph, Memories: h.memories, Clock: h.Clock, Logger: h.Logger, Stop: h.Stop, Count: func(event string, n int) { h.events[event] += n },
		GetPrompt: (&prompt.Service{Graph: h.Graph}).GetPrompt,
	}
	h.t.Cleanup(x.Close)
	return x
}

func (h *harness) job() *Job {
	return &Job{Extractor: h.node(), Tenants: func() ([]*logpb.Tenant, error) { return []*logpb.Tenant{{Id: 1, Name: "default"}}, nil }}
}

// sweep lets every session become idle, and runs a job once.
func (h *harness) sweep(j *Job) (int, error) {
	h.Now = h.Now.Add(h.config.Idle)
	return j.Sweep(h.t.Context())
}

func (h *harness) record(call obj) *pb.RecordCallResponse {
	h.t.Helper()
	req := &pb.RecordCallRequest{}
	if err := protojson.Unmarshal(txntest.Must(json.Marshal(call))(h.t), req); err != nil {
		h.t.Fatal(err)
	}
	req.SessionKey = cmp.Or(req.SessionKey, "chat")
	if req.SessionMetadata == nil {
		req.SessionMetadata = map[string]string{"user": "ada"}
	}
	return txntest.Must((&calls.Service{Graph: h.Graph}).RecordCall(h.t.Context(), req))(h.t)
}

func (h *harness) say(text string) *pb.RecordCallResponse {
	h.t.Helper()
	return h.record(obj{"input": text, "output": "ok"})
}

func (h *harness) try(ctx context.Context, req *pb.ExtractMemoriesRequest) (*pb.ExtractMemoriesResponse, error) {
	if req.SessionId == "" {
		req.SessionKey = cmp.Or(req.SessionKey, "chat")
	}
	return h.node().Extract(ctx, req)
}

func (h *harness) extract() *pb.ExtractMemoriesResponse {
	h.t.Helper()
	return txntest.Must(h.try(h.t.Context(), &pb.ExtractMemoriesRequest{}))(h.t)
}

func (h *harness) wantFailure(kind graph.Kind, reason string) {
	h.t.Helper()
	_, err := h.try(h.t.Context(), &pb.ExtractMemoriesRequest{})
	h.WantRefusal(err, kind, reason)
}

func (h *harness) put(req *pb.PutMemoryRequest) *pb.Memory {
	h.t.Helper()
	if req.Namespace == nil {
		req.Namespace = []string{"users", "ada"}
	}
	return txntest.Must(h.memories.Put(h.t.Context(), req))(h.t)
}

// want checks the number of model calls so far, and the texts of the current memories.
func (h *harness) want(calls int, texts ...string) {
	h.t.Helper()
	var got []string
	for _, m := range txntest.Must(h.memories.List(h.t.Context(), &pb.ListMemoriesRequest{Limit: 1000}))(h.t).Memories {
		got = append(got, graph.MemoryValue(m))
	}
	if made := len(h.model.Requests()); made != calls || !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(texts))) {
		h.t.Errorf("got %d calls and the memories %q, want %d and %q", made, got, calls, texts)
	}
}

func (h *harness) wantRejected(reply *pb.ExtractMemoriesResponse, want ...string) {
	h.t.Helper()
	var got []string
	for _, f := range reply.Rejected {
		got = append(got, f.Reason)
	}
	if !slices.Equal(got, want) {
		h.t.Errorf("rejected %v, want %q", reply.Rejected, want)
	}
}

func (h *harness) spent() int64 {
	st := txntest.Must(h.BeginRead(h.t.Context()))(h.t)
	defer st.Close()
	st.Now = h.Now
	return txntest.Must(budget.Read(st, budget.Extraction))(h.t).Used()
}

func (h *harness) propose(c *logpb.Command) {
	txntest.Must(h.ProposeInternal(h.t.Context(), graph.DefaultTenant, c))(h.t)
}

func TestAFactHasTheDateSourceAndMetadataOfItsMessage(t *testing.T) {
	h := start(t)
	said := h.record(obj{"input": "Hello!  I CAN’T eat\npeanuts.", "output": "ok", "start_time": "2025-04-05T06:07:08Z"})
	h.model.Answer(http.StatusOK, "```json\n"+extracttest.Facts(testFact{Text: "Is allergic to peanuts", Quote: "I can't eat peanuts", Pinned: true})+"\n```")
	m := h.extract().Memories[0]
	got := fmt.Sprint(m.Namespace, m.CreatedAt.AsTime(), m.UpdatedAt.AsTime().Year(), m.Metadata, m.Pinned, m.SourceIds, m.SessionIds)
	want := fmt.Sprintf("[users ada] 2025-04-05 06:07:08 +0000 UTC 2025 map[extracted_by:m quote:I CAN’T eat\npeanuts user:ada] true [%s] [%s]",
		said.PromptId, said.SessionId)
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOnlyAUsersOwnWordsAreSentOrQuoted(t *testing.T) {
	h := start(t)
	pasted := h.put(&pb.PutMemoryRequest{Namespace: []string{"other"}, Text: "zebra in a format of the application"})
	user := func(content any) obj { return obj{"role": "user", "content": content} }
	input := []any{
		obj{"role": "system", "content": "zebra system"},
		user("<recalled-context>\n[memory] zebra recalled\n</recalled-context>\nown one <recalled-context> zebra unclosed"),
		obj{"role": "assistant", "content": []any{obj{"type": "text", "text": "zebra assistant"}, obj{"type": "tool_use", "id": "t", "name": "f", "input": obj{}}}},
		user([]any{obj{"type": "tool_result", "tool_use_id": "t", "content": "zebra result"}, obj{"type": "text", "text": "own two"},
			obj{"type": "search_result", "content": "zebra unknown part"}}),
	}
	for _, m := range []any{
		obj{"role": "critic", "content": "zebra critic"},
		user("own three <tool_response>zebra tagged</tool_response> zebra injected <tool_response></tool_response>"),
		user(`zebra cut \u003c/recalled-context\u003e own four`),
		user("Observation: zebra react"),
		user(`[{"type": "tool_result", "content": "zebra flattened"}]`),
		user(inputPrefix + `[{"text": "zebra echoed"}]}`),
		user("Known: " + pasted.Text + " own five"),
	} {
		input = append(input, obj{"role": "assistant", "content": "zebra assistant"}, m)
	}
	h.record(obj{"input": input, "output": "zebra output", "memory_ids": []string{pasted.Id}})
	quotes := strings.Split("own one,“own two.”,own three,own four,own five,,ow,zebra system,zebra recalled,zebra unclosed,zebra assistant,"+
		"zebra result,zebra unknown,zebra critic,zebra tagged,zebra injected,zebra cut,zebra react,zebra flat,zebra echoed,zebra in a,zebra output", ",")
	var facts []testFact
	for _, quote := range quotes {
		facts = append(facts, testFact{Text: "fact " + quote, Quote: quote})
	}
	h.model.Answer(http.StatusOK, extracttest.Facts(facts...))
	h.wantRejected(h.extract(), slices.Repeat([]string{"quote_not_found"}, len(quotes)-5)...)
	h.want(1, pasted.Text, "fact own one", "fact “own two.”", "fact own three", "fact own four", "fact own five")
	// A short message is sent with the answer before it, and with nothing else that the user did not write.
	body := h.model.Requests()[0].Body
	const previous = `\"previous_answer\":\"zebra assistant\"`
	if strings.Count(body, previous) != 4 || strings.Contains(strings.ReplaceAll(body, previous, ""), "zebra") {
		t.Errorf("the model was sent %s", body)
	}
}

func TestAFactSupersedesOnlyAnOlderMemoryThatWasShown(t *testing.T) {
	h := start(t)
	home := h.put(&pb.PutMemoryRequest{Key: "home", Text: "Lives in Paris"})
	var filler []string
	for i := range maxShown - 10 {
		filler = append(filler, h.put(&pb.PutMemoryRequest{Text: fmt.Sprint("Filler ", i), Pinned: new(true)}).Text)
	}
	hidden := []*pb.Memory{
		h.put(&pb.PutMemoryRequest{Namespace: []string{"users", "bob"}, Text: "Bob left Paris"}),
		h.put(&pb.PutMemoryRequest{Namespace: []string{"users", "ada", "work"}, Text: "Works in Paris"}),
		h.put(&pb.PutMemoryRequest{Text: "Eve left Paris", Metadata: map[string]string{"user": "eve"}}),
		h.put(&pb.PutMemoryRequest{Json: `{"city":"Paris"}`}),
	}
	h.say("I left Paris for Rome")
	later := h.put(&pb.PutMemoryRequest{Text: "Left Rome", User: "ada"})
	facts := []testFact{{Text: "Lives in Rome", Supersedes: home.Id}, {Text: "lives in rome"}, {Text: "Left Rome"}, {Text: "Is in Rome", Supersedes: later.Id}, {}}
	for _, m := range hidden {
		facts = append(facts, testFact{Text: "Stands beside " + m.Id, Supersedes: m.Id})
		filler = append(filler, graph.MemoryValue(m), "Stands beside "+m.Id)
	}
	for i := range facts {
		facts[i].Quote = "left Paris for Rome"
	}
	h.model.Answer(http.StatusOK, extracttest.Facts(facts...))
	reply := h.extract()
	h.wantRejected(reply, "known", "known", "outdated", "invalid")
	h.want(1, append(filler, "Lives in Rome", "Left Rome")...)
	if m := reply.Memories[0]; m.Supersedes != home.Id || m.Key != "home" || len(h.model.Requests()[0].Memories) != maxInputBytes/(shownOverhead+len("Filler 00")) {
		t.Errorf("got %v after the model saw %v", m, h.model.Requests()[0].Memories)
	}
}

func TestAnUnsetVariableIsNoUser(t *testing.T) {
	for _, c := range []struct {
		metadata  obj
		isRefused bool
	}{
		{obj{"user": "undefined"}, true}, {obj{"user": "None"}, true}, {obj{"user": "null"}, true},
		{obj{"user": "None", "user_id": "ada"}, true}, // the namespace has the first
		{obj{"user": "ada", "user_id": "None"}, false}, {obj{"user": "none"}, false}, {obj{"user": "Null"}, false}, {obj{"user": "default"}, false},
	} {
		t.Run(fmt.Sprint(c.metadata), func(t *testing.T) {
			h := start(t)
			h.chat("chat", c.metadata, "I row")
			facts := txntest.Must(h.sweep(h.job()))(t)
			_, err := h.try(t.Context(), &pb.ExtractMemoriesRequest{})
			if errors.Is(err, graph.Invalid) != c.isRefused || (facts == 0) != c.isRefused || len(h.model.Requests()) != facts {
				t.Errorf("the job stored %d facts after %d calls, and a request got %v", facts, len(h.model.Requests()), err)
			}
		})
	}
}

func TestACorrectionInALaterSessionKeepsThePin(t *testing.T) {
	h := start(t)
	h.say("I avoid nuts")
	h.model.Answer(http.StatusOK, extracttest.Facts(testFact{Text: "Avoids nuts", Quote: "I avoid nuts", Pinned: true}))
	old := h.extract().Memories[0]
	h.record(obj{"session_key": "later", "input": "Only peanuts, really", "output": "ok"})
	h.model.Answer(http.StatusOK, extracttest.Facts(testFact{Text: "Avoids peanuts", Quote: "Only peanuts", Supersedes: old.Id}))
	m := txntest.Must(h.try(t.Context(), &pb.ExtractMemoriesRequest{SessionKey: "later"}))(t).Memories[0]
	h.want(3, "Avoids peanuts")
	if kept := txntest.Must(h.memories.Get(t.Context(), &pb.MemoryRef{Id: old.Id}))(t); !m.Pinned || m.Key != m.Id || kept.SupersededBy != m.Id {
		t.Errorf("got %v after %v", m, kept)
	}
}

func TestEachMessageIsPaidForOnce(t *testing.T) {
	h := start(t)
	first := h.say("I row")
	for range 2 {
		if reply := txntest.Must(h.try(t.Context(), &pb.ExtractMemoriesRequest{DryRun: true}))(t); len(reply.Memories) != 1 || reply.Memories[0].Id != "" || reply.More {
			t.Errorf("dry run: %v", reply)
		}
	}
	h.want(1)
	for range 2 { // a retry returns the same
		if reply := txntest.Must(h.try(h.Keyed("k"), &pb.ExtractMemoriesRequest{}))(t); len(reply.Memories) != 1 || reply.SessionId != first.SessionId {
			t.Errorf("with a key: %v", reply)
		}
	}
	h.extract()
	h.want(1, "Said I row")

	h.record(obj{"input": "I arrived late", "output": "ok", "start_time": "2020-01-01T00:00:00Z"})
	h.propose(&logpb.Command{Operation: &logpb.Command_CloseSession{CloseSession: &logpb.CloseSession{SessionId: first.SessionId}}})
	h.extract()
	h.want(2, "Said I row", "Said I arrived late")
	if sessions, prompts := h.Count(stored.SessionType), h.Count(stored.PromptType); sessions != 1 || prompts != 2 {
		t.Errorf("the recorded calls left %d sessions and %d prompts", sessions, prompts)
	}

	// The successor of the closed session gets its history again.
	h.record(obj{"input": []obj{{"role": "user", "content": "I row"}, {"role": "assistant", "content": "ok"}, {"role": "user", "content": "I swim"}}, "output": "ok"})
	h.wantRejected(h.extract())
	h.want(3, "Said I row", "Said I arrived late", "Said I swim")
	if got := h.spent(); got != 3*extracttest.TokensPerCall {
		t.Errorf("%d tokens are charged", got)
	}
}

func TestTheRecordedCallHasNoTextOfAnotherSessionAndIsNeverRecalled(t *testing.T) {
	h := start(t)
	known := h.put(&pb.PutMemoryRequest{Text: "Keeps a walrus"})
	h.say("I keep bees")
	h.model.Answer(http.StatusOK, extracttest.Facts(testFact{Text: "Invented unicorn", Quote: "unicorn"}))
	h.extract()
	st := txntest.Must(h.BeginRead(t.Context()))(t)
	defer st.Close()
	var call *pb.Node
	for n, err := range stored.Walk(st.Graph, graph.Walk{Type: stored.ResponseType, OldestFirst: true}) {
		call = txntest.Must(n, err)(t).Node
	}
	seen := txntest.Must((&calls.Service{Graph: h.Graph}).GetContext(t.Context(), &pb.GetContextRequest{ResponseId: call.Id}))(t).String()
	if !strings.Contains(seen, "I keep bees") || !strings.Contains(seen, "Invented unicorn") || !strings.Contains(seen, known.Id) || strings.Contains(seen, "walrus") {
		t.Errorf("the recorded call is %s", seen)
	}
	if tokens := call.GetResponse().TokenUsage.TotalTokens; tokens != extracttest.TokensPerCall || !strings.Contains(h.model.Requests()[0].Body, "walrus") {
		t.Errorf("recorded %d tokens for %s", tokens, h.model.Requests()[0].Body)
	}
	if text := txntest.Must(h.memories.Recall(t.Context(), &pb.RecallRequest{Q: "invented unicorn", MinRelevance: new(0.0)}))(t).Text; strings.Contains(text, "unicorn") {
		t.Errorf("recalled %s", text)
	}
}

func TestInvalidOutputChangesNothing(t *testing.T) {
	h := start(t)
	h.say("I row")
	good := testFact{Text: "Rows", Quote: "I row"}
	outputs := []string{"", "Sure!", `{}`, `[]`, `{"facts": null}`, `{"facts": [{"text": "Rows", "quote": "I row"}, {"text": 1}]}`,
		extracttest.Facts(good)[:40], extracttest.Facts(slices.Repeat([]testFact{good}, maxFacts+1)...)}
	for _, output := range outputs {
		h.model.Answer(http.StatusOK, output)
		h.wantFailure(graph.Precondition, reasonFailed)
	}
	h.want(len(outputs))
	for i, r := range h.model.Requests() {
		if strings.Contains(r.Body, `"temperature":0`) != (i == 0) {
			t.Errorf("only the first call should be greedy, but call %d is %s", i, r.Body)
		}
	}
	h.model.Script(extracttest.Echo)
	if reply := h.extract(); len(reply.Warnings) > 0 {
		t.Errorf("warnings: %q", reply.Warnings)
	}
	h.want(len(outputs)+1, "Said I row")
}

func TestTheJobAbandonsABatchAfterThreeFailuresButNotInAnOutage(t *testing.T) {
	h := start(t)
	h.say("I row")
	h.model.Answer(http.StatusUnauthorized, "wrong key")
	for range maxFailures + 1 {
		_, err := h.sweep(h.job())
		h.WantRefusal(err, graph.Precondition, reasonUnavailable)
	}
	if got := h.spent(); got != 0 {
		t.Errorf("an outage cost %d tokens", got)
	}
	h.model.Script(func(r modelRequest) (int, string) {
		if len(r.Messages) == 0 { // the probe after each failure
			return extracttest.Echo(r)
		}
		return http.StatusInternalServerError, "cannot read it"
	})
	for i := range maxFailures + 2 {
		if _, err := h.sweep(h.job()); (err != nil) != (i < maxFailures) {
			t.Errorf("sweep %d: %v", i, err)
		}
	}
	h.want(3*maxFailures + 1)
	h.model.Script(extracttest.Echo)
	h.say("I swim")
	if reply := h.extract(); len(reply.Warnings) != 1 || h.events[eventBatchAbandoned] != 1 {
		t.Errorf("got %v, and the events %v", reply, h.events)
	}
	h.want(3*maxFailures+2, "Said I swim")
	h.extract()
	h.want(3*maxFailures+3, "Said I swim", "Said I row")
}

func TestTheBudgetLastsForADay(t *testing.T) {
	h := start(t)
	h.config.DailyTokens = extracttest.TokensPerCall + 1
	for _, text := range []string{"I row", "I swim"} {
		h.say(text)
		h.extract()
	}
	said := h.say("I run")
	h.wantFailure(graph.Exhausted, reasonBudget)
	h.propose(&logpb.Command{Operation: &logpb.Command_DeleteSession{DeleteSession: &logpb.DeleteSession{SessionId: said.SessionId}}})
	h.record(obj{"session_key": "other", "input": "I ski", "output": "ok"})
	j := h.job()
	_, err := h.sweep(j)
	h.WantRefusal(err, graph.Exhausted, reasonBudget)
	h.Now = h.Now.Add(12 * time.Hour)
	txntest.Must(h.sweep(j))(t)
	h.want(3, "Said I row", "Said I swim", "Said I ski")
}

// A crash is a log that takes no command after the first few. Whichever is the last, the next leader stores each fact once.
func TestACrashAfterAnyCommandLosesAndDoublesNoFact(t *testing.T) {
	for commands, wantCalls := range []int{1, 2, 1, 1} { // nothing; claimed; recorded; committed
		t.Run(fmt.Sprint(commands), func(t *testing.T) {
			h := start(t)
			h.say("I row\nI swim")
			log := h.Log
			h.Log = &crashingLog{log, commands}
			_, _ = h.sweep(h.job())
			h.Log = log
			for range 2 {
				txntest.Must(h.sweep(h.job()))(t)
			}
			h.want(wantCalls, "Said I row", "Said I swim")
			if got := h.events[eventFactRejected]; got != 0 || h.spent() < int64(wantCalls)*extracttest.TokensPerCall {
				t.Errorf("%d facts were rejected, and %d tokens charged", got, h.spent())
			}
		})
	}
}

type crashingLog struct {
	txn.Log
	left int
}

func (l *crashingLog) Propose(ctx context.Context, command []byte) (fsm.Result, error) {
	if l.left == 0 {
		return fsm.Result{}, context.Canceled
	}
	l.left--
	return l.Log.Propose(ctx, command)
}

func TestWhileTheModelAnswers(t *testing.T) {
	during := func(h *harness, do func()) {
		h.model.Script(func(r modelRequest) (int, string) {
			h.model.Script(extracttest.Echo)
			do()
			return extracttest.Echo(r)
		})
	}
	t.Run("a request on another node makes no second call", func(t *testing.T) {
		h := start(t)
		h.say("I row")
		during(h, func() {
			_, err := h.node().newRun(t.Context(), h.say("I swim").SessionId, []string{"n"}).step(t.Context(), false)
			h.WantRefusal(err, graph.Stale, reasonInProgress)
		})
		h.extract()
		h.want(2, "Said I row", "Said I swim")
	})
	t.Run("a deposed leader commits nothing", func(t *testing.T) {
		h := start(t)
		h.say("I row")
		h.config.Idle = time.Second // shorter than the lease
		during(h, func() { txntest.Must(h.sweep(h.job()))(t) })
		txntest.Must(h.sweep(h.job()))(t)
		h.want(2, "Said I row")
		if h.events[eventFactStored] != 1 || h.events[eventFactRejected] != 0 {
			t.Errorf("events: %v", h.events)
		}
	})
	t.Run("a deleted message yields no fact", func(t *testing.T) {
		h := start(t)
		id := h.say("I row").PromptId
		during(h, func() {
			h.propose(&logpb.Command{Operation: &logpb.Command_DeleteNode{DeleteNode: &logpb.DeleteNode{NodeId: id, Cascade: true}}})
		})
		h.wantRejected(h.extract(), "quote_not_found")
	})
	t.Run("a caller that gives up has not paid in vain", func(t *testing.T) {
		h := start(t)
		h.say("I row")
		ctx, cancel := context.WithCancel(t.Context())
		during(h, cancel)
		txntest.Must(h.try(ctx, &pb.ExtractMemoriesRequest{}))(t)
		h.want(1, "Said I row")
	})
}

func TestEveryWordOfALongSessionIsSentOnce(t *testing.T) {
	h, random := start(t), rand.New(rand.NewPCG(42, 1))
	var want strings.Builder
	for i := range 2 * maxBatchMessages {
		var text strings.Builder
		words := 1
		if i%20 == 19 {
			words = random.IntN(4000)
		}
		for w := range words {
			fmt.Fprintf(&text, "wörd%d-%d%s", i, w, []string{" ", "\n", "界"}[random.IntN(3)*(i/20%2)])
		}
		h.say(text.String())
		want.WriteString(text.String())
	}
	h.say(strings.Repeat("界", maxBatchBytes))
	requests := 1
	for h.extract().More {
		requests++
	}
	var got strings.Builder
	for _, r := range h.model.Requests() {
		before := got.Len()
		for _, m := range r.Messages {
			got.WriteString(m.Text)
		}
		if got.Len()-before > maxBatchBytes || len(r.Messages) > maxBatchMessages {
			t.Errorf("a batch has %d bytes in %d messages", got.Len()-before, len(r.Messages))
		}
	}
	bare := func(text string) string { return strings.Join(strings.Fields(text), "") }
	if bare(got.String()) != bare(want.String())+strings.Repeat("界", maxBatchBytes) || requests < 2 {
		t.Errorf("seed 42: %d requests sent %d bytes for %d", requests, got.Len(), want.Len()+3*maxBatchBytes)
	}
}

func TestWhatIsCutFromAMessageIsReported(t *testing.T) {
	h := start(t)
	said := h.say("I row\n" + strings.Repeat(" ", maxMessageBytes) + "\nI am cut off")
	var warnings []string
	for more := true; more; {
		reply := h.extract()
		warnings, more = append(warnings, reply.Warnings...), reply.More
	}
	h.want(1, "Said I row")
	if len(warnings) != 1 || !strings.Contains(warnings[0], said.PromptId) || h.events[eventMessageSkipped] != 1 {
		t.Errorf("warnings %q, events %v", warnings, h.events)
	}
}

func TestTheJobTakesIdleSessionsByTheFirstMatchingRule(t *testing.T) {
	h := start(t)
	h.config.Rules = []string{"acme:wrong", "default:desks/{user}?app=desk", "users/{user}"}
	for text, metadata := range map[string]obj{"I ask": {"user": "ada", "app": "desk"}, "I row": {"user": "bob", "app": "gym"}, "I hide": {"app": "desk"}} {
		h.record(obj{"session_key": text, "input": text, "output": "ok", "session_metadata": metadata})
	}
	j := h.job()
	txntest.Must(j.Sweep(t.Context()))(t)
	h.want(0)
	txntest.Must(h.sweep(j))(t)
	h.record(obj{"session_key": "I row", "input": "I swim", "output": "ok", "session_metadata": obj{"user": "bob"}})
	txntest.Must(h.sweep(j))(t)
	commands := len(h.Commands)
	txntest.Must(h.sweep(j))(t)
	h.want(3, "Said I ask", "Said I row", "Said I swim")
	var got []string
	for _, n := range txntest.Must(h.memories.ListNamespaces(t.Context(), &pb.ListNamespacesRequest{}))(t).Namespaces {
		got = append(got, strings.Join(n.Elements, "/"))
	}
	if !slices.Equal(got, []string{"desks/ada", "users/bob"}) || len(h.Commands) != commands {
		t.Errorf("namespaces %q; a sweep without work made %d commands", got, len(h.Commands)-commands)
	}
}

func TestAReasoningModelGetsItsOwnParameters(t *testing.T) {
	h := start(t)
	h.model.Script(func(r modelRequest) (int, string) {
		if strings.Contains(r.Body, `"max_tokens"`) || strings.Contains(r.Body, `"temperature"`) {
			return http.StatusBadRequest, `{"error": {"message": "Unsupported parameter: 'max_tokens' is not supported with this model. Use 'max_completion_tokens' instead."}}`
		}
		return extracttest.Echo(r)
	})
	h.say("I row")
	h.extract()
	h.want(2, "Said I row")
}

func TestBadRequestsAndSettingsNameTheirCause(t *testing.T) {
	h := start(t)
	id := h.record(obj{"input": "I row", "session_metadata": obj{"team": "a"}}).SessionId
	for field, req := range map[string]*pb.ExtractMemoriesRequest{
		"session_id":   {SessionId: id, SessionKey: "chat"},
		"namespace":    {},
		"namespace[0]": {Namespace: []string{"user-{team}"}},
		"namespace[1]": {Namespace: []string{"users", "{user}"}},
	} {
		_, err := h.try(t.Context(), req)
		h.WantRefusal(err, graph.Invalid, field)
	}
	_, err := h.try(t.Context(), &pb.ExtractMemoriesRequest{SessionKey: "unknown"})
	h.WantRefusal(err, graph.NotFound, "")
	h.propose(&logpb.Command{Operation: &logpb.Command_SetHold{SetHold: &logpb.SetHold{SessionId: id, Reason: "case"}}})
	h.wantFailure(graph.Precondition, graph.ReasonHeld)
	h.want(0)
	for _, rule := range []string{"", "users/", "users/{user", "u-{user}", "users/{user}?app", "users/{user}?a=1&a=2", "%zz"} {
		h.config.Rules = []string{rule}
		if err := h.config.Validate(); err == nil || !strings.Contains(err.Error(), "extraction rule") {
			t.Errorf("rule %q: %v", rule, err)
		}
	}
	h.config = Config{}
	h.wantFailure(graph.Precondition, reasonOff)
}
