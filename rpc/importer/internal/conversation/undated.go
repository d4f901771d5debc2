package conversation

// This file dates the calls of a chat that states durations but no times. A duration is stored as a start and an end. If each
// call ended at the import, a slow third answer would begin before the first question. So the calls are laid end to end.

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// pauseBetweenCalls keeps the order of the calls that have no duration.
const pauseBetweenCalls = time.Microsecond

// DateInOrder moves the undated events of a chat so that each precedes the next, and the last ends at a time. If none has a
// duration, they stay undated.
func DateInOrder(events []records.Event, end time.Time) {
	var calls []*pb.RecordCallRequest
	for _, e := range events {
		if e.Time == nil {
			calls = append(calls, e.ChatCall())
		}
	}
	dateInOrder(calls, end)
}

func dateInOrder(calls []*pb.RecordCallRequest, end time.Time) {
	hasDuration := func(c *pb.RecordCallRequest) bool { return lengthOf(c.StartTime, c.EndTime)+longestTool(c) > 0 }
	if !slices.ContainsFunc(calls, hasDuration) {
		return
	}
	for _, c := range slices.Backward(calls) {
		answered := end.Add(-longestTool(c))
		for _, run := range c.ToolExecutions {
			run.StartTime, run.EndTime = interval(timestamppb.New(answered), lengthOf(run.StartTime, run.EndTime).Milliseconds())
		}
		c.StartTime, c.EndTime = interval(timestamppb.New(answered), -lengthOf(c.StartTime, c.EndTime).Milliseconds())
		markUndated(c, nil)
		end = c.StartTime.AsTime().Add(-pauseBetweenCalls)
	}
}

func longestTool(c *pb.RecordCallRequest) (longest time.Duration) {
	for _, run := range c.ToolExecutions {
		longest = max(longest, lengthOf(run.StartTime, run.EndTime))
	}
	return longest
}

func lengthOf(start, end *timestamppb.Timestamp) time.Duration {
	if end == nil {
		return 0
	}
	return end.AsTime().Sub(start.AsTime())
}
