package otlp_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func TestASpanKeepsWhatAReplayNeeds(t *testing.T) {
	t.Parallel()
	const tools = `[{"name":"f","parameters":{"properties":{"z":{},"a":{}}}}]`
	const format = `"response_format":{"properties":{"y":{},"b":{}}}`
	const document = `{"type":"document","context":"Forum","source":{"type":"text","data":"365 days."}}`
	const want = tools + "{" + format + "}alias[document.context novel]"
	r := start(t)
	r.ingest(calltest.Spans(calltest.Span(1, 1, 0, obj{
		"openinference.span.kind": "LLM", "gen_ai.response.model": "dated", "gen_ai.tool.definitions": tools, "output.value": "a",
		"input.value": `{"model":"alias","novel":1,"messages":[{"role":"user","content":[` + document + `]}],` + format + `}`,
	})))
	c := r.Context(r.NodesOf(pb.NodeType_NODE_TYPE_RESPONSE)[0].Id)
	if got := fmt.Sprint(c.ToolsJson, c.ParametersJson, c.RequestedModel, c.Missing); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOTLPALogRecordWithoutIDsAndItsSpanAreOneCall(t *testing.T) {
	t.Parallel()
	call := calltest.ChatSpan(1, 2, 0, "q", "a:r")
	record := &logspb.LogRecord{EventName: "gen_ai.client.inference.operation.details", TimeUnixNano: call.EndTimeUnixNano, Attributes: call.Attributes}
	logs := &logscollector.ExportLogsServiceRequest{ResourceLogs: []*logspb.ResourceLogs{{ScopeLogs: []*logspb.ScopeLogs{{LogRecords: []*logspb.LogRecord{record}}}}}}
	for order, requests := range [][]proto.Message{{logs, calltest.Spans(call), logs}, {calltest.Spans(call), logs, logs, calltest.Spans(call)}} {
		r := start(t)
		r.ingest(requests...)
		if got := r.NodesOf(pb.NodeType_NODE_TYPE_RESPONSE); len(got) != 1 {
			t.Errorf("order %d: got %v, want one call", order, got)
		}
	}
}

func TestEmbeddingSpansCountOnceAndApartFromChat(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.ingest(calltest.Spans(
		calltest.Span(1, 2, 1, obj{"gen_ai.operation.name": "embeddings", "gen_ai.request.model": "e", "gen_ai.usage.input_tokens": 7}),
		calltest.Span(1, 1, 0, obj{"openinference.span.kind": "EMBEDDING", "embedding.model_name": "e", "llm.token_count.prompt": 7}),
		calltest.Span(2, 1, 0, obj{"openinference.span.kind": "LLM", "llm.model_name": "text-embedding-3-small", "llm.token_count.prompt": 5}),
		calltest.Span(2, 2, 1, obj{"openinference.span.kind": "EMBEDDING", "embedding.model_name": "other", "llm.token_count.prompt": 5}),
		calltest.Span(3, 1, 0, obj{"openinference.span.kind": "RERANKER", "reranker.model_name": "r"}),
	))
	total := txntest.Must(r.usage.Usage(t.Context(), &pb.UsageRequest{}))(t).Total
	if total.Calls != 0 || total.EmbeddingCalls != 3 || total.EmbeddingTokens != 17 || total.RerankCalls != 1 {
		t.Errorf("got %v", total)
	}
}

// A spanGenerator makes spans of known and unknown shapes, with a marker in every text.
type spanGenerator struct {
	*rand.Rand
	markers []string
}

func (g *spanGenerator) text() string {
	g.markers = append(g.markers, fmt.Sprintf("zq%06dx", len(g.markers)))
	return g.markers[len(g.markers)-1]
}

func (g *spanGenerator) oneOf(choices ...func() any) any { return choices[g.IntN(len(choices))]() }

// value returns any JSON, often in the shape of messages or documents with unknown members.
func (g *spanGenerator) value(depth int) any {
	text := func() any { return g.text() }
	inner := func() any { return g.value(depth + 1) }
	if depth > 2 {
		return text()
	}
	return g.oneOf(text,
		func() any { return []any{inner(), inner()} },
		func() any { return obj{"messages": []any{inner()}, "unknown": inner()} },
		func() any { return []any{obj{"role": "user", "content": text(), "unknown": text()}} },
		func() any {
			return []any{obj{"role": "assistant", "parts": []any{obj{"type": "text", "content": text(), "note": text()}, obj{"type": "new", "x": inner()}}}}
		},
		func() any {
			return []any{obj{"page_content": text(), "metadata": obj{"source": text(), "author": text()}}}
		},
		func() any { return message.JSONText(inner()) },
	)
}

func (g *spanGenerator) span(trace byte) *tracepb.Span {
	kinds := []obj{
		{"gen_ai.operation.name": "chat"}, {"gen_ai.operation.name": "execute_tool"}, {"gen_ai.operation.name": "retrieval"}, {"gen_ai.operation.name": "dream"},
		{"openinference.span.kind": "LLM"}, {"openinference.span.kind": "RETRIEVER"}, {"openinference.span.kind": "EMBEDDING"},
		{"langfuse.observation.type": "generation"}, {"langfuse.observation.type": "retriever"}, {"traceloop.span.kind": "task"},
	}
	keys := []string{
		"gen_ai.input.messages", "gen_ai.output.messages", "gen_ai.system_instructions", "gen_ai.prompt", "gen_ai.retrieval.documents", "input.value", "output.value",
		"langfuse.observation.input", "langfuse.observation.output", "traceloop.entity.output", "llm.input_messages.0.message.content",
		"llm.output_messages.0.message.unknown", "retrieval.documents.0.document.content", "gen_ai.tool.call.result", "vendor.unknown",
	}
	attributes := kinds[g.IntN(len(kinds))]
	for _, i := range g.Perm(len(keys))[:1+g.IntN(5)] {
		attributes[keys[i]] = g.value(0)
	}
	s := calltest.Span(trace, 1, 0, attributes)
	s.Name = "work"
	s.Events = []*tracepb.Span_Event{{Name: "note", Attributes: calltest.Span(trace, 1, 0, obj{"text": g.text()}).Attributes}}
	s.Links = []*tracepb.Span_Link{{Attributes: calltest.Span(trace, 1, 0, obj{"text": g.text()}).Attributes}}
	return s
}

func TestEveryTextOfAnAISpanCanBeReadBack(t *testing.T) {
	t.Parallel()
	r := start(t)
	for seed := range byte(200) {
		g := &spanGenerator{Rand: rand.New(rand.NewPCG(uint64(seed), 40))}
		span := g.span(seed + 1)
		r.export(calltest.Spans(span))
		got := r.trace(calltest.TraceID(seed + 1))
		all := protojson.Format(got)
		for _, id := range got.Spans[0].NodeIds {
			n := txntest.Must(r.GetNode(t.Context(), &pb.GetNodeRequest{NodeId: id}))(t)
			all += protojson.Format(n)
			if n.GetResponse() != nil {
				all += protojson.Format(r.Context(id))
			}
		}
		for _, marker := range g.markers {
			if !strings.Contains(all, marker) {
				t.Fatalf("seed %d: %s of %v is not in %s", seed, marker, span, all)
			}
		}
	}
}
