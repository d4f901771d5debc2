package toolcalls

// This file recognizes the parallel tool calls of one reply in a history that has a message for each, as Koog's has.

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Parallel holds the node ids of invocations that share their reply with others, by the id of the tool call.
type Parallel map[string]string

// ParallelOf returns the parallel invocations of the latest calls of a trace. The result is never nil.
func ParallelOf(d *txn.Draft, traceID string) Parallel {
	p := Parallel{}
	for response := range d.Lookup(recorded.TraceKey(traceID), maxRecentResponses) {
		ids := response.GetRecording().GetToolInvocationIds()
		if len(ids) < 2 {
			continue
		}
		for _, id := range ids {
			if callID := d.Node(id).GetRecording().GetToolCallId(); callID != "" && p[callID] == "" {
				p[callID] = id
			}
		}
	}
	return p
}

// Original returns the invocation that another one repeats, or nil. Some model servers reuse the ids of tool calls.
func (p Parallel) Original(d *txn.Draft, tool *pb.Node) *pb.Node {
	original := d.Node(p[tool.GetRecording().GetToolCallId()])
	if original == nil || original.Id == tool.Id || original.SessionId != tool.SessionId {
		return nil
	}
	a := original.GetToolInvocation()
	b := tool.GetToolInvocation()
	if a.GetToolName() != b.GetToolName() || d.Arguments(a.GetParameters()).Text != d.Arguments(b.GetParameters()).Text {
		return nil
	}
	return original
}
