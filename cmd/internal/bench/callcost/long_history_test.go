//go:build !race

package callcost_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/bench/traffic"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// A longConversation begins with 200 messages, of which the second is a tool call without a result. It takes only the
// number of its calls from a workload's turns.
type longConversation struct {
	messages []map[string]any
}

// next adds an exchange, and returns the request and the reply of its call.
func (c *longConversation) next(t *testing.T) (body, reply string) {
	add := func(role string) {
		c.messages = append(c.messages, map[string]any{"role": role, "content": fmt.Sprint("Message ", len(c.messages))})
	}
	if c.messages == nil {
		for range 100 {
			add("user")
			add("assistant")
		}
		c.messages[1]["tool_calls"] = []any{map[string]any{"id": "interrupted", "function": map[string]any{"name": "find"}}}
	}
	add("user")
	text, err := json.Marshal(map[string]any{"model": "gpt-4o", "messages": c.messages})
	must(t, err)
	add("assistant")
	return string(text), fmt.Sprint("Message ", len(c.messages)-1)
}

func (c *longConversation) recordCallRequests(t *testing.T, turns []traffic.Turn) (requests []request) {
	for range len(turns) * traffic.CallsPerTurn {
		body, reply := c.next(t)
		call := &pb.RecordCallRequest{SessionKey: "long", InputJson: body, Output: structpb.NewStringValue(reply)}
		requests = append(requests, func(conn *grpc.ClientConn) {
			_, err := graphgrpc.NewCallServiceClient(conn).RecordCall(t.Context(), call)
			must(t, err)
		})
	}
	return requests
}

// exportRequests returns OpenInference spans whose SDK has dropped all but the last 20 flattened messages.
func (c *longConversation) exportRequests(t *testing.T, turns []traffic.Turn) (requests []request) {
	for range len(turns) * traffic.CallsPerTurn {
		body, reply := c.next(t)
		n := len(c.messages) - 1
		start := uint64(trafficStart.Add(time.Duration(n) * time.Second).UnixNano())
		span := &tracepb.Span{
			TraceId: fmt.Appendf(nil, "%016d", n), SpanId: fmt.Appendf(nil, "%08d", n), Name: "chat",
			StartTimeUnixNano: start, EndTimeUnixNano: start + uint64(time.Second), DroppedAttributesCount: uint32(2 * (n - 20)),
		}
		set := func(key string, value any) {
			text := &commonpb.AnyValue_StringValue{StringValue: fmt.Sprint(value)}
			span.Attributes = append(span.Attributes, &commonpb.KeyValue{Key: key, Value: &commonpb.AnyValue{Value: text}})
		}
		for i := n - 20; i < n; i++ {
			set(fmt.Sprintf("llm.input_messages.%d.message.role", i), c.messages[i]["role"])
			set(fmt.Sprintf("llm.input_messages.%d.message.content", i), c.messages[i]["content"])
		}
		set("openinference.span.kind", "LLM")
		set("session.id", "long")
		set("input.value", body)
		set("llm.output_messages.0.message.role", "assistant")
		set("llm.output_messages.0.message.content", reply)
		scope := &tracepb.ScopeSpans{Spans: []*tracepb.Span{span}}
		export := &collector.ExportTraceServiceRequest{ResourceSpans: []*tracepb.ResourceSpans{{ScopeSpans: []*tracepb.ScopeSpans{scope}}}}
		requests = append(requests, func(conn *grpc.ClientConn) {
			_, err := collector.NewTraceServiceClient(conn).Export(t.Context(), export)
			must(t, err)
		})
	}
	return requests
}
