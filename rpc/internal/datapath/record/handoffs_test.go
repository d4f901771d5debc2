package record_test

import (
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
)

func TestOnlyDeclaredOrInferredHandoffsHaveNoInvocation(t *testing.T) {
	r := start(t)
	for _, c := range []struct {
		tool, arguments string
		fields          obj
		handoff         bool
	}{
		{"transfer_to_billing", "{}", obj{}, false},
		{"transfer_to_billing", "{}", obj{"infer_handoffs": true}, true},
		{"transfer_to_agent", `{"agent_name": "billing"}`, obj{"infer_handoffs": true}, true},
		{"transfer_to_savings", `{"amount": 5}`, obj{"infer_handoffs": true}, false},
		{"escalate", `{"reason": "angry"}`, obj{"handoffs": obj{"escalate": "Second Line"}}, true},
	} {
		call := obj{"id": "c1", "type": "function", "function": obj{"name": c.tool, "arguments": c.arguments}}
		c.fields["input"], c.fields["output"] = "Help", obj{"role": "assistant", "tool_calls": []any{call}}
		before := r.Count(pb.NodeType_NODE_TYPE_TOOL_INVOCATION)
		r.Record(c.fields)
		if got := r.Count(pb.NodeType_NODE_TYPE_TOOL_INVOCATION) == before; got != c.handoff {
			t.Errorf("%v: hand-off = %v, want %v", c.fields, got, c.handoff)
		}
	}
	_, err := r.service.RecordCall(t.Context(), calltest.Request(t, obj{"input": "Help", "handoffs": obj{"escalate": ""}}))
	r.WantRefusal(err, graph.Invalid, "handoffs")
}

func TestAnEmbeddingCallIsOneSpanOfItsSession(t *testing.T) {
	r := start(t)
	chat := r.Turn("k", "Hello", "a:Hi")
	call := obj{"embedding": true, "session_key": "k", "trace_id": "t", "span_id": "s", "usage": obj{"prompt_tokens": 8}}
	first, again := r.Record(call), r.Record(call)
	if first.SessionId != chat.SessionId || first.ResponseId != again.ResponseId || r.Count(pb.NodeType_NODE_TYPE_SPAN) != 1 {
		t.Errorf("got %v and %v, want one span in session %s", first, again, chat.SessionId)
	}
	_, err := r.service.RecordCall(t.Context(), calltest.Request(t, obj{"embedding": true, "input": "text"}))
	r.WantRefusal(err, graph.Invalid, "embedding")
}
