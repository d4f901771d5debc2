//test:norace-file

package apitest

import (
	"fmt"
	"html"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// changeTime divides the two days of recordTwoDays. New York's clocks advance on the second.
var changeTime = time.Date(2025, 3, 9, 0, 20, 0, 0, time.UTC)

const secondDay = "after=2025-03-09T00:20:00Z&before=2025-03-10T00:20:00Z"

// recordTwoDays records 40 good calls on the first day, and some on the second, which edit changes with their scores.
func (w *webClient) recordTwoDays(later int, edit func(i int, call, score obj)) {
	var calls, scores []obj
	for i := -40; i < later; i++ {
		at, id := changeTime.Add(time.Duration(i)*17*time.Minute), fmt.Sprint("c", i)
		call := obj{
			"call_id": id, "session_key": id, "session_metadata": obj{"user": "ada"}, "input": "q" + id, "output": "a" + id,
			"model": []string{"gpt-4o", "openai/gpt-4o"}[i&1], "release": "r1", "usage": obj{"prompt_tokens": 1000},
			"template": obj{"name": "p", "version": "1"}, "documents": []obj{{"source": "faq", "text": "d"}},
			"start_time": at, "end_time": at.Add(time.Second),
		}
		score := obj{"call_id": id, "name": "good", "value": 1}
		if i >= 0 {
			edit(i, call, score)
		}
		calls = append(calls, call)
		scores = append(scores, score)
	}
	w.call("POST /v1/calls:batch", message.JSONText(obj{"calls": calls})).want(200).without(`"error"`)
	w.call("POST /v1/scores/batch", message.JSONText(obj{"scores": scores})).want(200)
}

func (r *rig) changesAfter(start time.Time, lowScores ...string) string {
	req := &pb.PeriodRequest{After: timestamppb.New(start), Before: timestamppb.New(start.Add(24 * time.Hour)), LowScore: lowScores}
	var found []string
	for _, rise := range must[*pb.ListChangesResponse](r.t)(r.usage().ListChanges(r.ctx(), req)).Changes {
		found = append(found, rise.Measure)
		for _, c := range rise.Causes {
			found = append(found, fmt.Sprintf("%s %s%s %g/%d", c.Kind, c.Name, c.Version, c.Current.Value, c.Current.Traces))
		}
	}
	return strings.Join(found, ", ")
}

func TestChangesNameWhatAccountsForARise(t *testing.T) {
	t.Parallel()
	wiki, second := []obj{{"source": "wiki", "text": "w"}}, obj{"name": "p", "version": "2"}
	failingTool := obj{"output": say(callsTools("t")), "tool_executions": []obj{{"tool_call_id": "t", "error": "down"}}}
	// In each case, every nth of the later calls gets the fields and the score.
	for name, c := range map[string]struct {
		later, nth int
		fields     obj
		score      int
		want       string
	}{
		"a failing model":     {40, 4, obj{"error": "down"}, 1, "failures, model gpt-4o 10/20"},
		"a failing tool":      {40, 3, failingTool, 1, "failures, tool find 14/14"},
		"a failing release":   {40, 3, obj{"error": "down", "release": "r2"}, 1, "failures, release r2 14/14"},
		"an even rise":        {40, 3, obj{"error": "down"}, 1, "failures"},
		"a bad source":        {40, 3, obj{"documents": wiki}, 0, "low_scores, source wiki 14/14"},
		"a complete rollout":  {40, 1, obj{"template": second}, 0, "low_scores, prompt p2 40/40"},
		"a long source":       {40, 3, obj{"documents": wiki, "usage": obj{"prompt_tokens": 4000}}, 1, "cost, source wiki 0.14/14"},
		"new traffic":         {80, 2, obj{"template": second}, 1, "cost, prompt p2 0.1/40"},
		"twice the traffic":   {80, 1, obj{"release": "r2"}, 1, ""},
		"a few failures":      {40, 10, obj{"error": "down"}, 0, ""},
		"a few traces":        {12, 1, obj{"error": "down"}, 0, ""},
		"one expensive trace": {40, 40, obj{"usage": obj{"prompt_tokens": 100_000}}, 1, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := start(t).browser()
			w.recordTwoDays(c.later, func(i int, call, score obj) {
				if i%c.nth == 0 {
					maps.Copy(call, c.fields)
					score["value"] = c.score
				}
			})
			if got := w.changesAfter(changeTime); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
			if got := w.changesAfter(changeTime, "good>0.5"); strings.Contains(got, "low_scores") {
				t.Errorf("where high scores are bad, got %q", got)
			}
			links := w.page("health?" + secondDay).matches(`</span> <a href="(traces[^"]+)`)
			links = slices.Compact(links) // cost and tokens share their causes
			if len(links) != strings.Count(c.want, ",") {
				t.Errorf("the page links to the causes %q", links)
			}
			for _, link := range links {
				w.page(html.UnescapeString(link), fmt.Sprintf(">%d traces<", (c.later+c.nth-1)/c.nth))
			}
		})
	}
}

