//test:norace-file

package apitest

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func (r *rig) setPerCallPolicy() (*pb.RetentionPolicy, error) {
	policy := &pb.RetentionPolicy{Name: "month", Days: 30, AutoDelete: true, IsDefault: true, PerCall: true}
	return graphgrpc.NewArchiveServiceClient(r.conn).SetPolicy(r.ctx(), policy)
}

func noonOf(day int) time.Time { return time.Date(2025, 3, 1+day, 12, 0, 0, 0, time.UTC) }

func (r *rig) recordAt(at time.Time, call obj) *pb.RecordCallResponse {
	call["session_key"] = "k"
	call["start_time"] = at.Format(time.RFC3339)
	call["end_time"] = call["start_time"]
	return r.record(call)
}

// dailyReports returns the reports of three days of one conversation, each with two calls and a tool call.
func dailyReports(r *rig, asSpans bool) (reports []func()) {
	var history []any
	for day := range 3 {
		addSpan := func(s *tracepb.Span, second time.Duration) {
			s.StartTimeUnixNano = uint64(noonOf(day).Add(second * time.Second).UnixNano())
			s.EndTimeUnixNano = s.StartTimeUnixNano + 1000
			reports = append(reports, func() { r.ingest(spans(s)) })
		}
		id := fmt.Sprint("t", day)
		for i, exchange := range [][]any{{"question " + id, callsTools(id)}, {toolResult(id, "found "+id), "a:answer " + id}} {
			history = append(history, exchange...)
			if asSpans {
				addSpan(chatSpan(byte(day+1), byte(i+2), 1, history...), time.Duration(i+1))
				continue
			}
			call := obj{"input": say(history[:len(history)-1]...), "output": say(exchange[1])}
			reports = append(reports, func() { r.recordAt(noonOf(day), call) })
		}
		if asSpans {
			addSpan(keySpan(byte(day+1), 1, 0, "k"), 0)
		}
	}
	return reports
}

func TestRolloverGivesEachDayASessionInAnyOrder(t *testing.T) {
	t.Parallel()
	for seed := range uint64(24) {
		r := start(t)
		if seed%3 == 0 {
			r = r.redact()
		}
		must[*pb.RetentionPolicy](t)(r.setPerCallPolicy())
		reports := dailyReports(r, seed%4 > 0)
		for _, i := range rand.New(rand.NewPCG(seed, 0)).Perm(2 * len(reports)) {
			reports[i/2]()
		}
		total := must[*pb.UsageResponse](t)(r.usage().Usage(r.ctx(), &pb.UsageRequest{SessionKey: "k"})).Total
		if n := len(r.nodesOf(pb.NodeType_NODE_TYPE_SESSION)); total.Calls != 6 || total.ToolCalls != 3 || n != 3 {
			t.Errorf("seed %d: got %d calls, %d tool calls and %d sessions, want 6, 3 and 3", seed, total.Calls, total.ToolCalls, n)
		}
		for _, c := range must[*pb.ListCallsResponse](t)(r.usage().ListCalls(r.ctx(), &pb.ListCallsRequest{})).Calls {
			at := c.StartTime.AsTime()
			if day := r.nodeByID(c.SessionId).GetRecording().GetRollover().GetDay(); day != at.Format(time.DateOnly) {
				t.Errorf("seed %d: a call of %v is in the session of %q", seed, at, day)
			}
			if got := len(r.contextMessages(c.ResponseId)); got/4 != at.Day()-1 {
				t.Errorf("seed %d: a call of %v saw %d messages", seed, at, got)
			}
		}
		r.checkState()
	}
}

func TestRolloverLetsAContextAndAThreadOutliveTheirFirstDay(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	first := a.recordAt(noonOf(0), obj{"call_id": "c1", "input": "hi", "output": "ho"})
	a.putCheckpoints(checkpointOf("k", "1", "one"))
	must[*pb.RetentionPolicy](t)(a.setPerCallPolicy())
	a.putCheckpoints(checkpointOf("k", "2", "two"))
	updated := func() time.Time { return a.nodeByID(first.SessionId).GetSession().UpdatedAt.AsTime() }
	before := updated()
	a.recordAt(noonOf(1), obj{"call_id": "c2", "previous_call_id": "c1", "input": "more", "output": "yes"})
	a.putCheckpoints(checkpointOf("k", "3", "three"))
	if !updated().Equal(before) {
		t.Error("the second day restarted the period of the first")
	}
	a.archiveNow(first.SessionId)
	a.wantContext("c2", "hi", "a:ho", "more")
	a.wantCheckpoints("k", "3 three", "2 two", "1 one")
	a.checkState()
}

