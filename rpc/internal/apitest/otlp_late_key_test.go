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

func TestALateRootContinuesAnArchivedChatInOneSession(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	root := obj{"session.id": "chat", "user.id": "ada"}
	a.ingest(spans(chatSpan(1, 2, 1, "q1", "a:r1"), testSpan(1, 1, 0, root)))
	archived := a.nodesOf(pb.NodeType_NODE_TYPE_SESSION)[0].Id
	a.archiveNow(archived)
	a.ingest(spans(chatSpan(2, 2, 1, "q1", "a:r1", "kayak", "a:r2")))
	a.ingest(spans(testSpan(2, 1, 0, root)))

	sessions := a.nodesOf(pb.NodeType_NODE_TYPE_SESSION)
	if len(sessions) != 2 {
		t.Fatalf("got %d sessions, want the archived one and its successor", len(sessions))
	}
	successor := a.nodeByID(a.nodesOf(pb.NodeType_NODE_TYPE_PROMPT)[0].SessionId).GetSession()
	if successor.Metadata["previous_session_id"] != archived || successor.Metadata["session_key"] != "chat" {
		t.Errorf("the call is in the session %v", successor)
	}
}

func TestACallJoinsNoEarlierSessionThatBeganWithItsExchange(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		start    string
		sessions int
	}{"an earlier call": {"2026-03-01T09:59:00Z", 1}, "a later call": {"2026-03-01T10:01:00Z", 2}} {
		r := start(t)
		r.record(obj{"input": say("Hello", "a:Welcome", "I have asthma"), "output": "Noted", "start_time": "2026-03-01T10:00:00Z"})
		r.record(obj{"input": "Hello", "output": "Welcome", "start_time": c.start, "session_metadata": obj{"user": "ada"}})
		if got := len(r.nodesOf(pb.NodeType_NODE_TYPE_SESSION)); got != c.sessions {
			t.Errorf("%s: got %d sessions, want %d", name, got, c.sessions)
		}
	}
}
