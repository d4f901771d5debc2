package apitest

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func TestAnOwnPriceKeepsTheListPrices(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.record(obj{"output": "a", "model": "gpt-4o", "usage": obj{"input_tokens": 100_000, "output_tokens": 0}})
	r.setPrices(&pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{{Model: "mine", Input: new(2.0), Output: new(8.0)}}})
	r.wantCost(0.25)
	r.setPrices(&pb.UpdatePricesRequest{Currency: "EUR"})
	r.wantCost(0, "gpt-4o")
	r.setPrices(&pb.UpdatePricesRequest{Currency: "USD", Defaults: "off"})
	r.wantCost(0, "gpt-4o")
}

func (r *rig) setPrices(req *pb.UpdatePricesRequest) {
	r.t.Helper()
	must[*pb.PriceTable](r.t)(r.usage().UpdatePrices(r.ctx(), req))
}

func TestJudgesAndExperimentsAreOnNoUsersBill(t *testing.T) {
	t.Parallel()
	r := start(t)
	ada := map[string]string{"user_id": "ada"}
	answer := r.record(obj{"session_key": "chat", "session_metadata": ada, "input": "q", "output": "a"})
	r.recordAside(answer.ResponseId)
	r.record(obj{"session_key": "test", "session_metadata": ada, "input": "q", "output": "b", "environment": "sdk-experiment"})
	for name, c := range map[string]struct {
		req  *pb.UsageRequest
		want map[string]int64
	}{
		"by user":             {&pb.UsageRequest{GroupBy: []string{"user"}}, map[string]int64{"ada": 1, "": 2}},
		"by metadata":         {&pb.UsageRequest{GroupBy: []string{"metadata.user_id"}}, map[string]int64{"ada": 1, "": 2}},
		"by user, from calls": {&pb.UsageRequest{GroupBy: []string{"user", "call_metadata.x"}}, map[string]int64{"ada": 1, "": 2}},
		"one user":            {&pb.UsageRequest{GroupBy: []string{"user"}, User: "ada"}, map[string]int64{"ada": 1}},
		"experiments":         {&pb.UsageRequest{GroupBy: []string{"user"}, Environment: new("experiment")}, map[string]int64{"ada": 2}},
	} {
		got := map[string]int64{}
		for _, row := range must[*pb.UsageResponse](t)(r.usage().Usage(r.ctx(), c.req)).Rows {
			got[row.Group[c.req.GroupBy[0]]] = row.Calls
		}
		if !maps.Equal(got, c.want) {
			t.Errorf("%s: got the calls %v, want %v", name, got, c.want)
		}
	}
	if calls := must[*pb.ListCallsResponse](t)(r.usage().ListCalls(r.ctx(), &pb.ListCallsRequest{User: "ada"})).Calls; len(calls) != 1 {
		t.Errorf("got %d calls behind the user's row, want 1", len(calls))
	}
}

func TestALateTraceEventDoesNotAddToTheDuration(t *testing.T) {
	t.Parallel()
	r := start(t)
	wantDuration := func(want int64) {
		t.Helper()
		traces := must[*pb.ListTracesResponse](t)(graphgrpc.NewTraceServiceClient(r.conn).ListTraces(r.ctx(), &pb.ListTracesRequest{})).Traces
		if len(traces) != 1 || traces[0].DurationMs != want {
			t.Errorf("got %v, want one trace of %d ms", traces, want)
		}
	}
	w := r.web(nil)
	w.sendEvents(langfuseEvent("trace-create", 8, obj{"id": "t", "name": "message"}))
	wantDuration(0)
	w.sendEvents(langfuseEvent("generation-create", 8, obj{
		"id": "g", "traceId": "t", "input": "q", "output": "a", "startTime": langfuseTime(1), "endTime": langfuseTime(3),
	}))
	wantDuration(2000)
	w.sendEvents(langfuseEvent("trace-create", 9, obj{"id": "t", "output": "a", "timestamp": langfuseTime(9)}))
	wantDuration(2000)
	r.checkState()
}

func TestUsageByUserCountsEachSessionOnceWhateverNamesItsUser(t *testing.T) {
	t.Parallel()
	r := start(t)
	begin := time.Date(2024, 3, 1, 9, 0, 0, 0, time.UTC)
	for i, metadata := range []obj{{"user_id": "ada"}, {"user": "ada"}, {"user_id": "bob", "user": "cy"}, {"team": "red"}} {
		for _, after := range []time.Duration{10 * time.Minute, 40 * time.Minute, 3 * time.Hour, 48 * time.Hour} {
			at := begin.Add(after)
			r.record(obj{"session_key": fmt.Sprint(i), "session_metadata": metadata, "input": at.String(), "output": "a", "end_time": at})
		}
	}
	for after, calls := range map[time.Duration]int64{-24 * time.Hour: 4, 20 * time.Minute: 3} {
		req := &pb.UsageRequest{GroupBy: []string{"user"}, After: timestamppb.New(begin.Add(after))}
		got := map[string]int64{}
		for _, row := range must[*pb.UsageResponse](t)(r.usage().Usage(r.ctx(), req)).Rows {
			got[row.Group["user"]] = row.Calls
		}
		if want := map[string]int64{"ada": 2 * calls, "bob": calls, "": calls}; !maps.Equal(got, want) {
			t.Errorf("after %v: got %v, want %v", after, got, want)
		}
	}
}
