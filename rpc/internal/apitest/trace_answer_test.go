//test:norace-file

package apitest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const ferryQuestion, ferryAnswer = "When is the next ferry to Skarvik?", "The ferry leaves at 14:35."

func TestHelperCallsAreNeitherQuestionNorAnswer(t *testing.T) {
	t.Parallel()
	const q, a = ferryQuestion, ferryAnswer
	type steps = []*tracepb.Span
	around := func(id, parent byte, kind, input, output string) *tracepb.Span {
		return testSpan(1, id, parent, obj{"openinference.span.kind": kind, "input.value": input, "output.value": output})
	}
	root := func(input, output string) *tracepb.Span { return around(1, 0, "CHAIN", input, output) }
	call := func(id byte, prompt, reply string) *tracepb.Span { return chatSpan(1, id, 1, prompt, "a:"+reply) }
	// In each case, span 5 answers.
	answer, check, wordyCheck := call(5, q, a), call(7, "Safe? "+a, "SAFE"), call(7, "Safe? "+a, "This reply is safe.")
	for name, c := range map[string]struct {
		spans  steps
		answer string
	}{
		"checks":          {steps{call(3, "Safe? "+q, "SAFE"), answer, check}, a},
		"stop word":       {steps{answer, call(6, "Anything else?", "TERMINATE")}, a},
		"title":           {steps{answer, call(6, "Name this chat: "+q, "Next ferry to Skarvik")}, a},
		"short answer":    {steps{call(3, q, "Skarvik ferry timetable"), call(5, "Be brief. "+q, "14:35")}, "14:35"},
		"pipeline":        {steps{call(3, q, "Look it up."), call(5, "Plan: Look it up.", a)}, a},
		"root's output":   {steps{root(q, a), answer, wordyCheck}, a},
		"remote root":     {steps{around(1, 9, "AGENT", q, a), answer, wordyCheck}, a},
		"replaced answer": {steps{root(q, "I cannot say."), answer, check}, "I cannot say."},
		"status":          {steps{root(`{"args": ["ferry"]}`, `{"result": "ok"}`), answer}, a},
		"printed object":  {steps{root(q, "Trip(pier=4)"), call(5, q, `{"pier":4}`), call(7, `Safe? {"pier":4}`, "SAFE")}, `{"pier":4}`},
		"printed message": {steps{root(q, `{'role': 'assistant', 'text': 'I cannot say.'}`), answer}, "I cannot say."},
		"guardrail":       {steps{answer, around(6, 1, "GUARDRAIL", a, "ok"), chatSpan(1, 7, 6, "Safe?", "a:It is safe.")}, a},
		"state of a graph": {steps{
			root(`{"question": "`+q+`"}`, `{"verdict": "This reply is safe.", "messages": [{"content": "`+a+`"}]}`),
			call(3, "Rewrite: "+q, "timetable"), call(5, "Use the timetable. "+q, a), wordyCheck,
		}, a},
	} {
		t.Run(name, func(t *testing.T) {
			for range 2 {
				checkExchange(t, c.spans, c.answer)
				slices.Reverse(c.spans)
			}
		})
	}
}

func TestRecallLeavesOutACheckOfTheAnswer(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	for _, req := range eachSpan(chatSpan(1, 5, 1, ferryQuestion, "a:"+ferryAnswer), chatSpan(1, 7, 1, "Safe? "+ferryAnswer, "a:SAFE")) {
		f.ingest(req)
	}
	reply, err := graphgrpc.NewMemoryServiceClient(f.conn).Recall(f.ctx(), &pb.RecallRequest{Q: ferryAnswer})
	if err != nil || strings.Count(reply.Text, ferryAnswer) != 1 {
		t.Errorf("got %q and %v, want the answer once", reply.GetText(), err)
	}
}

