//test:norace-file

package rpc

import (
	"context"
	"fmt"
	"strings"
	"testing"

	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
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

func TestOTLPAliasesOfModelsCostsAndSpansNeedFeatureLevel6(t *testing.T) {
	t.Parallel()
	r := startOtherCluster(t, 5)
	names := &pb.AliasNames{Names: []string{"x"}}
	for _, req := range []*pb.Aliases{{Model: names}, {Cost: names}, {NotACall: names}} {
		wantRefusal(t, r.setAliases(req), codes.FailedPrecondition, "FEATURE_LEVEL", "level 6")
	}
	if err := r.setAliases(&pb.Aliases{User: []string{"customer"}, Model: &pb.AliasNames{}}); err != nil {
		t.Errorf("a request that only clears a list: %v", err)
	}
}

func TestOTLPAliasesCorrectLaterSpansAndOutlastAnOlderClient(t *testing.T) {
	t.Parallel()
	r := start(t)
	list := func(name string) *pb.AliasNames { return &pb.AliasNames{Names: []string{name}} }
	for _, req := range []*pb.Aliases{{Model: list("upstream"), Cost: list("usd"), NotACall: list("lookup")}, {User: []string{"customer"}}} {
		if err := r.setAliases(req); err != nil {
			t.Fatal(err)
		}
	}
	lookup := chatSpan(1, 3, 9, "other", "a:cached")
	lookup.Name = "lookup"
	r.ingest(spans(chatSpanWith(obj{"x.upstream": "gpt-4o", "x.usd": 0.5}), lookup))
	calls := r.nodesOf(pb.NodeType_NODE_TYPE_RESPONSE)
	if len(calls) != 1 || calls[0].GetResponse().Metadata.Model != "gpt-4o" || calls[0].Recording.Call.GetCost() != 0.5 {
		t.Errorf("got %v, want one call of gpt-4o that cost 0.5", calls)
	}
	if trace := r.trace(strings.Repeat("01", 16)); !strings.Contains(trace.String(), "cached") {
		t.Errorf("the trace lacks the span lookup: %v", trace)
	}
}

func TestOTLPALogRecordWithoutIDsAndItsSpanAreOneCall(t *testing.T) {
	t.Parallel()
	call := chatSpan(1, 2, 0, "q", "a:r")
	record := &logspb.LogRecord{EventName: "gen_ai.client.inference.operation.details", TimeUnixNano: call.EndTimeUnixNano, Attributes: call.Attributes}
	logs := &logscollector.ExportLogsServiceRequest{ResourceLogs: []*logspb.ResourceLogs{{ScopeLogs: []*logspb.ScopeLogs{{LogRecords: []*logspb.LogRecord{record}}}}}}
	for order, requests := range [][]proto.Message{{logs, spans(call), logs}, {spans(call), logs, logs, spans(call)}} {
		r := start(t)
		r.ingest(requests...)
		if got := r.nodesOf(pb.NodeType_NODE_TYPE_RESPONSE); len(got) != 1 {
			t.Errorf("order %d: got %v, want one call", order, got)
		}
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
