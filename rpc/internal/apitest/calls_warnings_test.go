//test:norace-file

package apitest

import (
	"strings"
	"testing"

	logspb "go.opentelemetry.io/proto/otlp/logs/v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func (r *rig) wantWarnings(call obj, want string) *pb.RecordCallResponse {
	r.t.Helper()
	reply := r.record(call)
	var reasons []string
	for _, w := range reply.Warnings {
		reasons = append(reasons, w.Reason)
	}
	if strings.Join(reasons, " ") != want {
		r.t.Errorf("got the warnings %v, want %q", reply.Warnings, want)
	}
	return reply
}

func TestRecordCallWarns(t *testing.T) {
	t.Parallel()
	r := start(t).redact()
	by := func(user, question string) obj {
		return obj{"session_key": "k", "session_metadata": obj{"user_id": user, "page": question}, "input": question, "output": "r"}
	}
	r.wantWarnings(by("ada@example.com", "q1"), "")
	r.wantWarnings(by("ada@example.com", "q2"), "")
	r.wantWarnings(by("bob@example.com", "q3"), "second_user")
	r.wantWarnings(obj{"input": "q4", "usage": obj{"prompt_tokens": 5, "completion_tokens": 1, "total_tokens": 2}}, "tokens")
	r.wantWarnings(obj{"input": "q5", "template": obj{"text": "{{a}}", "variables": obj{"a": strings.Repeat("x", 9000)}}}, "cut_by_server")
}

func TestAReportThatAHoldIgnoresWarns(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	a.ingest(spans(chatSpan(1, 2, 1, "q", callsTools("c1")), keySpan(1, 1, 0, "k")))
	call := obj{"session_key": "k", "call_id": "id", "input": "q2"}
	a.hold(a.wantWarnings(call, "").SessionId, "case 12")
	call["output"] = "late"
	a.wantWarnings(call, "held")
	a.wantPartial(spans(toolSpan(1, 3, 1, "found")), 0, "legal hold")
}

func TestACallOfAnArchivedSessionWarns(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	call := obj{"session_key": "k", "call_id": "id", "input": "q", "output": "r"}
	a.archiveNow(a.wantWarnings(call, "").SessionId)
	a.wantWarnings(call, "archived")
}

func TestAKeyThatCannotMoveItsCallWarns(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	a.ingest(spans(chatSpan(1, 3, 2, "q1", "a:r1"), chatSpan(1, 5, 4, "q2", "a:r2")), spans(keySpan(1, 2, 1, "first")))
	a.ingest(spans(keySpan(1, 4, 1, "second"))) // this key can, because the first was only provisional
	a.web(nil).call("GET /v1/session-summaries?metadata[session_key]=second", "").want(200, "q2").without("q1")

	a.hold(a.turn("held", "q", "a:r").SessionId, "case 12")
	a.ingest(spans(chatSpan(2, 7, 6, "q3", "a:r3")))
	a.wantPartial(spans(keySpan(2, 6, 0, "held")), 0, "stays in session")
}

func TestASecondSessionOfALangfuseTraceWarns(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	for _, key := range []string{"first", "first", "second"} {
		w.call("GET /v1/senders", "").want(200).without("other_session")
		w.call("POST /api/public/ingestion", `{"batch":[{"id":"e","type":"trace-create","body":{"id":"t","sessionId":"`+key+`"}}]}`).want(207)
	}
	w.call("GET /v1/senders", "").want(200, "other_session")
}

func TestAKeyOrUserForAnArchivedCallWarns(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	a.ingest(spans(chatSpan(1, 2, 1, "q1", "a:r1")), spans(chatSpan(2, 4, 3, "q2", "a:r2"), keySpan(2, 3, 0, "k")))
	for _, s := range a.nodesOf(pb.NodeType_NODE_TYPE_SESSION) {
		a.archiveNow(s.Id)
	}
	a.ingest(spans(keySpan(2, 3, 0, "k")))
	for _, late := range []obj{{"session.id": "late"}, {"user.id": "ada"}} {
		a.wantPartial(spans(testSpan(1, 1, 0, late)), 0, "stays in the archived session")
	}
}

func TestAnEvaluationOfAnArchivedCallWarns(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id := a.archiveNow(a.recordScoredCalls("k", 1).SessionId).SessionId
	evaluation := func(callID string) *logspb.LogRecord {
		fields := obj{"gen_ai.evaluation.name": "tone", "gen_ai.evaluation.score.value": 1, "gen_ai.response.id": callID}
		return &logspb.LogRecord{EventName: "gen_ai.evaluation.result", Attributes: testSpan(0, 0, 0, fields).Attributes}
	}
	a.ingest(logsOf(evaluation("not sent yet")))
	a.wantPartial(logsOf(evaluation("k0")), 0, "archive restore "+id)
	a.web(nil).call("GET /v1/senders", "").want(200, "awaits_restore")
	a.restoreNow(id)
	a.ingest(logsOf(evaluation("k0")))
}

func TestACallResentWithTheKeyOfAnotherSessionWarnsThatItStays(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.turn("taken", "q", "a:r")
	for key, want := range map[string]string{"taken": "other_session", "free": ""} {
		call := obj{"call_id": key, "input": "q " + key, "output": "r"}
		r.wantWarnings(call, "")
		call["session_key"] = key
		r.wantWarnings(call, want)
	}
}
