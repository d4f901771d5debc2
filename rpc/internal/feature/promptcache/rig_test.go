package promptcache_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/promptcache"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/otlp"
)

const (
	system  = "You are a helpful agent. It is 09:14. Be brief."
	search  = `{"type":"function","function":{"name":"search","description":"Finds orders"}}`
	refund  = `{"type":"function","function":{"name":"refund","description":"Pays back"}}`
	titling = "Generate a title for this conversation"
)

var morning = time.Date(2026, 2, 2, 9, 0, 0, 0, time.UTC)

type obj = map[string]any

// A call is a scripted model call. A turn that begins with "A" is the assistant's, and one that begins with "{" is JSON.
type call struct {
	session, id, model, system, reply string
	tools, turns                      []string
	start                             time.Time
	tokens, cached                    int
}

func opening() call {
	return call{
		session: "s", id: "1", model: "large", system: system, reply: "A1", tools: []string{search, refund}, turns: []string{"Q1"},
		start: morning, tokens: 5700,
	}
}

// next returns the call that continues the conversation and hits the cache.
func (c call) next(id string) call {
	c.turns = slices.Concat(c.turns, []string{c.reply, "Q" + id})
	c.id, c.reply, c.start, c.cached, c.tokens = id, "A"+id, c.start.Add(20*time.Second), c.tokens/128*128, c.tokens+100
	return c
}

func jsonText(v any) string {
	text, _ := json.Marshal(v) // the scripts have only strings and numbers
	return string(text)
}

func (c call) messages() (all []json.RawMessage) {
	if c.system != "" {
		all = append(all, []byte(jsonText(obj{"role": "system", "content": c.system})))
	}
	for _, turn := range c.turns {
		if turn[0] == 'A' {
			turn = jsonText(obj{"role": "assistant", "content": turn})
		} else if turn[0] != '{' {
			turn = jsonText(obj{"role": "user", "content": turn})
		}
		all = append(all, []byte(turn))
	}
	return all
}

func (c call) toolsText() string { return "[" + strings.Join(c.tools, ",") + "]" }

func (c call) body() string {
	return jsonText(obj{"model": c.model, "messages": c.messages(), "tools": json.RawMessage(c.toolsText())})
}

func (c call) request(t testing.TB) *pb.RecordCallRequest {
	tokens := obj{"prompt_tokens": c.tokens, "completion_tokens": 9, "prompt_tokens_details": obj{"cached_tokens": c.cached}}
	return &pb.RecordCallRequest{
		SessionKey: c.session, CallId: c.id, Model: c.model, InputJson: c.body(), Output: structpb.NewStringValue(c.reply),
		Usage:     txntest.Must(structpb.NewStruct(tokens))(t),
		StartTime: timestamppb.New(c.start), EndTime: timestamppb.New(c.start.Add(time.Second)),
	}
}

type rig struct {
	*txntest.Graph
	t       testing.TB
	calls   *calls.Service
	service *promptcache.Service
}

func start(t testing.TB) *rig { return on(t, txntest.New(t, usage.Consumer(nil))) }

func on(t testing.TB, g *txntest.Graph) *rig {
	totals := &usage.Service{Graph: g}
	txntest.Must(totals.UpdatePrices(t.Context(), &pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{
		{Model: "large", Input: new(3.0), CachedInput: new(0.3), Output: new(15.0)},
		{Model: "small", Input: new(0.2), CachedInput: new(0.1), Output: new(1.0)},
	}}))(t)
	recorder := &calls.Service{Graph: g, Cache: request.NewCache(request.DefaultCacheBytes)}
	return &rig{g, t, recorder, &promptcache.Service{Graph: g, Usage: totals}}
}

func (r *rig) send(req *pb.RecordCallRequest) {
	txntest.Must(r.calls.RecordCall(r.t.Context(), req))(r.t)
}

func (r *rig) record(c call) { r.send(c.request(r.t)) }