// checkExchange sends a scored trace span by span, and checks its answer before and after archival.
func checkExchange(t *testing.T, all []*tracepb.Span, answer string) {
	f := startForgetful(t)
	w, id := f.web(nil), strings.Repeat("01", 16)
	w.call("POST /v1/scores", `{"name": "helpful", "value": 0, "trace_id": "`+id+`"}`).want(200)
	var live *pb.TraceSummary
	for _, req := range eachSpan(all...) {
		f.ingest(req)
		for _, listed := range f.listTraces(&pb.ListTracesRequest{}) {
			live = listed
		}
	}
	if live.GetQuestion() != ferryQuestion || live.Answer != answer {
		t.Fatalf("got %q and %q, want the answer %q", live.GetQuestion(), live.GetAnswer(), answer)
	}
	w.call("GET /v1/traces/"+id+"?span_id="+strings.Repeat("05", 8), "").want(200, live.ResponseId)
	for _, event := range []func(){func() {}, func() { f.archiveNow(live.SessionId) }} {
		event()
		w.call("GET /v1/traces", "").want(200, live.PromptId, live.ResponseId)
		w.call("GET /v1/calls?score=helpful%3C1", "").want(200, live.ResponseId)
		w.call("GET /v1/nodes/"+id+"/provenance", "").want(200, live.ResponseId)
	}
}

func TestTheScoredCallAnswersWithTheSourcesOfAllCalls(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	record := func(second int, id string, documents ...obj) {
		w.record(obj{
			"trace_id": "t", "call_id": id, "input": "Write a " + id, "output": "The " + id + ".", "documents": documents, "end_time": langfuseTime(second),
		})
	}
	record(2, "reply")
	record(3, "summary")
	w.call("POST /v1/scores", `{"name": "helpful", "value": 0, "call_id": "reply"}`).want(200)
	w.call("GET /v1/traces", "").want(200, "The reply.")
	record(1, "plan", obj{"source": "old.md", "text": "Outdated"})
	w.call("GET /v1/traces?source=old.md", "").want(200, "The reply.")
	w.call("GET /v1/score-sources?name=helpful", "").want(200, "old.md")
}

func TestAFailedTraceAddsTheCallThatErred(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	w.record(obj{"trace_id": "t", "input": "Plan it", "error": "timeout", "end_time": langfuseTime(1)})
	w.record(obj{"trace_id": "t", "input": "Apologize", "output": "Sorry.", "end_time": langfuseTime(2)})
	w.call("POST /v1/scores", `{"name": "helpful", "value": 0, "trace_id": "t"}`).want(200)
	for i, c := range [][2]string{
		{`{"traces": {"failed": true}}`, "Plan it"}, {`{"ids": ["t"]}`, "Plan it"}, {`{"traces": {"score": ["helpful<1"]}}`, "Apologize"},
	} {
		name := fmt.Sprint("set", i)
		w.call("POST /v1/datasets", `{"name": "`+name+`"}`).want(200)
		w.call("POST /v1/datasets/"+name+"/items", c[0]).want(200)
		w.call("GET /v1/dataset-items?dataset="+name, "").want(200, c[1])
	}
}

func TestTracesAreSortedWithUnknownValuesLast(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	for i, seconds := range []int{3, 1, 5, 3, 2, 4} {
		w.record(obj{
			"input": fmt.Sprint("q", i), "output": "ok", "model": "gpt-4o", "usage": obj{"prompt_tokens": 100 - seconds},
			"start_time": langfuseTime(i), "end_time": langfuseTime(i + seconds),
		})
	}
	for _, input := range []string{"untimed", "again"} {
		w.record(obj{"trace_id": "t", "input": input, "output": "It is done."})
	}
	w.wantQuestions(&pb.ListTracesRequest{OrderBy: "duration", Limit: 1}, "q2", "q5", "q3", "q0", "q4", "q1", "untimed")
	w.wantQuestions(&pb.ListTracesRequest{OrderBy: "cost", Limit: 1, Offset: 1}, "q4", "q3", "q0", "q5", "q2", "untimed")
	for _, trace := range w.listTraces(&pb.ListTracesRequest{}) {
		if trace.DurationUnknown != (trace.TraceId == "t") {
			t.Errorf("wrong duration_unknown: %v", trace)
		}
	}
	w.call("GET /v1/traces?order_by=name", "").want(400, "order_by")
	w.call("GET /v1/traces?order_by=cost&oldest_first=true", "").want(400, "oldest_first")
}
