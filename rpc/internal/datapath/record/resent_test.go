package record_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
)

// An application makes the calls of one conversation, with the habits of real ones.
type application struct {
	*rand.Rand
	key, format                  string
	named, reasons, changeSystem bool
	// reminder: 0 none, 1 at the end of each input, 2 before its last message, 3 kept in the history.
	reminder int
	history  []any
	tools    []any
	calls    *int
}

func (a *application) text() string {
	if a.IntN(3) == 0 {
		return []string{"yes", "OK", "go on"}[a.IntN(3)]
	}
	return fmt.Sprintf("w%d \"é\"\n", a.IntN(40))
}

// reply returns a reply and the results of its tool calls, each as elements of the history.
func (a *application) reply() (reply, results []any) {
	text, thought, ids := a.text(), a.text(), []string(nil)
	for i := range max(0, a.IntN(4)-1) {
		ids = append(ids, fmt.Sprint("t", *a.calls, "-", i))
	}
	m, blocks, answers := obj{"role": "assistant", "content": text}, []any{obj{"type": "text", "text": text}}, []any(nil)
	if a.named {
		m["name"] = "planner"
	}
	switch a.format {
	case "anthropic":
		if a.reasons {
			blocks = slices.Insert(blocks, 0, any(obj{"type": "thinking", "thinking": thought}))
		}
		for _, id := range ids {
			blocks = append(blocks, obj{"type": "tool_use", "id": id, "name": "find", "input": obj{"n": json.Number("9007199254740993"), "a": 1.50}})
			answers = append(answers, obj{"type": "tool_result", "tool_use_id": id, "content": a.text(), "is_error": a.IntN(4) == 0})
		}
		if ids != nil {
			results = []any{obj{"role": "user", "content": answers}}
		}
		return []any{obj{"role": "assistant", "content": blocks}}, results
	case "responses":
		if a.reasons {
			reply = append(reply, obj{"type": "reasoning", "summary": []any{obj{"text": thought}}})
		}
		reply = append(reply, m)
		for _, id := range ids {
			reply = append(reply, obj{"type": "function_call", "call_id": id, "name": "find", "arguments": `{"a": 1}`})
			results = append(results, obj{"type": "function_call_output", "call_id": id, "output": a.text()})
		}
		return reply, results
	}
	if a.reasons {
		m["reasoning_content"] = thought
	}
	for _, id := range ids {
		answers = append(answers, obj{"id": id, "function": obj{"name": "find", "arguments": `{"a": 1}`}})
		results = append(results, obj{"role": "tool", "tool_call_id": id, "content": a.text()})
	}
	if ids != nil {
		m["tool_calls"] = answers
	}
	return []any{m}, results
}

// disturb sometimes trims, edits or rewinds the history, or changes the tools.
func (a *application) disturb() {
	at := a.IntN(len(a.history))
	switch m := maps.Clone(a.history[at].(obj)); a.IntN(24) {
	case 0:
		a.history = a.history[at:]
	case 1:
		a.history = append(a.history[:at:at], obj{"role": "user", "content": a.text()})
	case 2, 4:
		if m["content"] != nil {
			m["content"] = []string{"[cleared]", "__REDACTED__"}[at%2]
		}
		a.history = slices.Concat(a.history[:at], []any{m}, a.history[at+1:])
	case 3:
		a.tools = append(a.tools[:1:1], obj{"name": a.text()})
	}
}

