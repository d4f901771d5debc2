package rawcall

import (
	"context"
	"crypto/sha256"
	"strconv"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Spans returns a model call as a trace: the call's span, and its parent, which has the session key.
func Spans(call *pb.RecordCallRequest, tokens uint64) []*tracepb.Span {
	ids := sha256.Sum256([]byte(call.CallId))
	now := uint64(time.Now().UnixNano())
	parent := &tracepb.Span{
		TraceId: ids[:16], SpanId: ids[16:24], Name: call.CallId + "/span", StartTimeUnixNano: now, EndTimeUnixNano: now,
		Attributes: []*commonpb.KeyValue{attribute("session.id", call.SessionKey)},
	}
	child := &tracepb.Span{
		TraceId: ids[:16], SpanId: ids[24:], ParentSpanId: parent.SpanId, Name: "chat", StartTimeUnixNano: now, EndTimeUnixNano: now,
		Attributes: []*commonpb.KeyValue{
			attribute("gen_ai.operation.name", "chat"), attribute("gen_ai.response.id", call.CallId),
			attribute("gen_ai.input.messages", protojson.Format(call.Input)), attribute("gen_ai.output.messages", protojson.Format(call.Output)),
			attribute("gen_ai.usage.input_tokens", strconv.FormatUint(tokens, 10)),
		},
	}
	return []*tracepb.Span{child, parent}
}

func attribute(key, value string) *commonpb.KeyValue {
	return &commonpb.KeyValue{Key: key, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: value}}}
}

// Export sends spans as an exporter does, without an idempotency key. A partial success is an error.
func Export(ctx context.Context, conn grpc.ClientConnInterface, spans []*tracepb.Span, o ...grpc.CallOption) error {
	request := &collector.ExportTraceServiceRequest{ResourceSpans: []*tracepb.ResourceSpans{{ScopeSpans: []*tracepb.ScopeSpans{{Spans: spans}}}}}
	reply, err := collector.NewTraceServiceClient(conn).Export(metadata.NewOutgoingContext(ctx, metadata.MD{}), request, o...)
	if partial := reply.GetPartialSuccess(); partial != nil {
		return status.Errorf(codes.InvalidArgument, "partial success: %v", partial)
	}
	return err
}
