//test:norace-file

package apitest

import (
	"strings"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
)

func endedWith(s *tracepb.Span, message string) *tracepb.Span {
	s.Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR, Message: message}
	return s
}

func TestAnAbandonedTraceStaysSoInItsArchive(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	w := f.web(nil)
	id := strings.Repeat("01", 16)
	for _, req := range eachSpan(endedWith(chatSpan(1, 5, 0, ferryQuestion, "a:The ferry"), "CancelledError()")) {
		f.ingest(req)
	}
	w.call("GET /ui/traces/"+id, "").want(200, ">abandoned<", "status is error")
	live := f.listTraces(&pb.ListTracesRequest{})[0]
	for _, event := range []func(){func() {}, func() { f.archiveNow(live.SessionId) }} {
		event()
		got := f.listTraces(&pb.ListTracesRequest{Outcome: "abandoned"})
		if len(got) != 1 || got[0].Failed || got[0].Usage.AbandonedCalls != 1 || got[0].Usage.FailedCalls != 0 {
			t.Errorf("got %v, want one abandoned trace with its call", got)
		}
		w.call("GET /v1/traces/"+id, "").want(200, `"abandoned"`, "CancelledError()")
		w.call("GET /api/public/traces/"+id, "").want(200, `"ERROR"`, "CancelledError()")
	}
	w.call("GET /v1/traces?outcome=stopped", "").want(400, "abandoned")
}

func TestAnArchivedTraceKeepsTheQuestionOfItsLastTurn(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	w := f.web(nil)
	input := []obj{{"role": "user", "content": "Do you sell tickets?"}}
	w.record(obj{"trace_id": "t", "session_key": "k", "input": input, "output": "Yes, we do.", "end_time": langfuseTime(1)})
	input = append(input, obj{"role": "assistant", "content": "Yes, we do."}, obj{"role": "user", "content": ferryQuestion})
	w.record(obj{"trace_id": "t", "session_key": "k", "input": input, "output": ferryAnswer, "end_time": langfuseTime(2)})
	live := f.listTraces(&pb.ListTracesRequest{})[0]
	f.archiveNow(live.SessionId)
	if archived := f.listTraces(&pb.ListTracesRequest{})[0]; live.Question != ferryQuestion || archived.PromptId != live.PromptId {
		t.Errorf("got %v, and %v after archival", live, archived)
	}
}

func TestTheSendersStatusDecidesForRecordsWithoutAnOutcome(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	for _, req := range eachSpan(endedWith(chatSpan(1, 5, 0, ferryQuestion, "a:The ferry"), "CancelledError()")) {
		a.ingest(req)
	}
	// This is how the call and its span were stored below feature level 6.
	a.rewrite(a.nodesOf(stored.ResponseType), func(n *pb.Node) {
		n.Recording.Outcome = ""
		n.Recording.Call.Failed = true
	})
	a.rewrite(a.nodesOf(stored.SpanType), func(n *pb.Node) {
		n.Recording.Span.Outcome = ""
		n.Recording.Span.SentStatus = ""
		n.Recording.Span.Failed = true
	})
	w := a.browser()
	w.call("GET /v1/calls", "").want(200, `"outcome":"failed"`)
	w.call("GET /v1/traces/"+strings.Repeat("01", 16), "").want(200, `"outcome":"failed"`, `"sent_status":""`)
}

func TestAnUnansweredCallIsAbandoned(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	call := calltest.Span(1, 2, 3, obj{"gen_ai.operation.name": "chat", "gen_ai.prompt": ferryQuestion})
	for _, req := range eachSpan(call, calltest.Span(1, 3, 0, nil)) {
		a.ingest(req)
	}
	for _, event := range []func(){func() { a.checkRebuiltTraces() }, func() { a.archiveEverySession() }} {
		event()
		a.browser().wantCount("traces?outcome=abandoned", "trace_id", 1)
	}
}