//test:norace
func TestChangesNameASourceWhoseDocumentsAreAllArchived(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	a.browser().recordTwoDays(40, func(i int, call, score obj) {
		if i%3 == 0 {
			call["documents"] = []obj{{"source": "wiki", "text": "w"}}
			score["value"] = 0
		}
	})
	a.archiveEverySession()
	if got, want := a.changesAfter(changeTime), "low_scores, source wiki 14/14"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAKnownSourceThatTurnsBadLinksToItsTraces(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	// The page has 10 of the 100 answers of each day, and the others get better by as much as it gets worse.
	var calls, scores []obj
	for i := range 200 {
		id := fmt.Sprint("c", i)
		source := []string{"returns", "faq"}[min(i%10, 1)]
		isBad := i%10 == 1-i/100
		calls = append(calls, obj{
			"call_id": id, "session_key": id, "input": "q" + id, "output": "a" + id, "documents": []obj{{"source": source, "text": "d"}},
			"end_time": changeTime.Add(time.Duration(i-100) * 10 * time.Minute),
		})
		scores = append(scores, obj{"call_id": id, "name": "good", "value": !isBad})
	}
	w.call("POST /v1/calls:batch", message.JSONText(obj{"calls": calls})).want(200).without(`"error"`)
	w.call("POST /v1/scores/batch", message.JSONText(obj{"scores": scores})).want(200)
	w.call("GET /v1/usage/changes?"+secondDay, "").want(200, `"kind":"regression"`, `"verdict":"worse"`)
	page := w.page("health?"+secondDay, "with the source returns", "10 of 10 traces (100%), against 0 of 10")
	w.page(html.UnescapeString(page.matches(`class="headline" href="([^"]+)`)[0]), ">10 traces<")
}

func TestHealthColoursOnlyTheChartsWithFindings(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordTwoDays(40, func(i int, call, score obj) {
		call["release"] = "r2"
		score["value"] = 0.6
		if i == 7 {
			call["trace_id"] = strings.Repeat("7", 32)
			call["usage"] = obj{"prompt_tokens": 100_000}
			call["error"] = "down"
		}
	})
	var scores []obj
	for i := -40; i < 40; i++ {
		id := fmt.Sprint("c", i)
		scores = append(scores, obj{"session_key": id, "name": "solved", "value": i < 0}, obj{"call_id": id, "name": "tone", "value": "calm"})
	}
	w.call("POST /v1/scores/batch", message.JSONText(obj{"scores": scores})).want(200)
	page := w.page("health?user=ada&"+secondDay, "Worse mean score: good", "traces/"+strings.Repeat("7", 32), "40 of 40 sessions",
		"<bdi>release r2</bdi>", "higher is better", "tone: needs its good labels")
	if got, want := page.matches(`found" data-chart="([^"]+)`), []string{"cost", "score:good"}; !slices.Equal(got, want) {
		t.Errorf("the red charts are %q, want %q", got, want)
	}
	if got := w.changesAfter(changeTime); got != "" {
		t.Errorf("a released client reads the new kinds of findings as %q", got)
	}
	w.call("POST /v1/prompts", `{"name": "p", "text": "Hello", "labels": ["production"]}`).want(200)
	w.page("health?after=2025-03-01", "production of p to version 1")
}

func TestEachPointOfHealthCountsTheTracesThatItLists(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordTwoDays(80, func(i int, call, _ obj) {
		call["environment"] = []string{"live", "experiment", ""}[i%3]
		call["error"] = []string{"down", ""}[i%2]
	})
	for length, req := range map[time.Duration]*pb.PeriodRequest{
		time.Hour: {}, 20 * time.Hour: {TimeZone: "Asia/Kathmandu", ExcludeEnvironment: "experiment"},
		21 * time.Hour: {TimeZone: "America/New_York"}, 99 * time.Hour: {User: "ada"}, 2000 * time.Hour: {}, 20_000 * time.Hour: {},
	} {
		req.After = timestamppb.New(changeTime)
		req.Before = timestamppb.New(changeTime.Add(length))
		report := must[*pb.HealthReport](t)(w.usage().GetHealth(w.ctx(), req))
		for _, p := range slices.Concat(report.Points, report.PreviousPoints, []*pb.HealthPoint{report.Total, report.PreviousTotal}) {
			listed := w.listTraces(&pb.ListTracesRequest{After: p.After, Before: p.Before, ExcludeEnvironment: req.ExcludeEnvironment})
			failed := slices.DeleteFunc(slices.Clone(listed), func(t *pb.TraceSummary) bool { return !t.Failed })
			if n := int64(len(listed)); p.Traces != n || p.Usage.Calls != n || p.Latency.GetCount() != n || p.FailedTraces != int64(len(failed)) {
				t.Errorf("%v: the point %v has %d traces, of which %d failed", req, p, n, len(failed))
			}
		}
	}
	w.checkRebuiltTraces()
	for query, cause := range map[string]string{
		"usage/health?after=4000d": "3660 days", "usage/health?after=1d&before=2d": "before", "usage/changes?low_score=%3C1": "condition",
		"traces?min_duration_ms=-1": "negative",
	} {
		w.call("GET /v1/"+query, "").want(400, cause)
	}
	w.page("", "latest week", "27 of 93 traces")
	w.page("health?experiments=1", "40 of 120 traces")
	w.page("?session=c1", "<h1>Sessions", "qc1")
	for _, page := range []string{"traces", "sessions", "calls"} {
		w.page(page, "c78").without("qc79", "ac79<")
		w.page(page+"?environment=experiment", "c79")
	}
}

func TestAFailedRetrievalCountsAndIsTheOriginOfItsParentsFailure(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	var all []*tracepb.Span
	for i := range byte(60) {
		root, step := keySpan(1+i, 1, 0, fmt.Sprint("chat", i)), testSpan(1+i, 2, 1, obj{"openinference.span.kind": "RETRIEVER"})
		step.Name = "search"
		for _, s := range []*tracepb.Span{root, step} {
			s.StartTimeUnixNano = uint64(changeTime.Add((time.Duration(i) - 30) * time.Minute).UnixNano())
			s.EndTimeUnixNano = s.StartTimeUnixNano + 1
			if i >= 50 {
				s.Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR, Message: "no index"}
			}
		}
		all = append(all, root, step)
	}
	w.ingest(spans(all...))
	if got, want := w.changesAfter(changeTime), "failures, step search 10/30"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	byModel := must[*pb.UsageResponse](t)(w.usage().Usage(w.ctx(), &pb.UsageRequest{GroupBy: []string{"model"}}))
	if total := byModel.Total; total.OtherFailures != 20 || total.Calls+total.FailedCalls+total.UnpricedCalls != 0 || len(byModel.Rows) > 0 {
		t.Errorf("usage is %v", byModel)
	}
	w.call("GET /v1/session-summaries?has_failure=true", "").want(200).without("chat")
	w.page("sessions?failed=1&"+secondDay, "chat50", "2 steps").without("chat49")
	w.page("calls?group_by=error", "no index")
	w.page("traces?error=no+index&failed_step=search", ">10 traces<")
}

