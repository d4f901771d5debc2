//test:norace-file

package apitest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const stoppedTitle = "Recording has stopped"

// recordHourly records a session every hour for ten days, of which the last is at a time.
func (w *webClient) recordHourly(last time.Time) {
	var calls []obj
	for i := range 240 {
		at := last.Add(-time.Duration(i) * time.Hour)
		calls = append(calls, obj{
			"call_id": fmt.Sprint("c", i), "session_key": fmt.Sprint("s", i), "session_metadata": obj{"user": "ada", "plan": "pro"},
			"input": "q", "output": "a", "start_time": at, "end_time": at,
			"environment": "production", "release": "r1", "service": "shop", "tags": []string{"web"},
		})
	}
	w.call("POST /v1/calls:batch", message.JSONText(obj{"calls": calls})).want(200).without(`"error"`)
}

func TestStoppedRecordingIsAFinding(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	w := a.browser()
	now := time.Now().UTC()
	last := now.Add(-72*time.Hour - 30*time.Minute)
	w.recordHourly(last)
	a.recordAside("c0")
	a.record(obj{"input": "q", "output": "a", "environment": "experiment", "start_time": now.Add(-time.Minute), "end_time": now.Add(-time.Minute)})
	a.record(obj{"input": "q", "output": "a", "start_time": now.AddDate(0, 0, 2), "end_time": now.AddDate(0, 0, 2)})
	detail := "Nothing has arrived since " + last.Format("2006-01-02 15:04") + " UTC. A week earlier, the same hours had 72 sessions."
	before := func(at time.Time) string { return "before=" + at.Format(time.RFC3339) }
	check := func() {
		t.Helper()
		w.call("GET /v1/usage/changes", "").want(200, detail, `"measure": "silence"`, `"verdict": "steady"`)
		for _, query := range []string{
			"after=1h", "environment=production", "service=shop", "tags=web", "metadata[plan]=pro", before(now.AddDate(0, 0, 1)),
		} {
			w.call("GET /v1/usage/changes?"+query, "").want(200, detail)
		}
		for _, query := range []string{
			"release=r1", "user=ada", "metadata[user]=ada", "session_key=s0", "environment=experiment", "environment=other",
			before(last.Add(30 * time.Minute)), before(last.Add(19 * time.Hour)),
		} {
			w.call("GET /v1/usage/changes?"+query, "").want(200).without(stoppedTitle)
		}
		w.call("GET /v1/usage/changes?"+before(last.Add(24*time.Hour+time.Minute)), "").want(200, "had 24 sessions")
		for _, page := range []string{"health", "health?days=1", "changes"} {
			w.page(page, stoppedTitle, detail).without("No clear rise")
		}
	}
	check()
	a.archiveEverySession()
	check()
	a.record(obj{"input": "resumed", "output": "a", "start_time": now.Add(-time.Minute), "end_time": now.Add(-time.Minute)})
	const named = stoppedTitle + ": application shop, environment production"
	for _, query := range []string{"", "after=1h", "tags=web&after=30d"} {
		w.call("GET /v1/usage/changes?"+query, "").want(200, detail)
	}
	for _, page := range []string{"health", "health?days=1", "changes"} {
		w.page(page, named, detail).without("No clear rise")
	}
	w.call("GET /v1/usage/changes?service=shop", "").want(200, detail)
	a.record(obj{
		"input": "resumed", "output": "a", "service": "shop", "environment": "production",
		"start_time": now.Add(-time.Minute), "end_time": now.Add(-time.Minute),
	})
	w.call("GET /v1/usage/changes", "").want(200).without(stoppedTitle)
}