func (r *rig) recordValues(c call) {
	req := c.request(r.t)
	req.InputJson, req.Input = "", &structpb.Value{}
	txntest.Must(req, protojson.Unmarshal([]byte(c.body()), req.Input))(r.t)
	r.send(req)
}

func (r *rig) exportOpenInference(c call) {
	reply := obj{"role": "assistant", "content": c.reply}
	attributes := obj{
		"openinference.span.kind": "LLM", "session.id": c.session, "llm.model_name": c.model,
		"input.value": c.body(), "input.mime_type": "application/json",
		"output.value": jsonText(obj{"id": c.id, "choices": []obj{{"message": reply}}}), "output.mime_type": "application/json",
		"llm.token_count.prompt": c.tokens, "llm.token_count.prompt_details.cache_read": c.cached,
	}
	for i, text := range c.messages() {
		var m obj
		txntest.Must(text, json.Unmarshal(text, &m))(r.t)
		for name, value := range m {
			attributes[fmt.Sprintf("llm.input_messages.%d.message.%s", i, name)] = value
		}
	}
	for i, tool := range c.tools {
		attributes[fmt.Sprintf("llm.tools.%d.tool.json_schema", i)] = tool
	}
	r.export(c, attributes)
}

func (r *rig) exportGenAI(c call) {
	r.export(c, obj{
		"gen_ai.operation.name": "chat", "gen_ai.conversation.id": c.session, "gen_ai.request.model": c.model,
		"gen_ai.input.messages": jsonText(c.messages()), "gen_ai.tool.definitions": c.toolsText(), "gen_ai.response.id": c.id,
		"gen_ai.output.messages":    jsonText([]obj{{"role": "assistant", "parts": []obj{{"type": "text", "content": c.reply}}}}),
		"gen_ai.usage.input_tokens": c.tokens, "gen_ai.usage.cache_read.input_tokens": c.cached,
	})
}

func (r *rig) export(c call, attributes obj) {
	var list []obj
	for _, key := range slices.Sorted(maps.Keys(attributes)) {
		kind := "stringValue"
		if _, isInt := attributes[key].(int); isInt {
			kind = "intValue"
		}
		list = append(list, obj{"key": key, "value": obj{kind: attributes[key]}})
	}
	at := c.start.UnixNano()
	span := obj{
		"traceId": fmt.Sprintf("%032x", at), "spanId": fmt.Sprintf("%016x", at), "name": "chat", "attributes": list,
		"startTimeUnixNano": fmt.Sprint(at), "endTimeUnixNano": fmt.Sprint(at + 1e9),
	}
	body, req := obj{"resourceSpans": []obj{{"scopeSpans": []obj{{"spans": []obj{span}}}}}}, &collector.ExportTraceServiceRequest{}
	txntest.Must(req, otlp.DecodeJSON([]byte(jsonText(body)), req))(r.t)
	txntest.Must((&otlp.TraceService{Graph: r.Graph, Cache: r.calls.Cache}).Export(r.t.Context(), req))(r.t)
}

func (r *rig) diagnosis(id string) *pb.CacheDiagnosis {
	r.t.Helper()
	return txntest.Must(r.service.GetDiagnosis(r.t.Context(), &pb.GetCacheDiagnosisRequest{ResponseId: id}))(r.t)
}

func (r *rig) report() *pb.CacheReport {
	r.t.Helper()
	return txntest.Must(r.service.GetReport(r.t.Context(), &pb.GetCacheReportRequest{}))(r.t)
}

// want checks the diagnosis of a call. previous is a call id, or empty.
func (r *rig) want(id, previous, cause string, lostTokens int64) *pb.CacheDiagnosis {
	r.t.Helper()
	got := r.diagnosis(id)
	if previous != "" {
		previous = r.diagnosis(previous).ResponseId
	}
	if got.Cause != cause || got.LostTokens != lostTokens || got.PreviousResponseId != previous {
		r.t.Errorf("call %s: got %v, want %s with %d lost tokens after %q", id, got, cause, lostTokens, previous)
	}
	return got
}