func judgedBy(id, name string, version int, model string) obj {
	return obj{
		"id": name + id, "call_id": id, "name": name, "value": 1, "source": "judge",
		"metadata": obj{"prompt_version": version, "model": model, "response_id": "r"},
	}
}

// changedJudges returns the details by score name.
func (r *rig) changedJudges(req *pb.PeriodRequest) map[string]string {
	req.After = timestamppb.New(changeTime)
	req.Before = timestamppb.New(changeTime.Add(24 * time.Hour))
	details := map[string]string{}
	for _, m := range must[*pb.ListChangesResponse](r.t)(r.usage().ListChanges(r.ctx(), req)).Untested {
		if m.Measure == "judge" {
			details[m.Score] = m.Detail
		}
	}
	return details
}

func TestChangesNameAJudgeThatChanged(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	w := a.browser()
	w.recordTwoDays(40, func(i int, call, _ obj) { call["environment"] = []string{"live", "staging"}[i%2] })
	put := func(scores []obj) {
		w.call("POST /v1/scores/batch", message.JSONText(obj{"scores": scores})).want(200)
	}
	var scores, replaced []obj
	for i := -40; i < 40; i++ {
		id, day := fmt.Sprint("c", i), (i+40)/40
		back := judgedBy(id, "back", 1, "large")
		if i == 7 { // in staging
			back = judgedBy(id, "back", 2, "large")
		}
		ofSession := judgedBy(id, "solved", 1+day, "large")
		ofSession["session_key"] = id
		delete(ofSession, "call_id")
		review := judgedBy(id, "same", 1+day, "person")
		review["id"] = "review" + id
		review["source"] = "human"
		scores = append(scores, back, ofSession, review, judgedBy(id, "same", 1, "large"),
			judgedBy(id, "<model>", 1, []string{"small", "large"}[day]), judgedBy(id, "masked", 1, []string{"m-1", "m-[PHONE]"}[day]),
			judgedBy(id, "many", 50+i, "large"))
		replaced = append(replaced, judgedBy(id, "many", 90, "large"))
	}
	put(scores)
	want := func(when string, req *pb.PeriodRequest, parts map[string]string) {
		t.Helper()
		got := w.changedJudges(req)
		for name, part := range parts {
			if !strings.Contains(got[name], part) || len(got) != len(parts) {
				t.Errorf("%s: got %q, want %d entries, and %q for %s", when, got, len(parts), part, name)
			}
		}
	}
	parts := map[string]string{
		"back":    "(version 1 with large gave 40 scores before and 39 now; version 2 with large gave 0 scores before and 1 now)",
		"<model>": "(version 1 with small gave 40 scores before and 0 now; version 1 with large gave 0 scores before and 40 now)",
		"solved":  "again: memory-graph score run --replace --score solved --after 2025-03-08T00:20:00Z --model large solved",
		"many":    "; and 75 more)",
	}
	want("at first", &pb.PeriodRequest{}, parts)
	w.page("health?"+secondDay, "No clear rise", `<p class="alert warn"><b>A judge changed.</b> <bdi>&lt;model&gt;: several`,
		`--score &#39;&#34;&lt;model&gt;&#34;&#39;`, `--model large &#39;&lt;model&gt;&#39;`).without("Not tested")
	put(replaced)
	delete(parts, "many")
	want("after replacing", &pb.PeriodRequest{}, parts)
	a.archiveEverySession()
	parts["solved"] = "again, after you restore their archived sessions: memory-graph"
	want("after archival", &pb.PeriodRequest{}, parts)
	parts = map[string]string{"<model>": "before and 20 now", "solved": "before and 20 now"}
	want("without staging", &pb.PeriodRequest{ExcludeEnvironment: "staging"}, parts)
}

