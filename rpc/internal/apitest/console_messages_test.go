//test:norace-file

package apitest

import (
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func TestConsoleReadsOnlyAModelsTextAsMarkdown(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordChat("chat", "c0", "2*3*4|CALL")
	w.recordChat("chat", "c1", "2*3*4|CALL|RESULT|A **product**")
	w.submit("datasets", "dataset", "d")
	w.call("POST /v1/dataset-items", `{"dataset":"d","id":"i","source_response_id":"c1"}`).want(200)
	for _, path := range []string{"sessions/chat", "traces/c1", "review", "dataset-items/i"} {
		w.page(path, `"plain">2*3*4<`, "<code>RESULT<", "<strong>product").without("<em>")
	}
	w.page("datasets/d", "2*3*4", "product").without("RESULT")
}

func TestConsoleComparesWholeAnswers(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.submit("datasets", "dataset", "d")
	w.call("POST /v1/dataset-items", `{"dataset":"d","id":"i","input":"q","expected_output":"__init__"}`).want(200)
	w.call("POST /v1/calls:aside", `{"call_id":"old","agent":"judge","model":"m"}`).want(200)
	recorded := w.record(obj{"call_id": "new", "input": "q", "output": "a"}).ResponseId
	for _, run := range []string{"old", "new"} {
		result := obj{
			"item_id": "i", "call_ids": []string{run}, "output": strings.Repeat("A step.\n", 3000) + "ends " + run,
			"scores": obj{"good": run == "old"}, "score_reasons": obj{"good": "<i>it is " + run},
		}
		w.call("POST /v1/dataset-runs", message.JSONText(obj{"run": obj{"id": run, "name": run, "dataset": "d"}, "items": []obj{result}})).want(200)
	}
	page := w.page("dataset-results?baseline=old&candidate=new", "__init__", "\nends old<", "\nends new<", "ends new</ins>", "&lt;i&gt;it is new")
	if got := page.matches(`href="context/([^"]*)`); len(got) != 1 || got[0] != recorded {
		t.Errorf("links to the contexts %q, want only %s", got, recorded)
	}
	w.call("POST /v1/dataset-runs", `{"run":{"id":"empty","name":"empty","dataset":"d"}}`).want(200)
	w.page("dataset-results?baseline=old&candidate=empty", "Not run")
}

func TestConsoleFoldsTheInternalCallsOfASession(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	const question = "When is the next ferry?"
	record := func(key, trace string, input any, output string) {
		w.record(obj{"session_key": key, "trace_id": trace, "input": input, "output": output})
	}
	record("rewrite", "t1", "Make a search query: "+question, "timetable")
	record("rewrite", "t1", question, "It leaves at noon from the pier.")
	w.page("sessions", question).without("Make a search")
	w.page("sessions/rewrite", `<h1 dir="auto">`+question, "<b>Work<", "Turns</dt><dd>1<").without("Continues without").
		wantProse(question, "Make a search query: "+question, "timetable", "It leaves at noon from the pier.")

	record("turns", "t2", "q1", "a1")
	record("turns", "t2", say("q1", "a:a1", "q2"), "a2")
	w.page("sessions/turns").without("<b>Work<").wantProse("q1", "a1", "q2", "a2")

	record("ada", "batch", "walnut", "a")
	record("bob", "batch", "almond", "b")
	record("bob", "batch", "pecan", "c")
	w.page("sessions/ada").wantNuts("walnut")
	w.page("sessions/bob").wantNuts("almond pecan")
}

func TestConsoleSetsRecordedTextFromRightToLeftOnEveryPage(t *testing.T) {
	t.Parallel()
	const text = "iPhone 15 مشمول بالضمان"
	w := startNow(t).browser()
	call := w.record(obj{"input": text, "output": text, "session_metadata": obj{"user": "ada"}})
	w.postJSON("/v1/scores", obj{"response_id": call.ResponseId, "name": "good", "value": 0, "comment": text})
	item := w.submit("datasets?call="+call.ResponseId, "dataset", "cases", "expected", text).want(200).Request.URL.Path
	for _, page := range []string{
		"health", "traces", "traces/" + call.ResponseId, "review", "sessions", "sessions/" + call.SessionId, "sessions/" + call.SessionId + "/graph",
		"calls", "scores", "context/" + call.ResponseId, "why/" + call.ResponseId, "quarantines?node_id=" + call.PromptId,
		"datasets/cases", strings.TrimPrefix(item, "/ui/"), strings.TrimPrefix(item, "/ui/") + "/edit",
	} {
		main := w.page(page, text)
		_, main.text, _ = strings.Cut(main.text, "<main")
		for _, tags := range main.matches(`((?:<[^<>]*>)+)\s*` + text) {
			if !strings.Contains(tags, `dir="rtl"`) {
				t.Errorf("%s has it in %s", page, tags)
			}
		}
	}
}
