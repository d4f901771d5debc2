//test:norace-file

package apitest

import (
	"maps"
	"slices"
	"testing"

	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func (r *rig) wantCost(want float64, unpriced ...string) {
	r.t.Helper()
	got := must[*pb.UsageResponse](r.t)(r.usage().Usage(r.ctx(), &pb.UsageRequest{}))
	if got.Total.GetCost() != want || !slices.Equal(got.UnpricedModels, unpriced) {
		r.t.Errorf("got the cost %v without %q, want %v without %q", got.Total.GetCost(), got.UnpricedModels, want, unpriced)
	}
}

// hourWrites costs 0.6 USD with claude-sonnet-4-5.
func hourWrites() obj {
	return obj{
		"input_tokens": 0, "output_tokens": 0, "cache_creation_input_tokens": 100_000,
		"cache_creation": obj{"ephemeral_5m_input_tokens": 0, "ephemeral_1h_input_tokens": 100_000},
	}
}

func TestAPriceDependsOnHostTierAndCacheLifetime(t *testing.T) {
	t.Parallel()
	const claude, groq = "claude-sonnet-4-5", "https://me:secret@api.groq.com/openai/v1"
	tokens := obj{"input_tokens": 100_000, "output_tokens": 0}
	call := func(fields obj) func(*rig) { return func(r *rig) { r.record(fields) } }
	span := func(model string, attributes obj) func(*rig) {
		all := obj{"gen_ai.operation.name": "chat", "gen_ai.request.model": model, "gen_ai.usage.input_tokens": 100_000}
		maps.Copy(all, attributes)
		return func(r *rig) { r.ingest(spans(testSpan(1, 1, 0, all))) }
	}
	generation := func(body obj) func(*rig) {
		maps.Copy(body, obj{"id": "g", "traceId": "t", "input": "q", "startTime": langfuseTime(1)})
		return func(r *rig) { r.web(nil).sendEvents(langfuseEvent("generation-create", 1, body)) }
	}
	cached := say(obj{"role": "user", "content": []obj{{"type": "text", "text": "q", "cache_control": obj{"type": "ephemeral", "ttl": "1h"}}}})
	for name, c := range map[string]struct {
		send     func(*rig)
		cost     float64
		unpriced []string
	}{
		"a call's lifetime and tier": {call(obj{"output": "a", "model": claude, "usage": hourWrites(), "service_tier": "batch"}), 0.3, nil},
		"the lifetime in a request": {call(obj{
			"input_json": message.JSONText(obj{"model": claude, "messages": cached}), "usage": obj{"cache_creation_input_tokens": 100_000},
		}), 0.6, nil},
		"Bedrock's lifetime": {call(obj{"output": "a", "model": claude, "usage": obj{
			"inputTokens": 0, "cacheWriteInputTokens": 100_000, "cacheDetails": []obj{{"ttl": "1h", "inputTokens": 100_000}},
		}}), 0.6, nil},
		"a call's host": {call(obj{"output": "a", "model": "deepseek-r1", "usage": tokens, "host": groq}), 0, []string{"groq/deepseek-r1"}},
		"an embedding's host": {
			call(obj{"embedding": true, "model": "deepseek-r1", "usage": tokens, "host": "acme"}), 0, []string{"acme/deepseek-r1"},
		},
		"a gateway":         {call(obj{"embedding": true, "model": "voyage-3", "usage": tokens, "host": "acme"}), 0.006, nil},
		"a span's lifetime": {span(claude, obj{"gen_ai.usage.raw": hourWrites()}), 0.6, nil},
		"a span's address": {
			span("deepseek-r1", obj{"gen_ai.system": "openai", "server.address": "localhost"}), 0, []string{"local/deepseek-r1"},
		},
		"a generation's lifetime and tier": {generation(obj{
			"model": claude, "modelParameters": obj{"service_tier": "batch"},
			"usageDetails": obj{"input": 0, "input_cache_creation_1h": 100_000},
		}), 0.3, nil},
		"a generation's host": {
			generation(obj{"model": "deepseek-r1", "usageDetails": tokens, "metadata": obj{"ls_provider": "ollama"}}),
			0, []string{"ollama/deepseek-r1"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t)
			c.send(r)
			r.wantCost(c.cost, c.unpriced...)
			if r.logged("secret") > 0 {
				t.Error("the password of a URL was stored")
			}
			for _, model := range c.unpriced {
				price := &pb.ModelPrice{Model: model, Input: new(10.0), Output: new(0.0)}
				must[*pb.PriceTable](t)(r.usage().UpdatePrices(r.ctx(), &pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{price}}))
				r.wantCost(1)
			}
		})
	}
}

func TestTwoReportsAreOneCallAndHourWritesHaveTheirOwnPrice(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.record(obj{"output": "a", "model": "claude-sonnet-4-5", "usage": hourWrites(), "host": "bedrock"})
	r.record(obj{"embedding": true, "host": "bedrock"})
	for i, scope := range []string{"framework", "client"} {
		s := chatSpan(1, 2, 1, "q", "a:r")
		s.SpanId[0] += byte(i)
		req := spans(s).(*tracecollector.ExportTraceServiceRequest)
		req.ResourceSpans[0].ScopeSpans[0].Scope = &commonpb.InstrumentationScope{Name: scope}
		r.ingest(req)
	}
	if got, kept := len(r.nodesOf(pb.NodeType_NODE_TYPE_RESPONSE)), len(r.nodesOf(pb.NodeType_NODE_TYPE_SPAN)); got != 2 || kept != 3 {
		t.Errorf("got %d responses and %d spans, want 2 and 3", got, kept)
	}
	update := &pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{
		{Model: "claude-sonnet-4-5", Input: new(1.0), Output: new(1.0), CacheCreationHour: new(20.0)},
	}}
	must[*pb.PriceTable](t)(r.usage().UpdatePrices(r.ctx(), update))
	r.wantCost(2)
}
