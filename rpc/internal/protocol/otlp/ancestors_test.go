package otlp_test

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
)

func TestACallWithTooManyAncestorsWarns(t *testing.T) {
	t.Parallel()
	start(t).wantWarning(calltest.Spans(calltest.ChatSpan(1, 3, 2, "q", "a:r"), calltest.Span(1, 2, 1, nil), calltest.Span(1, 1, 2, nil)), "ancestors")
}

// nestedSpans returns a call followed by its ancestors, of which the root has a session key.
func nestedSpans(trace byte, length int) []*tracepb.Span {
	all := []*tracepb.Span{calltest.ChatSpan(trace, 2, 0, "q", "a:r")}
	for range length - 2 {
		all = append(all, calltest.Span(trace, 1, 0, nil))
	}
	all = append(all, calltest.KeySpan(trace, 1, 0, "k"))
	for i, parent := range all[1:] {
		parent.SpanId = binary.BigEndian.AppendUint64(nil, uint64(i+1))
		all[i].ParentSpanId = parent.SpanId
	}
	return all
}

func TestLateAncestorsBeyondTheLimitWarn(t *testing.T) {
	t.Parallel()
	r := start(t)
	within := nestedSpans(1, 256)
	r.ingest(calltest.Spans(within[0]), calltest.Spans(within[1:255]...), calltest.Spans(within[255]))

	together := nestedSpans(2, 257)
	r.ingest(calltest.Spans(together[0]))
	r.wantWarning(calltest.Spans(together[1:]...), "ancestors")

	rootLast := nestedSpans(3, 300)
	r.ingest(calltest.Spans(rootLast[:150]...), calltest.Spans(rootLast[150:299]...))
	r.wantWarning(calltest.Spans(rootLast[299]), "ancestors")

	middleLast := nestedSpans(4, 300)
	r.ingest(calltest.Spans(middleLast[:150]...), calltest.Spans(middleLast[151:]...))
	r.wantWarning(calltest.Spans(middleLast[150]), "ancestors")
}

func TestACallWithoutAUserAmongSeveralWarns(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.ingest(calltest.Spans(calltest.ChatSpan(1, 3, 2, "q1", "a:r1"), calltest.Span(1, 2, 1, obj{"user.id": "ada"})),
		calltest.Spans(calltest.ChatSpan(1, 4, 1, "q2", "a:r2")))
	r.ingest(calltest.Spans(calltest.ChatSpan(1, 6, 5, "q3", "a:r3"), calltest.Span(1, 5, 1, obj{"user.id": "bob"})))
	r.wantWarning(calltest.Spans(calltest.Span(1, 1, 0, nil)), "span 0404040404040404: the trace has several users")
}

func TestOTLPAStatedUserOutranksAKeyOwnerBelowIt(t *testing.T) {
	t.Parallel()
	call := calltest.ChatSpanWith(obj{"x.api_key.user_id": "owner", "x.session_id": "run"})
	parent := calltest.KeySpan(1, 9, 0, "k")
	for _, requests := range [][]proto.Message{{calltest.Spans(call, parent)}, calltest.EachSpan(parent, call)} {
		r := start(t)
		r.ingest(requests...)
		got := txntest.Must(r.traces.ListTraces(t.Context(), &pb.ListTracesRequest{User: "ann", SessionKey: "k"}))(t)
		if len(got.Traces) != 1 || got.Traces[0].Question != "q" || got.NextPageToken != "" {
			t.Errorf("got %v, want one trace with the question q", got)
		}
	}
}

