//test:norace-file

package apitest

import (
	"context"
	"fmt"
	"html"
	"regexp"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

func TestConsoleFiguresLinkToTheirCalls(t *testing.T) {
	t.Parallel()
	const text = `<i>a&b=c</i> +#`
	r := start(t)
	for i := range 6 {
		must[*pb.RecordCallResponse](t)(r.calls().RecordCall(r.ctx(), callRequest(t, obj{
			"session_key": fmt.Sprint(i), "input": "q", "model": []string{text, ""}[i%2], "release": []string{text, "", ""}[i%3],
			"error": []string{"", fmt.Sprint(text, i)}[i/4], "metadata": obj{"route": []string{text, "b"}[i/5]},
			"output": obj{"role": "assistant", "tool_calls": []any{obj{"id": "t", "function": obj{"name": text, "arguments": text}}}},
		})))
	}
	w := r.browser()
	counts := regexp.MustCompile(`href="((?:tool-)?calls\?[^"]*)"(?:>| title.*\n.*</svg></td><td class="number">)(\d+)(?:<| failed| ·)`)
	for _, page := range []string{
		"usage?days=all", "sessions?order_by=cost", "calls?group_by=error", "calls?group_by=release&without=model", "calls?group_by=minute",
		"calls?group_by=call_metadata.route&failed=1", "calls?group_by=session", "tool-calls?group_by=tool",
	} {
		links := counts.FindAllStringSubmatch(w.page(page).without("<i>").text, -1)
		if len(links) == 0 {
			t.Errorf("%s has no figure with a link", page)
		}
		for _, link := range links {
			list := w.page(html.UnescapeString(link[1])).without("<i>")
			if got := fmt.Sprint(strings.Count(list.text, "data-item")); got != link[2] {
				t.Errorf("%s: the figure %s links to %s calls at %s", page, link[2], got, link[1])
			}
		}
	}
	for query, message := range map[string]string{"after=soon": "after &#34;soon&#34;: want RFC 3339", "order_by=size": "latency", "score=a%3C": "condition"} {
		w.call("GET /ui/calls?"+query, "").want(400, message)
	}
}

func TestFailuresOfModelsAndToolsAreRankedTogether(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.record(obj{"release": "v1", "input": "q", "error": "rate limit"})
	for i := range 3 {
		r.record(obj{"release": "v2", "call_id": fmt.Sprint("fine", i), "input": "q", "output": "a"})
	}
	for i := range 2 {
		use := obj{"role": "assistant", "content": []any{obj{"type": "tool_use", "id": "t", "name": "pay", "input": obj{}}}}
		result := obj{"role": "user", "content": []any{obj{"type": "tool_result", "tool_use_id": "t", "is_error": true, "content": "gateway down"}}}
		question := obj{"role": "user", "content": "q"}
		r.record(obj{"release": "v3", "session_key": fmt.Sprint(i), "input": []any{question}, "output": use})
		r.record(obj{"release": "v2", "session_key": fmt.Sprint(i), "input": []any{question, use, result}, "output": "sorry"})
	}
	w := r.browser()
	for path, names := range map[string][]string{
		"/v1/usage?group_by=error&failed=true&order_by=failures": {"gateway down", "rate limit"},
		"/ui/calls?group_by=error":                               {"gateway down", "rate limit"},
		"/ui/calls?group_by=release&order_by=failures":           {">v3<", ">v1<", ">v2<"},
		"/ui/calls?group_by=release":                             {">v2<", ">v3<", ">v1<"},
	} {
		rest := w.call("GET "+path, "").want(200).text
		for _, name := range names {
			_, after, found := strings.Cut(rest, name)
			if !found {
				t.Errorf("%s does not list %q in this order", path, names)
			}
			rest = after
		}
	}
	w.page("tool-calls?error=gateway+down&failed=1&order_by=failures").want(200, "pay")
}

func TestASearchThatStopsEarlySaysSoAndGoesOn(t *testing.T) {
	t.Parallel()
	r := start(t)
	tool := func(id int, arguments string) any {
		return obj{"id": fmt.Sprint(id), "function": obj{"name": "shell", "arguments": arguments}}
	}
	r.record(obj{"session_key": "k", "input": "first", "output": obj{"role": "assistant", "tool_calls": []any{tool(0, `"needle"`)}}})
	for call := range 21 { // more than a budget can read
		var tools []any
		for i := range 100 {
			tools = append(tools, tool(100*call+i+1, `"hay"`))
		}
		r.record(obj{"session_key": "k", "input": fmt.Sprint(call), "output": obj{"role": "assistant", "tool_calls": tools}})
	}
	w := r.browser()
	w.call("GET /v1/tool-invocations?contains=needle&order_by=latency", "").want(200, "stopped_early").without("shell")
	first := w.page("tool-calls?contains=needle&order_by=latency").want(200, "The search stopped early").without("No call matches")
	next := regexp.MustCompile(`rel="next" href="/ui/([^"]*)"`).FindStringSubmatch(first.text)
	if next == nil {
		t.Fatal("the empty page has no link to the next")
	}
	w.page(html.UnescapeString(next[1])).want(200, "shell").without("stopped early")
}

func TestAPluginCanNarrowTheListOfCalls(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, on("narrow", func(_ context.Context, c *sdk.Call) error {
		if c.Hook == sdk.BeforeQuery {
			c.Set("filters.content", "apples")
		}
		return nil
	}))))
	for _, answer := range []string{"apples", "pears"} {
		r.response(r.prompt(r.session().Id, "?").Id, answer)
	}
	r.browser().call("GET /v1/calls", "").want(200, "apples").without("pears")
}