func (a *application) call() obj {
	*a.calls++
	a.disturb()
	system, input := "Be brief.", slices.Clone(a.history)
	if a.changeSystem {
		system = fmt.Sprint("It is ", *a.calls)
	}
	if a.reasons && a.IntN(6) == 0 { // clients drop old reasoning, and some bring it back
		input = slices.DeleteFunc(input, func(v any) bool { return v.(obj)["type"] == "reasoning" })
		for i, v := range input {
			input[i] = maps.Clone(v.(obj))
			delete(input[i].(obj), "reasoning_content")
		}
	}
	note := obj{"role": "system", "content": "note " + a.text()}
	if a.reminder == 1 || a.reminder == 2 {
		input = slices.Insert(input, len(input)+1-a.reminder, any(note))
	}
	body := obj{"model": "m", "temperature": 0.5, "tools": a.tools, "messages": append([]any{obj{"role": "system", "content": system}}, input...)}
	switch a.format {
	case "anthropic":
		last := maps.Clone(input[len(input)-1].(obj))
		last["cache_control"], input[len(input)-1] = obj{"type": "ephemeral"}, last
		body["system"], body["messages"] = system, input
	case "responses":
		body["instructions"], body["input"] = system, input
		delete(body, "messages")
	}
	call := obj{"session_key": a.key, "call_id": fmt.Sprint("c", *a.calls), "input": body}
	if a.format == "list" {
		call["input"], call["tools"] = body["messages"], a.tools
	}
	if a.IntN(12) == 0 {
		call["error"] = "overloaded"
		return call
	}
	reply, next := a.reply()
	if next == nil {
		next = []any{obj{"role": []string{"user", "user", "critic"}[a.IntN(3)], "content": a.text()}}
	}
	if a.reminder == 3 {
		next = append(next, note)
	}
	call["output"], a.history = reply, slices.Concat(a.history, reply, next)
	return call
}

// traffic returns the calls of a few applications. Some are lost, repeated or late.
func traffic(seed uint64) (calls []obj) {
	random, count := rand.New(rand.NewPCG(seed, 41)), 0
	var applications []*application
	for i := range 3 {
		applications = append(applications, &application{
			Rand: random, key: []string{fmt.Sprint("key ", i), fmt.Sprint("key ", i), "shared", ""}[random.IntN(4)], calls: &count,
			format: []string{"openai", "list", "anthropic", "responses"}[random.IntN(4)], reminder: max(0, random.IntN(7)-3),
			named: random.IntN(3) == 0, reasons: random.IntN(2) == 0, changeSystem: random.IntN(2) == 0,
			history: []any{obj{"role": "user", "content": fmt.Sprint("hello ", i)}}, tools: []any{obj{"name": "find", "limit": 1e3}},
		})
	}
	for range 45 {
		a := applications[random.IntN(len(applications))]
		switch call := a.call(); random.IntN(20) {
		case 0:
		case 1:
			calls = append(calls, call, call)
		case 2:
			calls = slices.Insert(calls, max(0, len(calls)-4), call)
		case 3: // a fork: the cache knows its history, and its session does not
			fork := *a
			fork.key = fmt.Sprint("fork ", count)
			calls, applications = append(calls, call), append(applications, &fork)
		default:
			calls = append(calls, call)
		}
	}
	return calls
}

// asText returns the request of a call as the HTTP gateway passes it on.
func asText(t testing.TB, call obj) *pb.RecordCallRequest {
	rest := maps.Clone(call)
	delete(rest, "input")
	delete(rest, "tools")
	req := asValues(t, rest)
	req.InputJson = string(txntest.Must(json.MarshalIndent(call["input"], "", " "))(t))
	if call["tools"] != nil {
		req.ToolsJson = string(txntest.Must(json.Marshal(call["tools"]))(t))
	}
	return req
}

func asValues(t testing.TB, call obj) *pb.RecordCallRequest {
	text := string(txntest.Must(json.Marshal(call))(t))
	var quoted obj
	if err := json.Unmarshal([]byte(strings.ReplaceAll(text, "9007199254740993", `"9007199254740993"`)), &quoted); err != nil {
		t.Fatal(err)
	}
	return calltest.Request(t, quoted)
}

