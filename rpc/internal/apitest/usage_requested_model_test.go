//test:norace-file

package apitest

import (
	"fmt"
	"html"
	"maps"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

// exchangeOfModels returns a call whose request and reply name these models. Without a reply, it has failed.
func exchangeOfModels(id, requested, answered string) obj {
	call := obj{"call_id": id, "session_key": id, "input": obj{"model": requested, "messages": []obj{{"role": "user", "content": "q" + id}}}}
	if answered == "" {
		call["error"] = "down"
	} else {
		call["model"] = answered
		call["output"] = "a" + id
	}
	return call
}

func TestFailuresAndSuccessesShareTheRequestedModel(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	w := a.browser()
	a.storeWithout(func() { w.record(exchangeOfModels("old", "gpt-4o", "gpt-4o-2024-08-06")) }, "ModelCall.service_indexed")
	for id, models := range map[string][2]string{
		"dated": {"gpt-4o", "gpt-4o-2024-08-06"}, "unstated": {"", "gpt-4o-2024-08-06"}, "failed": {"gpt-4o", ""},
		"alias": {"smart", "gpt-4o-2024-08-06"}, "pinned": {"gpt-4o-2024-05-13", "gpt-4o-2024-05-13"}, "retired": {"gpt-4o-2024-05-13", ""},
	} {
		w.record(exchangeOfModels(id, models[0], models[1]))
	}
	wantRows := func() {
		t.Helper()
		got := map[string]string{}
		for _, row := range a.usageBy("requested_model").Rows {
			got[row.Group["requested_model"]] = fmt.Sprint(row.FailedCalls, " of ", row.Calls)
		}
		if want := map[string]string{"gpt-4o": "1 of 4", "smart": "0 of 1", "gpt-4o-2024-05-13": "1 of 2"}; !maps.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	wantLists := func() {
		t.Helper()
		for model, want := range map[string]int{"gpt-4o": 4, "smart": 1, "gpt-4o-2024-05-13": 2, "gpt-4o-2024-08-06": 0} {
			w.wantCount("calls?requested_model="+model, `requested_model":"`+model, want)
			w.wantCount("calls?requested_model="+model, "response_id", want)
			w.wantCount("traces?requested_model="+model, "trace_id", want)
			w.wantCount("session-summaries?requested_model="+model, "started_at", want)
			w.wantCount("session-summaries?order_by=calls&requested_model="+model, "started_at", want)
		}
	}
	wantRows()
	wantLists()
	w.wantCount("calls?model=gpt-4o", "response_id", 1)
	calls := a.usageGauge("requested_calls", "window", "10m", "model", "gpt-4o")
	if failed := a.usageGauge("requested_failed_calls", "window", "10m", "model", "gpt-4o"); failed != 1 || calls != 4 {
		t.Errorf("the gauges have %v failures in %v calls, want 1 in 4", failed, calls)
	}
	w.page("usage?days=all", "By requested model", "requested_model=smart")
	w.page("calls?group_by=requested_model", "1 · 25")
	w.page("sessions?requested_model=smart", "qalias").without("qdated")
	a.checkRebuiltTraces()
	a.archiveEverySession()
	wantRows()
	wantLists()
	a.expireEverySession()
	wantRows()
}

func TestChangesCompareFailuresByTheRequestedModel(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordTwoDays(40, func(i int, call, _ obj) {
		switch {
		case i%4 == 0: // Spring AI names the model of a failed call "none"
			maps.Copy(call, exchangeOfModels(fmt.Sprint("c", i), "gpt-4o", ""))
			call["model"] = "none"
		case i%2 == 0:
			call["model"] = "gpt-4o-2024-08-06"
		}
	})
	if got, want := w.changesAfter(changeTime), "failures, model gpt-4o 10/20"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	link := w.page("health?" + secondDay).matches(`</span> <a href="(traces[^"]+)`)[0]
	w.page(html.UnescapeString(link), ">10 traces<")
}

func TestHealthBlamesAbandonedTracesAndFailuresOnTheirOwnModels(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordTwoDays(40, func(i int, call, _ obj) {
		switch i % 4 {
		case 0:
			call["error"] = "CancelledError()"
		case 1:
			call["error"] = "down"
		case 2:
			call["model"] = "gpt-4o-2024-08-06"
		}
	})
	if got, want := w.changesAfter(changeTime), "failures, model openai/gpt-4o 10/20"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	page := w.page("health?"+secondDay, "More abandoned traces", `found" data-chart="abandoned"`)
	links := page.matches(`</span> <a href="(traces[^"]+outcome=abandoned[^"]+)`)
	if len(links) != 1 {
		t.Fatalf("got the causes %q, want one", links)
	}
	w.page(html.UnescapeString(links[0]), ">10 traces<", "requested_model=gpt-4o")
}

func TestAbandonedCallsHaveAGaugeOfTheirOwn(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	w := a.browser()
	w.record(exchangeOfModels("answered", "gpt-4o", "gpt-4o-2024-08-06"))
	w.record(obj{"model": "gpt-4o", "input": "q", "error": "CancelledError()"})
	for name, want := range map[string]float64{"requested_calls": 2, "requested_abandoned_calls": 1, "requested_failed_calls": 0} {
		if got := a.usageGauge(name, "window", "10m", "model", "gpt-4o"); got != want {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
}
