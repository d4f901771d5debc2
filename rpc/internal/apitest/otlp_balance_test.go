package apitest

import (
	"encoding/hex"
	"slices"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func agentSpanOf(calls int) obj {
	return obj{
		"gen_ai.operation.name": "invoke_agent", "user.id": "ann", "gen_ai.usage.input_tokens": 10 * calls, "gen_ai.usage.output_tokens": calls,
	}
}

//test:norace
func TestSendersReportsARemainderUntilItsCallArrives(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.ingest(spans(testSpan(1, 1, 0, agentSpanOf(2)), chatSpan(1, 2, 1, "q1", "a1")))
	finding := r.wantSenders("/ 2 1 unbalanced=1 without_price=1")[0].Findings[0]
	if got, want := finding.Example.Detail, "the span states 11 tokens more than the calls below it"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	r.ingest(spans(chatSpan(1, 3, 1, "q2", "a2")))
	r.wantSenders("/ 3 2 without_price=2")
}

func TestASpanKeepsItsStatedTokens(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.ingest(spans(testSpan(1, 1, 0, agentSpanOf(1)), chatSpan(1, 2, 1, "q", "a")))
	hasTokens := func(n *pb.Node) bool { return n.Recording.Span.StatedUsage != nil }
	if !slices.ContainsFunc(r.nodesOf(pb.NodeType_NODE_TYPE_SPAN), hasTokens) {
		t.Error("no span has stated tokens")
	}
}

func TestAUserWithOnlyAWaitingSpanIsErased(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	root := testSpan(1, 1, 0, obj{"user.id": dave})
	f.ingest(spans(root))
	f.eraseNow(&pb.EraseRequest{User: dave})
	if n := f.pendingNodes(); n != 0 {
		t.Errorf("%d parts of trace %s still wait", n, hex.EncodeToString(root.TraceId))
	}
	if rejected, _, err := f.tryExport(spans(chatSpan(1, 2, 1, "zebra", "ok"))); rejected != 1 || err != nil {
		t.Errorf("%d late calls were rejected, want 1: %v", rejected, err)
	}
}