func TestEachLargeApplicationAndEnvironmentIsTestedForSilence(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	w := a.browser()
	end := time.Date(2025, 3, 15, 0, 0, 0, 0, time.UTC)
	var calls []obj
	for _, s := range []struct {
		service, environment string
		everyHours, lastHour int
	}{
		{"<shop>", "production", 2, 72}, {"<shop>", "", 2, 48}, {"legal", "production", 2, 0}, {"small", "production", 5, 100},
	} {
		for hour := s.lastHour; hour < 14*24; hour += s.everyHours {
			at := end.Add(-time.Duration(hour)*time.Hour - time.Minute)
			calls = append(calls, obj{
				"session_key": fmt.Sprint(len(calls)), "input": "q", "output": "a", "start_time": at, "end_time": at,
				"service": s.service, "environment": s.environment,
			})
		}
	}
	w.call("POST /v1/calls:batch", message.JSONText(obj{"calls": calls})).want(200).without(`"error"`)
	silences := func(req *pb.PeriodRequest, later time.Duration) (all []string) {
		req.Before = timestamppb.New(end.Add(later))
		for _, f := range must[*pb.ListChangesResponse](t)(a.usage().ListChanges(a.ctx(), req)).Findings {
			if f.Measure != "silence" {
				continue
			}
			text := f.Since.AsTime().Format("Jan 2")
			for _, cause := range f.Causes {
				text += " " + cause.Kind + "=" + cause.Name
			}
			all = append(all, text)
		}
		return all
	}
	const unnamed, production = "Mar 12 service=<shop> environment=", "Mar 11 service=<shop> environment=production"
	for name, c := range map[string]struct{ got, want []string }{
		"all":             {silences(&pb.PeriodRequest{}, 0), []string{unnamed, production}},
		"one environment": {silences(&pb.PeriodRequest{Environment: new("production")}, 0), []string{production}},
		"one pair":        {silences(&pb.PeriodRequest{Service: new("<shop>"), Environment: new("")}, 0), []string{unnamed}},
		"one application": {silences(&pb.PeriodRequest{Service: new("<shop>")}, 0), []string{"Mar 12", unnamed, production}},
		"an active one":   {silences(&pb.PeriodRequest{Service: new("legal")}, 0), nil},
		"months later":    {silences(&pb.PeriodRequest{Service: new("<shop>"), Environment: new("")}, 2000*time.Hour), []string{"Mar 12"}},
	} {
		if !slices.Equal(c.got, c.want) {
			t.Errorf("%s: got %q, want %q", name, c.got, c.want)
		}
	}
	w.page("health?before=2025-03-15", "application &lt;shop&gt;, no environment name", "application &lt;shop&gt;, environment production")
}

func TestALongTraceIsActiveWhenItsStepsAre(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordHourly(time.Date(2025, 3, 10, 0, 0, 0, 0, time.UTC))
	for _, day := range []int{8, 12, 15} {
		at := time.Date(2025, 3, day, 0, 0, 0, 0, time.UTC)
		w.record(obj{
			"session_key": "long", "trace_id": "long", "input": fmt.Sprint(day), "output": "a", "start_time": at, "end_time": at,
			"service": "shop", "environment": "production",
		})
	}
	for before, since := range map[string]string{"11T12:00": "10", "12T00:30": "", "14T00:00": "12", "15T00:30": "", "16T12:00": "15"} {
		reply := w.call("GET /v1/usage/changes?before=2025-03-"+before+":00Z", "").want(200)
		if since == "" {
			reply.without(stoppedTitle)
		} else {
			reply.want(200, "since 2025-03-"+since+" 00:00 UTC")
		}
	}
	w.page("health", `The last trace is from <time datetime="2025-03-10T00:00:00`)
}

func TestTheGaugeOfApplicationCallsLeavesOutExperimentsAndAsides(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	a.record(obj{"call_id": "c", "input": "q", "output": "a"})
	a.record(obj{"input": "q", "output": "a", "environment": "experiment"})
	a.recordAside("c")
	if got := a.usageGauge("application_calls", "window", "10m"); got != 1 {
		t.Errorf("got %v calls, want 1", got)
	}
}
