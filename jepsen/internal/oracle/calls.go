package oracle

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/google/go-cmp/cmp"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/rawcall"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	callsPerConversation = 4
	tokensPerCall        = 7
)

// A conversation is the acknowledged model calls of one session key. Each call resends the earlier messages.
type conversation struct {
	key   string
	calls []modelCall
	// texts alternate between user and assistant.
	texts []string
}

type modelCall struct {
	id string
	// trace is the id of the trace that reported the call, or empty for RecordCall.
	trace string
}

// modelCall continues the newest conversation or begins another, with RecordCall or over OTLP.
func (w *Writer) modelCall() *Operation {
	sent := modelCall{id: fmt.Sprintf("%s-%d-call", w.name, w.count)}
	c := &conversation{key: sent.id + "s"}
	if all := w.model.conversations; len(all) > 0 && len(all[len(all)-1].calls) < callsPerConversation {
		c = all[len(all)-1]
	}
	texts := append(slices.Clone(c.texts), "Q "+w.text(), "A "+w.text())
	done := func() {
		if len(c.calls) == 0 {
			w.model.conversations = append(w.model.conversations, c)
		}
		c.calls = append(c.calls, sent)
		c.texts = texts
	}
	request := callRequest(c.key, sent.id, texts)
	if w.chance(50) {
		return call("RecordCall", recordCall, request, func(*graphpb.RecordCallResponse) { done() })
	}
	spans := rawcall.Spans(request, tokensPerCall)
	sent.trace = hex.EncodeToString(spans[0].TraceId)
	return call("OTLP", exportSpans, spans, func(*emptypb.Empty) { done() })
}

func callRequest(key, id string, texts []string) *graphpb.RecordCallRequest {
	var messages []*structpb.Value
	for i, text := range texts {
		messages = append(messages, structpb.NewStructValue(&structpb.Struct{Fields: map[string]*structpb.Value{
			"role":    structpb.NewStringValue([]string{"user", "assistant"}[i%2]),
			"content": structpb.NewStringValue(text),
		}}))
	}
	last := len(messages) - 1
	return &graphpb.RecordCallRequest{
		SessionKey: key, CallId: id,
		Input:  structpb.NewListValue(&structpb.ListValue{Values: messages[:last]}),
		Output: messages[last],
		Usage:  &structpb.Struct{Fields: map[string]*structpb.Value{"prompt_tokens": structpb.NewNumberValue(tokensPerCall)}},
	}
}

func recordCall(c client, ctx context.Context, r *graphpb.RecordCallRequest, o ...grpc.CallOption) (*graphpb.RecordCallResponse, error) {
	return graphgrpc.NewCallServiceClient(c.(rawcall.Client)).RecordCall(ctx, r, o...)
}

func exportSpans(c client, ctx context.Context, spans []*tracepb.Span, o ...grpc.CallOption) (*emptypb.Empty, error) {
	return &emptypb.Empty{}, rawcall.Export(ctx, c.(rawcall.Client), spans, o...)
}

// contexts checks that each call has its exact messages and its spans, in one session, whose id it returns.
func (v Verifier) contexts(ctx context.Context, c *conversation) (session string, err error) {
	conn := v.Graph.(rawcall.Client)
	for i, sent := range c.calls {
		reply, err := graphgrpc.NewCallServiceClient(conn).GetContext(ctx, &graphpb.GetContextRequest{ResponseId: sent.id})
		if err != nil {
			return "", fmt.Errorf("%w: call %s: %w", ErrLost, sent.id, err)
		}
		var got []string
		for _, message := range append(reply.GetMessages(), reply.GetOutput()) {
			got = append(got, message.GetFields()["content"].GetStringValue())
		}
		if diff := cmp.Diff(c.texts[:2*i+2], got); diff != "" {
			return "", fmt.Errorf("%w: context of %s (-want +got):\n%s", ErrLost, sent.id, diff)
		}
		if i > 0 && session != reply.GetSessionId() {
			return "", fmt.Errorf("%w: key %s has the sessions %s and %s", ErrSurplus, c.key, session, reply.GetSessionId())
		}
		session = reply.GetSessionId()
		if sent.trace == "" {
			continue
		}
		trace, err := graphgrpc.NewTraceServiceClient(conn).GetTrace(ctx, &graphpb.GetTraceRequest{TraceId: sent.trace})
		if err != nil {
			return "", fmt.Errorf("%w: trace of %s: %w", ErrLost, sent.id, err)
		}
		if len(trace.GetSpans()) != 2 {
			return "", fmt.Errorf("%w: want two spans for %s, got %v", ErrLost, sent.id, trace)
		}
	}
	return session, nil
}

// conversation also checks that each message is stored once and each call counted once. It adds the ids that the
// server chose to the model.
func (v Verifier) conversation(ctx context.Context, m *model, c *conversation) error {
	session, err := v.contexts(ctx, c)
	if err != nil {
		return err
	}
	nodes, err := receive.All(v.Graph.StreamQuery(ctx, &graphpb.QueryRequest{SessionId: &session}))
	if err != nil {
		return fmt.Errorf("read the session of %s: %w", c.key, err)
	}
	m.opened[session] = true
	var got []string
	for _, n := range nodes {
		m.recorded[n.GetId()] = true
		if n.GetId() != session {
			m.created[n.GetId()] = true
			got = append(got, n.GetPrompt().GetContent()+n.GetResponse().GetContent())
		}
	}
	slices.Sort(got)
	if diff := cmp.Diff(slices.Sorted(slices.Values(c.texts)), got); diff != "" {
		return fmt.Errorf("%w: messages of %s (-want +got):\n%s", ErrSurplus, c.key, diff)
	}
	usage, err := graphgrpc.NewUsageServiceClient(v.Graph.(rawcall.Client)).Usage(ctx, &graphpb.UsageRequest{SessionId: session})
	if err != nil {
		return fmt.Errorf("usage of %s: %w", c.key, err)
	}
	calls := int64(len(c.calls))
	if total := usage.GetTotal(); total.GetCalls() != calls || total.GetPromptTokens() != calls*tokensPerCall {
		return fmt.Errorf("%w: %s has %d calls, and the usage %v", errCounts, c.key, calls, total)
	}
	return nil
}