func TestChangesNameAJudgeWhoseIncludedPromptChanged(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	w := a.browser()
	w.recordTwoDays(40, func(int, obj, obj) {})
	put := func(name, before, now string) {
		var scores []obj
		for i := -40; i < 40; i++ {
			score := judgedBy(fmt.Sprint("c", i), name, 1, "large")
			if digest := []string{before, now}[(i+40)/40]; digest != "" {
				score["metadata"].(obj)["prompt_digest"] = digest
			}
			scores = append(scores, score)
		}
		w.call("POST /v1/scores/batch", message.JSONText(obj{"scores": scores})).want(200)
	}
	put("changed", "0a1b", "2c3d")
	put("unresolved", "", "2c3d") // 0.8.0 sent the reference instead of the included text
	put("same", "0a1b", "0a1b")
	put("masked", "0a1b", "0a[PHONE]")
	put("plain", "", "")

	got := w.changedJudges(&pb.PeriodRequest{})
	const want = "(version 1 with large gave 40 scores before and 40 now, with 2 different texts of the prompts that it includes)"
	if len(got) != 2 || !strings.Contains(got["changed"], want) || !strings.Contains(got["unresolved"], want) {
		t.Errorf("got %q, want only changed and unresolved, with %q", got, want)
	}

	put("changed", "2c3d", "2c3d")
	put("unresolved", "2c3d", "2c3d")
	if got := w.changedJudges(&pb.PeriodRequest{}); len(got) != 0 {
		t.Errorf("after scoring again: got %q, want no changed judge", got)
	}
}