func TestRolloverKeepsATraceAndAToolCallWholeAtMidnight(t *testing.T) {
	t.Parallel()
	r := start(t)
	must[*pb.RetentionPolicy](t)(r.setPerCallPolicy())
	midnight := noonOf(0).Add(12 * time.Hour)
	first := r.recordAt(midnight.Add(-time.Second), obj{"trace_id": "a1", "input": "q", "output": say(callsTools("t"))})
	result := r.recordAt(midnight, obj{"input": say("q", callsTools("t"), toolResult("t", "r")), "output": "done"})
	traced := r.recordAt(midnight, obj{"trace_id": "a1", "input": "check", "output": "fine"})
	next := r.recordAt(midnight, obj{"input": "next", "output": "yes"})
	if result.SessionId != first.SessionId || traced.SessionId != first.SessionId || next.SessionId == first.SessionId {
		t.Errorf("got the sessions %s, %s, %s and %s, want only the last to differ", first.SessionId, result.SessionId, traced.SessionId, next.SessionId)
	}
}

func TestRolloverGivesALateUserTheThreadAndTheEarlierDays(t *testing.T) {
	t.Parallel()
	r := start(t).redact()
	must[*pb.RetentionPolicy](t)(r.setPerCallPolicy())
	r.putCheckpoints(checkpointOf("k", "1", "one"))
	for day, metadata := range []obj{{}, {}, {"user_id": "ada@example.com"}} {
		r.recordAt(noonOf(day), obj{"input": fmt.Sprint("q", day), "output": "a", "session_metadata": metadata})
	}
	stream, err := graphgrpc.NewGraphTransferServiceClient(r.conn).Export(r.ctx(), &pb.ExportRequest{User: "ada@example.com"})
	sessions := map[string]bool{}
	for err == nil {
		var page *pb.ExportResponse
		page, err = stream.Recv()
		for _, n := range page.GetNodes() {
			sessions[n.SessionId] = true
		}
	}
	if len(sessions) != 4 {
		t.Errorf("the user has %d sessions (%v), want three days and the thread", len(sessions), err)
	}
}

func TestWhyAndQuarantinesFollowAResentAnswerAcrossDays(t *testing.T) {
	t.Parallel()
	for _, archived := range []bool{false, true} {
		for _, order := range [][]int{{0, 1, 2, 3}, {3, 1, 0, 2}} {
			a := startArchiveRig(t)
			must[*pb.RetentionPolicy](t)(a.setPerCallPolicy())
			days := []obj{
				{"input": "q", "output": "zebra", "documents": []obj{{"source": "zoo.md", "text": "stripes"}}},
				{"input": "unrelated", "output": "fine"},
				{"input": say("q", "a:zebra", "more"), "output": "two"},
				{"input": say("more", "a:two", "again"), "output": "three"},
			}
			answers := make([]string, len(days))
			for _, day := range order {
				answers[day] = a.recordAt(noonOf(day), days[day]).ResponseId
			}
			if archived {
				a.archiveEverySession()
			}
			w := a.web(nil)
			w.call("GET /v1/nodes/"+answers[3]+"/provenance", "").want(200, "resent_from", "zoo.md").without(answers[1])
			w.call("GET /v1/nodes/"+answers[0]+"/provenance?direction=downstream", "").want(200, answers[3]).without(answers[1])
			if got := a.quarantineSource("zoo.md"); got.Affected.Responses != 1 || got.Inferred.Responses != 4 {
				t.Errorf("archived %t, order %v: got %v, want one answer, and as inferred two more and two copies", archived, order, got)
			}
		}
	}
}

func TestRolloverContinuesAConversationWhoseKeyArrivesOnALaterDay(t *testing.T) {
	t.Parallel()
	r := start(t)
	must[*pb.RetentionPolicy](t)(r.setPerCallPolicy())
	r.record(obj{"call_id": "c1", "input": "hi", "output": "ho", "start_time": noonOf(0).Format(time.RFC3339)})
	r.recordAt(noonOf(1), obj{"call_id": "c2", "previous_call_id": "c1", "input": "more", "output": "yes"})
	if n := len(r.nodesOf(pb.NodeType_NODE_TYPE_SESSION)); n != 2 {
		t.Errorf("got %d sessions, want one for each of two days", n)
	}
	r.wantContext("c2", "hi", "a:ho", "more")
}
