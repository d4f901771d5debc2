package apitest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
)

// recordOn records a session of ada with one call and its tool invocation, both of which show a text.
func (r *rig) recordOn(date, model, text string) {
	r.t.Helper()
	r.record(obj{
		"input": "crack " + text, "model": model, "session_key": text, "session_metadata": obj{"user": "ada"},
		"start_time": date + "T12:00:00Z", "end_time": date + "T12:00:01Z",
		"output": []any{obj{"role": "assistant", "content": text, "tool_calls": []any{
			obj{"id": "t", "type": "function", "function": obj{"name": text, "arguments": "{}"}},
		}}},
	})
}

func TestConsoleListsThatSortOrFilterHaveAPeriod(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordOn("2018-01-10", "old", "walnut")
	w.recordOn("2018-11-03", "new", "almond")
	w.recordOn("2018-11-10", "new", "pecan")
	const all, showAll = "walnut almond pecan", `href="/ui/([^"]*)">Show all time`
	for page, order := range map[string]string{"traces": "cost", "calls": "cost", "tool-calls": "latency", "sessions": "cost&lacks_score=x"} {
		sorted := page + "?order_by=" + order
		for _, unlimited := range []string{page, page + "?order_by=time&model=", sorted + "&user=ada", sorted + "&from=2018-01-01"} {
			w.page(unlimited).without(`id="period"`).wantNuts(all)
		}
		w.page(sorted + "&session=walnut").wantNuts("walnut")
		week := w.page(sorted, "Since <b>Nov 4, 2018")
		week.wantNuts("pecan")
		w.page(week.matches(`href="/ui/([^"]*)">30 days`)[0]).wantNuts("almond pecan")
		w.page(week.matches(`href="/ui/([^"]*)">All time`)[0]).wantNuts(all)
		empty := w.page(page+"?model=old", "older matches may exist")
		w.page(empty.matches(showAll)[0]).wantNuts("walnut")
	}
	w.page("sessions?order_by=cost").wantNuts(all)
	w.page(w.page("review?model=old", "Nothing to review").matches(showAll)[0], "walnut", "1 of 1")
	w.page("review?model=new", "pecan", "1 of 1", "Since <b>Nov 4, 2018")
	w.page(w.page("calls?group_by=user&model=new").matches(`href="([^"]*)" title="ada"`)[0]).wantNuts("pecan")
	w.page(w.page("calls?group_by=model").matches(`href="([^"]*)" title="new"`)[0]).wantNuts("almond pecan")
	w.page(w.page("graph").matches(`href="(traces\?[^"]*walnut[^"]*)"`)[0], "crack walnut")
	w.call("GET /ui/traces?days=0", "").want(400, "days must be")
}

func TestConsoleKeepsAPeriodWhenNewerTracesArrive(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordOn("2018-01-10", "m", "walnut")
	w.recordOn("2018-11-04", "m", "almond")
	for i := range 50 {
		w.recordOn("2018-11-10", "m", fmt.Sprint("other-", i))
	}
	first := w.page("traces?model=m", "51 traces")
	w.recordOn("2018-12-24", "new", "pecan")
	second := w.page(first.matches(`rel="next" href="/ui/([^"]*)"`)[0])
	second.wantNuts("almond")
	w.page(second.matches(`class="row" href="([^"]*)"`)[0], `rel="prev"`).without(`rel="next"`)
	action := first.matches(`id="bulk" method="post" action="/ui/([^"]*)"`)[0]
	w.submit(action, "review", "").want(200, "1 of 51")
}

func TestExtractionIsNoPartOfAConversation(t *testing.T) {
	t.Parallel()
	w := start(t, extractingWith(extracttest.New(t))).browser()
	id := w.record(obj{"session_metadata": obj{"user": "ada"}, "output": "ok", "input": []any{
		obj{"role": "system", "content": "Be a coach."}, obj{"role": "user", "content": "I row daily"},
	}}).SessionId
	w.extract(id)
	after := w.page("sessions/"+id, "Be a coach.").without("Said I row daily")
	if got := strings.Count(after.text, "<b>System prompt</b>"); got != 1 {
		t.Errorf("the page has %d system prompts, want 1", got)
	}
	w.page("sessions/"+id+"/graph", "I row daily").without(stored.ExtractionService)
	calls := must[*pb.ListCallsResponse](t)(w.usage().ListCalls(w.ctx(), &pb.ListCallsRequest{Agent: new(stored.ExtractionService)})).Calls
	for req, want := range map[*pb.SearchRequest]bool{
		{Q: "row"}:                  false,
		{Q: "row", OrderBy: "time"}: false,
		{Q: "row", Agent: stored.ExtractionService}:        true,
		{Q: "row", Service: new(stored.ExtractionService)}: true,
		{Q: calls[0].CallId}:                               true,
		{Q: calls[0].ResponseId}:                           true,
	} {
		hits := w.searchAll(req)
		got := slices.ContainsFunc(hits, func(h *pb.SearchHit) bool { return h.Node.Id == calls[0].ResponseId })
		if got != want || len(hits) == 0 {
			t.Errorf("%v has %d hits; the extraction is one: %t, want %t", req, len(hits), got, want)
		}
	}
}

func TestConsoleShowsAJudgesResultOnceTheBrowserHasReportedItsZone(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordOn("2018-01-10", "old", "walnut")
	w.recordOn("2018-11-10", "new", "pecan")
	w.submit("new-judge", "name", "short", "max_length", "10", "check", "1").want(200)
	form := w.page("judge?model=new&judge=short").form("Start judging", "start", "1", "judge", "short")
	if !strings.Contains(form.action, "since=") {
		t.Fatalf("the address %s has no time", form.action)
	}
	w.call("POST /ui/"+form.action, form.fields.Encode(),
		"Content-Type", "application/x-www-form-urlencoded", "Cookie", "memory_graph_zone=Asia/Tokyo").want(200, `id="updates"`)
}
