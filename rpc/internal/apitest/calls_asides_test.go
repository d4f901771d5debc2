//test:norace-file

package apitest

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
)

func (r *rig) recordAside(about string) *pb.RecordAsideResponse {
	r.t.Helper()
	req := &pb.RecordAsideRequest{About: about, Agent: "replay", Model: "m", Error: "timeout"}
	return must[*pb.RecordAsideResponse](r.t)(graphgrpc.NewCallServiceClient(r.conn).RecordAside(r.ctx(), req))
}

func TestAsidesAndJudgesScoresLeaveTheirSessionAsItWas(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	w := a.web(nil)
	call := a.record(obj{"session_key": "k", "call_id": "c", "input": "q", "output": "a"})
	summary := func() *pb.SessionSummary {
		req := &pb.GetSessionSummaryRequest{SessionId: call.SessionId}
		s := must[*pb.SessionSummary](t)(graphgrpc.NewUsageServiceClient(a.conn).GetSessionSummary(a.ctx(), req))
		return &pb.SessionSummary{UpdatedAt: s.UpdatedAt, LastActivityAt: s.LastActivityAt}
	}
	w.call("POST /v1/sessions/"+call.SessionId+"/close", "{}").want(200)
	before := summary()
	w.call("PUT /v1/sessions/"+call.SessionId+"/hold", `{"reason": "case"}`).want(200)
	a.recordAside("c")
	w.call("PUT /v1/sessions/"+call.SessionId+"/hold", "{}").want(200)
	for _, about := range []string{"c", call.ResponseId, call.PromptId, call.SessionId} {
		aside := a.recordAside(about)
		if aside.SessionId != call.SessionId {
			t.Errorf("the aside about %s is in session %s, want %s", about, aside.SessionId, call.SessionId)
		}
		w.call("GET /v1/traces", "").want(200, call.ResponseId).without(aside.ResponseId)
		w.call("POST /v1/scores", `{"id": "s", "name": "n", "value": 1, "call_id": "c", "keeps_retention": true}`).want(200)
	}
	if after := summary(); !proto.Equal(before, after) {
		t.Errorf("got %v, want %v", after, before)
	}
	w.call("GET /v1/session-summaries?has_failed_step=true", "").want(200).without(call.SessionId)

	a.archiveEverySession()
	shared := a.recordAside("").SessionId
	if got := a.recordAside("c").SessionId; got != shared || got == call.SessionId {
		t.Errorf("the aside about an archived call is in session %s, want %s", got, shared)
	}
	// The first archive lacks a score that is replaced after the restore.
	w.call("POST /v1/sessions/"+call.SessionId+"/restore", "{}").want(200)
	w.call("POST /v1/scores", `{"id": "s", "name": "n", "value": 0, "comment": "later", "call_id": "c", "keeps_retention": true}`).want(200)
	a.archiveEverySession()
	w.call("POST /v1/sessions/"+call.SessionId+"/restore", "{}").want(200)
	w.call("GET /v1/scores/s", "").want(200, "later")
	a.wantCountedCalls("with asides", 8)
	period := &pb.PeriodRequest{Before: timestamppb.New(before.UpdatedAt.AsTime().AddDate(0, 0, 1))}
	health := must[*pb.HealthReport](t)(graphgrpc.NewUsageServiceClient(a.conn).GetHealth(a.ctx(), period))
	if health.Total.Usage.Calls != 1 || health.Total.Traces != 1 {
		t.Errorf("got the health %v, want one call and one trace", health.Total)
	}
}

