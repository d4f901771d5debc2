package apitest

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// between returns the fields with the times of two seconds. A negative start is not stated.
func between(start, end int, fields ...obj) obj {
	all := obj{"end_time": langfuseTime(end)}
	if start >= 0 {
		all["start_time"] = langfuseTime(start)
	}
	for _, more := range fields {
		maps.Copy(all, more)
	}
	return all
}

// A pausedTrace has calls that answer one prompt, and the seconds that they took.
type pausedTrace struct {
	calls   []obj
	seconds int64
}

func pausedTraces() map[string]pausedTrace {
	asks := obj{"output": say(callsTools("c1"))}
	answers := obj{"input": say("Q", callsTools("c1"), toolResult("c1", "sun"))}
	ran := func(runs ...obj) obj {
		for _, run := range runs {
			run["tool_call_id"] = "c1"
		}
		return obj{"tool_executions": runs}
	}
	timeout := obj{"error": "timeout"}
	experiment := obj{"environment": "experiment"}
	var daily []obj
	for day := range 60 { // more than one stored row holds
		daily = append(daily, between(day*86400, day*86400+1))
	}
	return map[string]pausedTrace{
		"regenerated":        {[]obj{between(0, 2), between(600, 603)}, 5},
		"reported backwards": {[]obj{between(600, 603), between(0, 2)}, 5},
		"tried later":        {[]obj{between(0, 2, timeout), between(10, 12, timeout), between(900, 901)}, 13},
		"daily":              {daily, 60},
		"a minute apart":     {[]obj{between(0, 2), between(62, 64)}, 64},
		"over a minute":      {[]obj{between(0, 2), between(63, 65)}, 4},
		"parallel":           {[]obj{between(0, 200), between(1, 3), between(100, 150), between(900, 902), between(900, 901)}, 202},
		"slow call":          {[]obj{between(0, 600)}, 600},
		"no latencies":       {[]obj{between(-1, 0), between(-1, 600)}, 0},
		"trace id":           {[]obj{between(0, 2, obj{"trace_id": "own"}), between(600, 603, obj{"trace_id": "own"})}, 603},
		"experiment between": {[]obj{between(0, 2), between(100, 500, experiment), between(600, 604)}, 6},
		"only experiments":   {[]obj{between(0, 2, experiment), between(600, 605, experiment)}, 7},
		"slow tool":          {[]obj{between(0, 2, asks, ran(between(2, 300))), between(301, 303, answers), between(900, 901, answers)}, 304},
		"untimed tool":       {[]obj{between(0, 2, asks), between(310, 312, answers), between(900, 901, answers)}, 313},
		"instant tool":       {[]obj{between(0, 2, asks), between(2, 7, answers), between(900, 901, answers)}, 8},
		"tool never run":     {[]obj{between(0, 2, asks), between(600, 607)}, 9},
		"tool run later":     {[]obj{between(0, 2, asks, ran(between(600, 606))), between(606, 608, answers)}, 10},
		"retried tool":       {[]obj{between(0, 2, asks, ran(between(2, 120, timeout), between(120, 121))), between(121, 123, answers)}, 123},
		"untimed answer":     {[]obj{between(0, 2, asks, ran(between(2, 3))), between(-1, 130, answers)}, 130},
	}
}

func TestTheDurationOfATraceHasNoPauses(t *testing.T) {
	t.Parallel()
	a := startArchiveRigAt(t, fsm.FeatureLevel)
	w := a.web(nil)
	cases := pausedTraces()
	for key, c := range cases {
		for i, fields := range c.calls {
			call := obj{"session_key": key, "call_id": fmt.Sprint(key, i), "input": say("Q"), "output": fmt.Sprint("A", i)}
			maps.Copy(call, fields)
			w.record(call)
		}
	}
	check := func(when string) {
		sorted := a.listTraces(&pb.ListTracesRequest{OrderBy: "duration", Limit: 2})
		if len(sorted) != len(cases) {
			t.Fatalf("%s: %d traces, want %d", when, len(sorted), len(cases))
		}
		for i, trace := range sorted {
			seconds := cases[trace.SessionKey].seconds
			if trace.DurationMs != seconds*1000 || trace.DurationUnknown != (seconds == 0) {
				t.Errorf("%s: %q took %d ms, want %d s", when, trace.SessionKey, trace.DurationMs, seconds)
			}
			w.call("GET /api/public/traces/"+trace.TraceId, "").want(200, fmt.Sprintf(`"latency":%d,"metadata"`, seconds))
			if i == 0 {
				continue
			}
			longer := sorted[i-1]
			req := &pb.ListTracesRequest{OrderBy: "duration", NeighborsOf: trace.TraceId}
			neighbors := must[*pb.ListTracesResponse](t)(graphgrpc.NewTraceServiceClient(a.conn).ListTraces(a.ctx(), req))
			if longer.DurationMs < trace.DurationMs || neighbors.PreviousTraceId != longer.TraceId {
				t.Errorf("%s: %q follows %q, and its neighbors are %v", when, trace.SessionKey, longer.SessionKey, neighbors)
			}
			if longer.DurationMs > trace.DurationMs {
				w.call(fmt.Sprint("GET /v1/traces?with_total=true&min_duration_ms=", longer.DurationMs), "").want(200, fmt.Sprintf(`"total":"%d"`, i))
			}
			if trace.SessionKey == "regenerated" {
				w.call("GET /ui/traces/"+trace.TraceId, "").want(200, "<dt>Duration</dt><dd>5")
			}
		}
	}
	check("live")
	a.archiveEverySession()
	a.sweep()
	check("archived")
}

func TestAPauseIsNoRunaway(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordTwoDays(40, func(int, obj, obj) {})
	ask := func(key string, startMinute, seconds int) {
		start := changeTime.Add(time.Duration(startMinute) * time.Minute)
		w.record(obj{
			"session_key": key, "input": "Q", "output": fmt.Sprint("A", startMinute),
			"start_time": start, "end_time": start.Add(time.Duration(seconds) * time.Second),
		})
	}
	runaways := func() (ids []string) {
		req := &pb.PeriodRequest{After: timestamppb.New(changeTime), Before: timestamppb.New(changeTime.Add(24 * time.Hour))}
		for _, c := range must[*pb.ListChangesResponse](t)(w.usage().ListChanges(w.ctx(), req)).Findings {
			ids = append(ids, c.TraceIds...)
		}
		return ids
	}
	ask("again", 1, 1)
	ask("again", 11, 1)
	if ids := runaways(); len(ids) != 0 {
		t.Errorf("a regenerated answer gives the runaways %q", ids)
	}
	ask("slow", 20, 600)
	if ids := runaways(); len(ids) != 1 {
		t.Errorf("a slow call gives the runaways %q", ids)
	}
}
