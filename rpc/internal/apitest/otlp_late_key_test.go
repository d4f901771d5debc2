package apitest

import (
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestALateRootGivesAResentHistoryItsOwnSession(t *testing.T) {
	t.Parallel()
	r := start(t)
	turn := func(trace byte, root obj, messages ...any) {
		r.ingest(spans(chatSpan(trace, 2, 1, messages...)))
		r.ingest(spans(testSpan(trace, 1, 0, root)))
	}
	turn(1, obj{"session.id": "open", "user.id": "ada"}, "q1", "a:r1")
	turn(2, obj{"session.id": "open", "user.id": "ada"}, "q1", "a:r1", "kayak", "a:r2")
	turn(3, obj{"session.id": "secret", "user.id": "ada", "metadata.memory": "off"}, "q1", "a:r1", "kayak", "a:r2", "asthma", "a:r3")

	if sessions := r.nodesOf(pb.NodeType_NODE_TYPE_SESSION); len(sessions) != 2 {
		t.Errorf("got %d sessions, want one for each key", len(sessions))
	}
	if prompts := r.nodesOf(pb.NodeType_NODE_TYPE_PROMPT); len(prompts) != 5 {
		t.Errorf("got %d prompts, want two in the first session and three in the second", len(prompts))
	}
	r.web(nil).call("POST /v1/recall", `{"user": "ada", "q": "kayak asthma"}`).want(200, "kayak").without("asthma")
}