func TestTheAdviceAfterAChangedJudgeKeepsTheSelection(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	w := a.browser()
	for day := range 2 {
		at, id := changeTime.Add(time.Duration(day-1)*time.Hour), fmt.Sprint("c", day)
		a.record(obj{
			"call_id": id, "session_key": "k", "input": id, "output": "a", "start_time": at, "end_time": at, "service": "my shop",
			"session_metadata": obj{"user": "ada", "plan": "pro", "a=b": "c", "note": "1\n2"}, "release": "r1", "tags": []string{"x", "y"},
		})
		w.call("POST /v1/scores/batch", message.JSONText(obj{"scores": []obj{judgedBy(id, "tone", 1+day, "m")}})).want(200)
	}
	const command = "memory-graph score run --replace --score tone --after 2025-03-08T00:20:00Z --model m tone --before 2025-03-10T00:20:00Z"
	const usual, none = "experiment", "cannot be written as one of its arguments"
	for _, c := range []struct {
		req  *pb.PeriodRequest
		want string
	}{
		{&pb.PeriodRequest{ExcludeEnvironment: usual}, command},
		{&pb.PeriodRequest{}, command + " --exclude-environment ''"},
		{&pb.PeriodRequest{ExcludeEnvironment: "staging"}, command + " --exclude-environment staging"},
		{&pb.PeriodRequest{Service: new("my shop"), Environment: new("")}, command + " --service 'my shop' --environment ''"},
		{&pb.PeriodRequest{ExcludeEnvironment: usual, Release: new("r1"), Tags: []string{"x", "y"}}, command + " --release r1 --tag x --tag y"},
		{&pb.PeriodRequest{ExcludeEnvironment: usual, User: "ada", SessionKey: "k"}, command + " --user ada --metadata session_key=k"},
		{&pb.PeriodRequest{ExcludeEnvironment: usual, Metadata: map[string]string{"plan": "pro"}}, command + " --metadata plan=pro"},
		{&pb.PeriodRequest{Metadata: map[string]string{"a=b": "c"}}, none},
		{&pb.PeriodRequest{Metadata: map[string]string{"note": "1\n2"}}, none},
	} {
		if got := w.changedJudges(c.req)["tone"]; !strings.HasSuffix(got, c.want) {
			t.Errorf("%v: got %q, want the end %q", c.req, got, c.want)
		}
	}
	// A new filter must become a flag in selectionFlags.
	if got := (&pb.PeriodRequest{}).ProtoReflect().Descriptor().Fields().Len(); got != 13 {
		t.Errorf("PeriodRequest has %d fields, but the advice knows 13", got)
	}
}

func TestHealthNamesAVersionWithTooFewScores(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordTwoDays(40, func(i int, call, score obj) {
		if i%6 == 0 {
			call["release"] = "<r2>"
			score["value"] = i%12 == 0
		}
	})
	w.call("GET /v1/usage/changes?"+secondDay, "").want(200, `"verdict":"steady"`, `"measure":"canary"`)
	w.page("health?"+secondDay, "<b>Undecided.</b>", "The release &lt;r2&gt; has bad scores in 3 of 7 traces")
}