func TestAnExperimentDoesNotChangeATraceOfProduction(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	w := a.web(nil)
	for i, c := range []struct {
		environment, traceID string
		isExperimentFirst    bool
	}{{"production", "", false}, {"", "", false}, {"production-eu", "t1", false}, {"", "t2", true}, {"production", "", true}} {
		key := fmt.Sprint("k", i)
		list := func() []*pb.TraceSummary {
			req := &pb.ListTracesRequest{SessionKey: key, ExcludeEnvironment: "experiment"}
			return must[*pb.ListTracesResponse](t)(graphgrpc.NewTraceServiceClient(a.conn).ListTraces(a.ctx(), req)).Traces
		}
		send := func(environment, output, failure string, score int) {
			call := a.record(obj{
				"session_key": key, "trace_id": c.traceID, "environment": environment, "input": "q", "output": output, "error": failure,
			})
			w.call("POST /v1/scores", fmt.Sprintf(`{"name": "n", "value": %d, "response_id": %q}`, score, call.ResponseId)).want(200)
			list() // the index applies each call in a step of its own
		}
		if c.isExperimentFirst {
			send("experiment", "earlier", "cut off", 0)
		}
		send(c.environment, "real", "", 1)
		send("experiment", "later", "cut off", 0)
		traces := list()
		if len(traces) != 1 {
			t.Fatalf("%+v: got %d traces, want 1", c, len(traces))
		}
		got := fmt.Sprintln(traces[0].Answer, traces[0].Environment, traces[0].Failed, traces[0].Usage.Scores["n"].GetMean())
		if want := fmt.Sprintln("real", c.environment, false, 1); got != want {
			t.Errorf("%+v: got %q, want %q", c, got, want)
		}
	}
}

func TestExperimentsEnterRecallAndExtractionOnlyOnRequest(t *testing.T) {
	t.Parallel()
	model := extracttest.New(t)
	r := start(t, extractingWith(model))
	w := r.web(nil)
	said := obj{"role": "user", "content": "My boots are red."}
	r.record(obj{"session_key": "k", "input": []any{said}, "output": "Nice boots."})
	r.record(obj{"session_key": "k", "environment": "experiment", "output": "Invented boots three.", "input": []any{
		said, obj{"role": "assistant", "content": "Invented boots one."}, obj{"role": "user", "content": "Invented boots two."},
	}})
	w.call("POST /v1/recall", `{"q": "boots"}`).want(200, "are red", "Nice boots").without("Invented")
	w.call("POST /v1/recall", `{"q": "boots", "include_experiments": true}`).want(200, "boots one", "boots two", "boots three")
	for i, requested := range []bool{false, true} {
		w.call("POST /v1/memories/extract", fmt.Sprintf(`{"session_key": "k", "namespace": ["n"], "include_experiments": %t}`, requested)).want(200)
		if sent := fmt.Sprint(model.Requests()[i]); strings.Contains(sent, "boots two") != requested {
			t.Errorf("with include_experiments %t, the model was sent %s", requested, sent)
		}
	}
	w.call("GET /v1/traces", "").want(200, "Nice boots").without("facts")
}

func TestATaskRecallsOnlyItsOwnExperimentTurns(t *testing.T) {
	t.Parallel()
	r := start(t)
	w := r.web(nil)
	r.record(obj{"session_key": "k", "input": "My boots are red.", "output": "Noted."})
	for _, task := range []string{"first", "second"} {
		history := []any{
			obj{"role": "user", "content": "Shared boots."},
			obj{"role": "assistant", "content": "Resent boots " + task},
			obj{"role": "user", "content": "Asked boots " + task},
		}
		r.record(obj{"session_key": "k", "environment": "experiment", "trace_id": task, "input": history, "output": "Answered boots " + task})
		r.record(obj{"session_key": "k", "environment": "experiment", "trace_id": task, "input": "Single boots " + task, "output": "Noted."})
	}
	const recall = "GET /v1/recall?q=boots&limit=50"
	for own, other := range map[string]string{"first": "second", "second": "first"} {
		w.call(recall+"&experiment_trace_ids="+own, "").
			want(200, "are red", "Shared boots", "Resent boots "+own, "Asked boots "+own, "Answered boots "+own, "Single boots "+own).
			without("boots " + other)
	}
	w.call(recall, "").want(200, "are red").without("Shared", "boots first", "boots second")
	w.call(recall+"&experiment_trace_ids=first&user=bob", "").want(200).without("boots")
	w.call(recall+strings.Repeat("&experiment_trace_ids=a", 17), "").want(400, "at most 16")
	w.call("POST /v1/recall", `{"q": "boots", "experiment_trace_ids": [""]}`).want(400, "experiment_trace_ids")
}
