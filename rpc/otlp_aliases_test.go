package rpc

import (
	"context"
	"fmt"
	"strings"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

func (r *rig) setAliases(names *pb.Aliases) error {
	_, err := graphgrpc.NewTraceServiceClient(r.conn).SetAliases(r.ctx(), names)
	return err
}

// chatSpanWith returns a call below the span 9, with further attributes.
func chatSpanWith(attributes obj) *tracepb.Span {
	s := chatSpan(1, 2, 9, "q", "a:r")
	s.Attributes = append(s.Attributes, testSpan(1, 2, 9, attributes).Attributes...)
	return s
}

func TestOTLPAliasesAreMaskedAndStillSelect(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, on("masker", func(_ context.Context, c *sdk.Call) error {
		for name := range c.Texts() {
			if c.Hook.Before() && strings.Contains(name, "user_id") {
				c.Set(name, "[mail]")
			}
		}
		return nil
	}))))
	if err := r.setAliases(&pb.Aliases{User: []string{"customer"}, Session: []string{"ticket"}}); err != nil {
		t.Fatal(err)
	}
	r.ingest(spans(chatSpanWith(obj{"shop.ticket": "t", "metadata": obj{"customer": dave}, "llm.invocation_parameters": obj{"user": dave}})))
	r.wantQuestions(&pb.ListTracesRequest{User: dave, SessionKey: "t"}, "q")
	if _, nodes, _ := r.export(); strings.Contains(fmt.Sprint(nodes), dave) {
		t.Errorf("not masked: %v", nodes)
	}
}

func TestOTLPAliasesOfSessionsNeedFeatureLevel4(t *testing.T) {
	t.Parallel()
	r := startOtherCluster(t, 3)
	wantRefusal(t, r.setAliases(&pb.Aliases{User: []string{"customer"}}), codes.FailedPrecondition, "FEATURE_LEVEL", "cluster finalize")
	r.ingest(spans(chatSpanWith(obj{"x.session_id": "s", "x.user_id": "ann"})))
	if got := r.nodesOf(pb.NodeType_NODE_TYPE_SESSION)[0].GetSession().Metadata; got["session_key"] != "" || got["user_id"] != "ann" {
		t.Errorf("the session has %v, want only the user", got)
	}
}

func TestOTLPAStatedUserOutranksAKeyOwnerBelowIt(t *testing.T) {
	t.Parallel()
	call, parent := chatSpanWith(obj{"x.api_key.user_id": "owner", "x.session_id": "run"}), keySpan(1, 9, 0, "k")
	for _, requests := range [][]proto.Message{{spans(call, parent)}, eachSpan(parent, call)} {
		r := start(t)
		r.ingest(requests...)
		r.wantQuestions(&pb.ListTracesRequest{User: "ann", SessionKey: "k"}, "q")
	}
}

func TestOTLPACallTakesTheAnswerOfItsParent(t *testing.T) {
	t.Parallel()
	call := testSpan(1, 2, 3, obj{"gen_ai.operation.name": "chat", "gen_ai.input.messages": say("q")})
	for _, c := range []struct {
		parent obj
		want   string
	}{
		{obj{"openinference.span.kind": "CHAIN", "output.value": obj{"replies": say("a:r")}}, "r"},
		{obj{"gen_ai.operation.name": "invoke_agent", "gen_ai.output.messages": say("a:r")}, "r"},
		{obj{"openinference.span.kind": "AGENT", "output.value": "r"}, "r"},
		{obj{"openinference.span.kind": "CHAIN", "output.value": "rewritten"}, ""},
	} {
		parent := testSpan(1, 3, 0, c.parent)
		for order, requests := range [][]proto.Message{{spans(call, parent)}, eachSpan(call, parent), eachSpan(parent, call)} {
			r := start(t)
			r.ingest(requests...)
			if got := r.nodesOf(pb.NodeType_NODE_TYPE_RESPONSE); len(got) != 1 || got[0].GetResponse().Content != c.want {
				t.Errorf("%v in order %d: got %v, want %q", c.parent, order, got, c.want)
			}
		}
	}
}

func TestOTLPAToolCallTakesItsIDFromTheRawReplyBelow(t *testing.T) {
	t.Parallel()
	r := start(t)
	call := testSpan(1, 2, 0, obj{"gen_ai.operation.name": "chat", "gen_ai.prompt": "q", "gen_ai.completion.0.function_call.name": "find"})
	raw := testSpan(1, 3, 2, obj{"llm.openai.choices": "[{'message': {'role': 'assistant', 'tool_calls': [{'id': 'c', 'name': 'find'}]}}]"})
	raw.Name = "raw_gen_ai_request"
	r.ingest(spans(call, raw))
	if got := r.nodesOf(pb.NodeType_NODE_TYPE_TOOL_INVOCATION); len(got) != 1 || got[0].Recording.ToolCallId != "c" {
		t.Errorf("got %v, want one invocation with the id c", got)
	}
}
