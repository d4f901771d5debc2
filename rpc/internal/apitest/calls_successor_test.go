//test:norace-file

package apitest

import (
	"slices"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

func TestPreviousCallIDContinuesAClosedSession(t *testing.T) {
	t.Parallel()
	r := start(t, guarded(t, "mask"))
	closeSession := func(id string) {
		must[*pb.Session](t)(r.CloseSession(r.ctx(), &pb.CloseSessionRequest{SessionId: id}))
	}
	first := r.record(obj{"session_key": "k", "call_id": "c1", "input": say("s:be brief", planted, "a:yes", "forget this"), "output": say(callsTools("t1"))})
	if _, err := r.DeleteNode(r.ctx(), &pb.DeleteNodeRequest{NodeId: first.PromptId}); err != nil {
		t.Fatal(err)
	}
	closeSession(first.SessionId)
	next := obj{"session_key": "k", "call_id": "c2", "previous_call_id": "c1", "input": say(toolResult("t1", "found")), "output": "done"}
	second := r.record(next)
	if again := r.record(next); again.ResponseId != second.ResponseId || second.SessionId == first.SessionId {
		t.Errorf("the call gave %v, and its retry %v", second, again)
	}
	closeSession(second.SessionId)
	third := r.record(obj{"call_id": "c3", "previous_call_id": "c2", "input": say("s:be kind", "thanks"), "output": "bye"})
	history := append(r.contextMessages("c1"), callsTools("t1"), toolResult("t1", "found"))
	r.wantContext("c2", history...)
	if _, err := r.DeleteSession(r.ctx(), &pb.DeleteSessionRequest{SessionId: first.SessionId}); err != nil {
		t.Fatal(err)
	}
	r.wantContext(third.ResponseId, slices.Concat([]any{"s:be kind"}, history[1:], []any{"a:done", "thanks"})...)
	if !r.context("c3").Complete {
		t.Error("the context is not complete")
	}
	r.record(obj{"session_key": "other", "call_id": "c4", "previous_call_id": "c2", "input": "hi", "output": "ho"})
	r.wantContext("c4", "hi")
	r.checkState()
}

func TestACallResentWhileArchivedCountsOnce(t *testing.T) {
	t.Parallel()
	for name, send := range map[string]func(*archiveRig){
		"spans": func(a *archiveRig) {
			a.ingest(spans(chatSpan(1, 2, 1, "q", callsTools("t1")), chatSpan(1, 3, 1, "q", callsTools("t1"), toolResult("t1", "r"), "a:b"), keySpan(1, 1, 0, "k")))
		},
		"a span without a key": func(a *archiveRig) { a.ingest(spans(chatSpan(1, 2, 0, "q", "a:b"))) },
		"a call id":            func(a *archiveRig) { a.record(obj{"session_key": "k", "call_id": "c", "input": "q", "output": "b"}) },
		"no id":                func(a *archiveRig) { a.record(obj{"session_key": "k", "input": "q", "output": "b"}) },
	} {
		a := startArchiveRig(t)
		totals := func() [3]int64 {
			total := must[*pb.UsageResponse](t)(a.usage().Usage(a.ctx(), &pb.UsageRequest{})).Total
			return [3]int64{total.Calls, total.TotalTokens, total.ToolCalls}
		}
		send(a)
		want, id := totals(), a.nodesOf(pb.NodeType_NODE_TYPE_SESSION)[0].Id
		a.archiveNow(id)
		send(a)
		a.record(obj{"session_key": "other", "call_id": "c", "input": "q", "output": "b"})
		want[0]++
		for range 2 {
			a.restoreNow(id)
			send(a)
			if got := totals(); got != want {
				t.Errorf("%s: calls, tokens and tool calls are %v, want %v", name, got, want)
			}
		}
		a.checkState()
	}
}

func TestASuccessorWithAnotherUserIsNotTheFirstUsers(t *testing.T) {
	t.Parallel()
	for name, r := range map[string]*rig{"plain": start(t), "masked": start(t).redact()} {
		for _, metadata := range []obj{{"user": "ada@example.com"}, {"user": "ada@example.com"}, {}, {"user": "bob@example.com"}} {
			call := r.record(obj{"session_key": "kiosk", "input": txn.NewID(), "output": "ok", "session_metadata": metadata})
			must[*pb.Session](t)(r.CloseSession(r.ctx(), &pb.CloseSessionRequest{SessionId: call.SessionId}))
		}
		for user, want := range map[string]int{"ada@example.com": 3, "bob@example.com": 1} {
			chunks, _ := r.exportAs(&pb.ExportRequest{User: user})
			sessions := 0
			for _, chunk := range chunks {
				sessions += len(slices.DeleteFunc(chunk.Nodes, func(n *pb.Node) bool { return n.GetSession() == nil }))
			}
			if sessions != want {
				t.Errorf("%s: the export of %s has %d sessions, want %d", name, user, sessions, want)
			}
		}
	}
}