// recordAll returns the writes of some calls, and their contexts. A resumed context may have more runs, so those are left out.
func recordAll(t *testing.T, calls []*pb.RecordCallRequest, cache *request.Cache, withSent bool) (writes, contexts []string) {
	r := start(t)
	r.service.Cache = cache
	if cache == nil {
		r.service.MatchAll = true
	}
	for _, req := range calls {
		seen := r.Context(txntest.Must(r.service.RecordCall(t.Context(), req))(t).ResponseId)
		contexts = append(contexts, string(txntest.Must(json.Marshal([]any{seen.Messages, seen.Tools, seen.Parameters, seen.Output, seen.Complete}))(t)))
	}
	return r.Writes(func(n *pb.Node) {
		if call := n.GetRecording().GetCall(); call != nil {
			call.Context = call.Context[max(0, len(call.Context)-1):]
			for _, run := range call.Context {
				run.Count = 0
			}
			if !withSent {
				call.Sent = nil
			}
		}
	}), contexts
}

func TestTheFastPathStoresWhatThePlainOneDoes(t *testing.T) {
	seeds := uint64(100)
	if testing.Short() {
		seeds = 6
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			var texts, values []*pb.RecordCallRequest
			for _, call := range traffic(seed) {
				texts, values = append(texts, asText(t, call)), append(values, asValues(t, call))
			}
			compare := func(plain, fast []*pb.RecordCallRequest, cacheBytes int, withSent bool) {
				wantWrites, wantContexts := recordAll(t, plain, nil, withSent)
				writes, contexts := recordAll(t, fast, request.NewCache(cacheBytes), withSent)
				for i := range max(len(writes), len(wantWrites)) {
					if i == len(writes) || i == len(wantWrites) || writes[i] != wantWrites[i] {
						t.Fatalf("write %d differs (-plain +fast):\n%s", i, gocmp.Diff(wantWrites[i:min(i+2, len(wantWrites))], writes[i:min(i+2, len(writes))]))
					}
				}
				if !slices.Equal(contexts, wantContexts) {
					t.Fatalf("the contexts differ (-plain +fast):\n%s", gocmp.Diff(wantContexts, contexts))
				}
			}
			cacheBytes := []int{1 << 20, 1 << 20, 8 << 10}[seed%3]
			compare(texts, texts, cacheBytes, true)
			compare(values, [][]*pb.RecordCallRequest{values, texts}[seed%2], cacheBytes, false)
		})
	}
}

// agentCall returns a call of an agent that reasons, names itself and has the time in its system prompt.
func agentCall(n int) obj {
	messages := []any{obj{"role": "system", "content": fmt.Sprint("It is ", n)}, obj{"role": "user", "content": "begin"}}
	for i := 0; len(messages) < n+2; i++ {
		id := fmt.Sprint("t", i)
		messages = append(messages,
			obj{"role": "assistant", "name": "a", "reasoning_content": "hm", "tool_calls": []any{obj{"id": id, "function": obj{"name": "find", "arguments": "{}"}}}},
			obj{"role": "tool", "tool_call_id": id, "content": fmt.Sprint("result ", i)})
	}
	return obj{"session_key": "k", "input": obj{"messages": messages[:n], "tools": []any{obj{"name": "find"}}}, "output": messages[n]}
}

func TestAContinuedCallCostsWhatIsNewInIt(t *testing.T) {
	const runs, maxAllocations, maxReads = 4, 2600, 25
	for name, form := range map[string]func(testing.TB, obj) *pb.RecordCallRequest{"text": asText, "values": asValues} {
		var allocations []float64
		for _, messages := range []int{10, 1000} {
			r := start(t)
			r.service.Cache = request.NewCache(1 << 20)
			var calls []*pb.RecordCallRequest
			for i := range runs + 3 {
				calls = append(calls, form(t, agentCall(messages+2*i)))
			}
			next := func() {
				txntest.Must(r.service.RecordCall(r.Keyed(fmt.Sprint(len(calls))), calls[0]))(t)
				calls = calls[1:]
			}
			next()
			allocations = append(allocations, testing.AllocsPerRun(runs, next))
			reads, recognized, err := record.Cost(t.Context(), r.Engine, r.service.Cache, calls[0])
			if err != nil || reads > maxReads || recognized < messages {
				t.Errorf("%s, %d messages: %d reads, at most %d; %d messages recognized; %v", name, messages, reads, maxReads, recognized, err)
			}
		}
		t.Log(name, allocations)
		if slices.Max(allocations) > maxAllocations || allocations[1] > 1.2*allocations[0] {
			t.Errorf("%s: %.0f allocations at 10 and at 1,000 messages, at most %d and about equal", name, allocations, maxAllocations)
		}
	}
}

