//test:norace-file

package apitest

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestTraceFiltersFindAStepThatEndsLongAfterTheRange(t *testing.T) {
	t.Parallel()
	start := time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, days := range []int{3, 200, 1500} {
		a := startArchiveRigAt(t, fsm.FeatureLevel)
		call := func(trace, model string, at time.Time) {
			a.record(obj{
				"session_key": trace, "trace_id": trace, "model": model, "input": trace + " " + model, "output": "answer",
				"start_time": at.Format(time.RFC3339), "end_time": at.Format(time.RFC3339),
			})
		}
		call("long", "first", start)
		call("long", "late", start.AddDate(0, 0, days))
		call("short", "late", start.Add(2*time.Hour))
		a.wantQuestions(&pb.ListTracesRequest{Model: new("late"), Before: timestamppb.New(start.Add(time.Minute))}, "long first")
		// A page token narrows the range too.
		a.wantQuestions(&pb.ListTracesRequest{Model: new("late"), Limit: 1}, "short late", "long first")
	}
}