// usageGauge returns a usage gauge once the index has caught up. A scrape alone waits only briefly for that.
func (r *rig) usageGauge(name string, labels ...string) float64 {
	r.t.Helper()
	must[*pb.UsageResponse](r.t)(r.usage().Usage(r.ctx(), &pb.UsageRequest{}))
	return r.metric("memory_graph_usage_"+name, labels...)
}

func TestUsageGaugesHaveBoundedLabels(t *testing.T) {
	t.Parallel()
	r := start(t)
	w := r.browser()
	for i := range 25 {
		w.call("POST /v1/calls", fmt.Sprintf(`{"model": "m%02d", "input": "q", "error": "timeout"}`, i)).want(200)
	}
	w.call("POST /v1/calls", `{"model": "gpt-4o", "input": "q", "output": "a", "usage": {"prompt_tokens": 1000}}`).want(200)
	for _, window := range []string{"10m", "all"} {
		gauge := func(name, model string) float64 {
			return r.usageGauge(name, "tenant", "default", "window", window, "model", model)
		}
		got := [...]float64{gauge("cost", "gpt-4o"), gauge("failed_calls", "m00"), gauge("calls", "m24"), gauge("failed_calls", "other")}
		if want := [...]float64{0.0025, 1, 0, 6}; got != want {
			t.Errorf("%s: got %v, want %v", window, got, want)
		}
	}
}

func TestUsageGaugesCountEveryUnpricedCall(t *testing.T) {
	t.Parallel()
	r := start(t)
	for _, model := range []string{"gpt-4o", "own", "", "unknown", "other"} {
		r.record(obj{"model": model, "input": "q" + model, "output": "a", "usage": obj{"prompt_tokens": 10}})
	}
	for model, want := range map[string]float64{"gpt-4o": 0, "own": 1, "unknown": 2, "other": 1} {
		if got := r.usageGauge("unpriced_calls", "window", "all", "model", model); got != want {
			t.Errorf("%s: got %v, want %v", model, got, want)
		}
	}
}

func TestCallsAreListedByTheOriginalOfMaskedSessionMetadata(t *testing.T) {
	t.Parallel()
	r := start(t).redact()
	for id, user := range map[string]string{"call-a": "ada@example.com", "call-b": "bob@example.com"} {
		by := obj{"user": user}
		r.record(obj{"call_id": id, "session_key": id, "input": "q", "error": "no " + user, "session_metadata": by, "metadata": by})
	}
	w := r.browser()
	w.call("GET /v1/calls?metadata[user]=ada@example.com", "").want(200, "call-a").without("call-b", "example.com")
	w.call("GET /v1/calls?call_metadata[user]=ada@example.com", "").want(200, "cannot be matched").without("call-a", "call-b")
	w.call("GET /v1/usage?group_by=error,call_metadata.user", "").want(200, "cannot be matched").without("example.com")
}

func TestUsageGaugesLeaveOutUnsweptRecords(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	a.archiveNow(a.recordScoredCalls("long", 300).SessionId)
	if got := a.usageGauge("calls", "window", "all", "model", "gpt-4o"); got != 300 {
		t.Errorf("got %v calls, want 300", got)
	}
}

func TestUsageGaugesReportALargeSweep(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	var history []any
	for i := range 1300 {
		history = append(history, fmt.Sprint("q", i), fmt.Sprint("a:", i))
	}
	a.archiveNow(a.turn("long", history...).SessionId)
	if got := a.usageGauge("unswept", "window", "all"); got != 1 {
		t.Errorf("got %v, want 1", got)
	}
}