func TestOTLPACallTakesTheAnswerOfItsParent(t *testing.T) {
	t.Parallel()
	call := calltest.Span(1, 2, 3, obj{"gen_ai.operation.name": "chat", "gen_ai.input.messages": calltest.Say("q")})
	for _, c := range []struct {
		parent obj
		want   string
	}{
		{obj{"openinference.span.kind": "CHAIN", "output.value": obj{"replies": calltest.Say("a:r")}}, "r"},
		{obj{"gen_ai.operation.name": "invoke_agent", "gen_ai.output.messages": calltest.Say("a:r")}, "r"},
		{obj{"openinference.span.kind": "AGENT", "output.value": "r"}, "r"},
		{obj{"openinference.span.kind": "CHAIN", "output.value": "rewritten"}, ""},
	} {
		parent := calltest.Span(1, 3, 0, c.parent)
		for order, requests := range [][]proto.Message{{calltest.Spans(call, parent)}, calltest.EachSpan(call, parent), calltest.EachSpan(parent, call)} {
			r := start(t)
			r.ingest(requests...)
			if got := r.NodesOf(pb.NodeType_NODE_TYPE_RESPONSE); len(got) != 1 || got[0].GetResponse().Content != c.want {
				t.Errorf("%v in order %d: got %v, want %q", c.parent, order, got, c.want)
			}
		}
	}
}

func TestOTLPAToolCallTakesItsIDFromTheRawReplyBelow(t *testing.T) {
	t.Parallel()
	r := start(t)
	call := calltest.Span(1, 2, 0, obj{"gen_ai.operation.name": "chat", "gen_ai.prompt": "q", "gen_ai.completion.0.function_call.name": "find"})
	raw := calltest.Span(1, 3, 2, obj{"llm.openai.choices": "[{'message': {'role': 'assistant', 'tool_calls': [{'id': 'c', 'name': 'find'}]}}]"})
	raw.Name = "raw_gen_ai_request"
	r.ingest(calltest.Spans(call, raw))
	if got := r.NodesOf(pb.NodeType_NODE_TYPE_TOOL_INVOCATION); len(got) != 1 || got[0].Recording.ToolCallId != "c" {
		t.Errorf("got %v, want one invocation with the id c", got)
	}
}

func TestOTLPOnlyACallWithoutAReplyFailsWithItsParent(t *testing.T) {
	t.Parallel()
	parent := calltest.Span(1, 3, 0, obj{})
	parent.Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR}
	for key, want := range map[string]bool{"gen_ai.request.seed": true, "gen_ai.usage.output_tokens": false, "gen_ai.response.id": false} {
		call := calltest.Span(1, 2, 3, obj{"gen_ai.operation.name": "chat", "gen_ai.input.messages": calltest.Say("q"), key: "7"})
		r := start(t)
		r.ingest(calltest.EachSpan(call, parent)...)
		if got := r.NodesOf(pb.NodeType_NODE_TYPE_RESPONSE)[0].Recording.Call.Failed; got != want {
			t.Errorf("with %s: failed is %t, want %t", key, got, want)
		}
	}
}

func TestALongTraceKeepsItsKey(t *testing.T) {
	t.Parallel()
	count := 20_000
	if testing.Short() {
		count = 2_100 // more than a merge moves
	}
	r := start(t)
	r.Turn("k", "an earlier turn", "a:r")
	list := []*tracepb.Span{calltest.ChatSpan(1, 2, 1, "q", "a:r")}
	for i := range count {
		list = append(list, calltest.Span(1, 3, 1, obj{"openinference.span.kind": "CHAIN", "input.value": "x"}))
		list[i+1].SpanId = fmt.Appendf(nil, "%08d", i)
	}
	for some := range slices.Chunk(list, 512) {
		r.ingest(calltest.Spans(some...))
	}
	r.ingest(calltest.Spans(calltest.KeySpan(1, 1, 0, "k")))
	got := r.trace(calltest.TraceID(1))
	session := txntest.Must(r.GetSession(t.Context(), &pb.GetSessionRequest{SessionId: got.SessionId}))(t)
	if len(got.Spans) != count+2 || session.Metadata["session_key"] != "k" || session.Metadata["user_id"] != "ann" {
		t.Errorf("%d spans in %v", len(got.Spans), session)
	}
}