// wholeFingerprint stores a result under the fingerprint of the whole request, as release 0.2.0 did.
type wholeFingerprint struct {
	calls.Graph
	whole *pb.RecordCallRequest
}

func (g wholeFingerprint) Begin(ctx context.Context, _ proto.Message) (*txn.Txn, error) {
	return g.Graph.Begin(ctx, g.whole)
}

func TestARetryTakesEffectOnceInAnyFormAndWithEitherFingerprint(t *testing.T) {
	r := start(t)
	warm := &calls.Service{Graph: r.Graph, Cache: request.NewCache(1 << 20)}
	services := []*calls.Service{warm, {Graph: r.Graph}}
	forms := []func(testing.TB, obj) *pb.RecordCallRequest{asText, asValues}
	for first := range (len(services) + 1) * len(forms) {
		call, ctx := agentCall(10+2*first), r.Keyed(fmt.Sprint("key ", first))
		req := forms[first%2](t, call)
		old := &calls.Service{Graph: wholeFingerprint{r.Graph, txntest.Must(request.DecodeTexts(ctx, proto.CloneOf(req)))(t)}}
		want := txntest.Must(append(services, old)[first/2].RecordCall(ctx, req))(t)
		commands := len(r.Commands)
		for retry := range len(services) * len(forms) {
			got, err := services[retry/2].RecordCall(ctx, forms[retry%2](t, call))
			if err != nil || got.ResponseId != want.ResponseId || len(r.Commands) != commands {
				t.Errorf("attempt %d after %d: %v, %v; %d new commands", retry, first, got, err, len(r.Commands)-commands)
			}
		}
		for _, change := range [][2]string{{`"hm"`, `"hmm"`}, {"It is", "It was"}, {"\"find\"\n  }\n ]\n}", `"seek"}]}`}} {
			other := asText(t, call)
			other.InputJson = strings.Replace(other.InputJson, change[0], change[1], 1)
			_, err := warm.RecordCall(ctx, other)
			r.WantRefusal(err, graph.Invalid, graph.ReasonKeyReused)
		}
	}
}

func TestTheCacheIsBoundedAndPerTenant(t *testing.T) {
	const limit = 64 << 10
	r, cache := start(t), request.NewCache(limit)
	r.service.Cache = cache
	for i := range 20 {
		call := agentCall(100)
		call["input"].(obj)["messages"].([]any)[1] = obj{"role": "user", "content": fmt.Sprint("begin ", i)}
		tenant := graph.Tenant(i + 2)
		known := func(tenant graph.Tenant) int {
			hashes := []request.Hash{}
			for _, m := range call["input"].(obj)["messages"].([]any)[1:] {
				hashes = append(hashes, request.HashOf(graph.Encode(calltest.Request(t, obj{"input": m}).Input)))
			}
			return cache.For(subject.Digester{Tenant: tenant}).History("values", hashes).Known
		}
		if _, _, err := record.Cost(t.Context(), r.Engine, r.service.Cache, asValues(t, call)); err != nil {
			t.Fatal(err)
		}
		if own, other := known(txn.TenantOf(t.Context())), known(tenant); own != 97 || other != 0 || cache.Bytes() > limit {
			t.Fatalf("the tenant knows %d turns and another one %d, in %d bytes", own, other, cache.Bytes())
		}
	}
}

