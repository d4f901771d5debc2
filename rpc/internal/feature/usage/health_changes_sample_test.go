package usage

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	fortnight       = 14 * 24 * time.Hour
	fortnightTraces = 4000
)

// newFortnight stores traces of two calls, which are ten minutes apart. In the last two days, the second call of every
// other trace fails, and the first costs three times as much.
func newFortnight(t *testing.T) *Service {
	s := store.OpenMemory()
	t.Cleanup(func() { succeed(t, s.Close()) })
	commitTo(t, s, func(tx graph.Tx) {
		for i := range fortnightTraces {
			session := putSession(tx, fmt.Sprint("user", i))
			first := listedCall{model: "planner", trace: fmt.Sprint("trace-", i), ms: 5, tokens: 1}
			first.end = monthStart.Add(time.Second + fortnight/fortnightTraces*time.Duration(i))
			second := first
			second.model = fmt.Sprint("writer", i%2)
			second.end = first.end.Add(10 * time.Minute)
			if i >= fortnightTraces*6/7 {
				first.tokens = 3
				second.failure = []string{"", "timeout"}[i%2]
			}
			for _, call := range []listedCall{first, second} {
				call.at = tx.NextPosition()
				tx.PutNode(graph.NodeRecord{Position: call.at, Session: session}, call.node())
			}
		}
	})
	indexer := derived.New(s, hclog.NewNullLogger(), Consumer(nil))
	succeed(t, indexer.CatchUp())
	return &Service{Graph: &traceHistory{t: t, indexer: indexer}}
}

//test:norace
func TestASampleShowsTheSameFaults(t *testing.T) {
	t.Parallel()
	u := newFortnight(t)
	for name, c := range map[string]struct {
		limits sampleLimits
		rate   float64
	}{
		"all":      {sampleLimits{traces: 4000, steps: 8000}, 1},
		"sessions": {sampleLimits{traces: 1000, steps: 8000}, 4},
		"minutes":  {sampleLimits{traces: 4000, steps: 2000}, 4},
		"both":     {sampleLimits{traces: 500, steps: 4000}, 8},
	} {
		u.sampleLimits = c.limits
		reply, err := u.ListChanges(t.Context(), &pb.PeriodRequest{Before: timestamppb.New(monthStart.Add(fortnight))})
		succeed(t, err)
		if len(reply.Onsets) != 2 || reply.Onsets[0].Title != "More failures, with the model writer1" || reply.Onsets[1].Measure != "cost" {
			t.Fatalf("%s: got %v, want the failing model and the cost", name, reply.Onsets)
		}
		cost := reply.Onsets[1]
		if cost.Baseline.Value != 2*float64(cost.Baseline.Traces) || cost.Current.Value != 4*float64(cost.Current.Traces) {
			t.Errorf("%s: got %v, want each call of a trace to count once", name, cost)
		}
		if share := float64(cost.Baseline.Traces+cost.Current.Traces) * c.rate / fortnightTraces; math.Abs(share-1) > 0.15 {
			t.Errorf("%s: got %v, want one in %v traces", name, cost, c.rate)
		}
		warns := slices.ContainsFunc(reply.Warnings, func(w string) bool { return strings.Contains(w, fmt.Sprint("one in ", c.rate, " traces")) })
		if warns != (c.rate > 1) {
			t.Errorf("%s: got the warnings %q", name, reply.Warnings)
		}
	}
}

func TestASampleHasItsShareOfAnyPatternOfSessions(t *testing.T) {
	const traces, rate = 6400, 16
	for _, stride := range []int{0, 1, 3, 8, 610, 1024} { // 0 is one endless session
		drawn := 0
		for i := range traces {
			row := &traceRow{}
			row.session = graph.Position(1 + i*stride)
			if stride == 0 {
				row.Time = int64(i) * hour
			}
			if (traceSample{sessionsPer: rate}).hasSession(row) {
				drawn++
			}
		}
		if math.Abs(float64(drawn)*rate/traces-1) > 0.2 {
			t.Errorf("positions %d apart: got %d of %d traces, want one in %d", stride, drawn, traces, rate)
		}
	}
}