func TestAnErrorNamesItsPlaceInTheWholeInput(t *testing.T) {
	r := start(t)
	r.service.Cache = request.NewCache(1 << 20)
	txntest.Must(r.service.RecordCall(t.Context(), asText(t, agentCall(10))))(t)
	for field, change := range map[string][2]string{
		"input.messages[11].role": {"\"content\": \"result 4\",\n   \"role\": \"tool\"", `"role": "unknown"`},
		"input[11].tool_call_id":  {`"tool_call_id": "t4"`, `"tool_call_id": "` + strings.Repeat("x", 300) + `"`},
		"input":                   {`"result 4"`, `result`},
	} {
		req := asText(t, agentCall(12))
		req.InputJson = strings.Replace(req.InputJson, change[0], change[1], 1)
		_, err := r.service.RecordCall(t.Context(), req)
		r.WantRefusal(err, graph.Invalid, field)
	}
	both := asValues(t, agentCall(12))
	both.InputJson = `["hello"]`
	_, err := r.service.RecordCall(t.Context(), both)
	r.WantRefusal(err, graph.Invalid, "input")
}

func TestDigestsAsSentShowKeyOrderAndIgnoreBreakpoints(t *testing.T) {
	r := start(t)
	sent := func(pairs ...string) *pb.SentRequest {
		const body = `{"tools": [{"name": "f", "x": 1}], "system": [{"text": "S"}], "messages": [` +
			`{"role": "user", "content": [{"type": "text", "text": "a"}]}, {"role": "assistant", "content": "b"}, {"role": "user", "content": [{"text": "c"}]}]}`
		req := &pb.RecordCallRequest{CallId: fmt.Sprint(len(r.Commands)), InputJson: strings.NewReplacer(pairs...).Replace(body)}
		id := txntest.Must(r.service.RecordCall(t.Context(), req))(t).ResponseId
		st := txntest.Must(r.BeginRead(t.Context()))(t)
		defer st.Close()
		return txntest.Must(recorded.FindNode(st.Graph, id))(t).Recording.Call.Sent
	}
	plain := sent()
	marked := sent(`"x": 1`, `"x": 1, "cache_control": {"type": "ephemeral", "ttl": "1h"}`, `{"text": "S"}`, `{"text": "S"}, {"cachePoint": {"type": "default"}}`,
		`{"text": "c"`, `{"cache_control": {"type": "ephemeral"}, "text": "c"`)
	want := proto.CloneOf(plain)
	want.Breakpoints = []*pb.CacheBreakpoint{
		{Part: pb.CacheBreakpoint_PART_TOOLS, TtlSeconds: 3600}, {Part: pb.CacheBreakpoint_PART_SYSTEM}, {Part: pb.CacheBreakpoint_PART_MESSAGES, Index: 2},
	}
	if !proto.Equal(marked, want) || plain.EarlierCount != 1 || len(plain.Latest) != 16 {
		t.Errorf("got %v, want %v", marked, want)
	}
	for part, pairs := range map[string][]string{
		"tools": {`"name": "f", "x": 1`, `"x": 1, "name": "f"`}, "system": {`"text": "S"`, `"text":"S"`},
		"earlier": {`"type": "text", "text": "a"`, `"text": "a", "type": "text"`}, "latest": {`"b"`, `"\u0062"`},
	} {
		got, differs := sent(pairs...), ""
		for name, pair := range map[string][2][]byte{
			"tools": {got.Tools, plain.Tools}, "system": {got.System, plain.System}, "earlier": {got.Earlier, plain.Earlier}, "latest": {got.Latest, plain.Latest},
		} {
			if !slices.Equal(pair[0], pair[1]) {
				differs += name
			}
		}
		if differs != part {
			t.Errorf("a change of %s shows in %s", part, cmp.Or(differs, "nothing"))
		}
	}
}
