package record

// This file handles replies whose tool calls are not in the usual place: the provider's own tools, which are parts of the
// message, and calls that an instrumentation leaves out of the history.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// storeHosted plans the invocations of the hosted tools in a planned response, after those of its tool calls, unless a
// history has given it those already.
func (p *planner) storeHosted(response *pb.Node, m message.Message, field string) {
	r := response.Recording
	if len(r.ToolInvocationIds) != len(m.ToolCalls) {
		return
	}
	for _, run := range m.HostedRuns() {
		if run.Name == "" || len(r.ToolInvocationIds) >= recorded.MaxToolCalls {
			continue
		}
		run.ID, run.Name = recorded.Clip(run.ID, graph.MaxNameBytes), recorded.Clip(run.Name, graph.MaxNameBytes)
		n := p.newTool(response, run.ToolCall)
		n.GetToolInvocation().Metadata = map[string]string{recorded.HostedMetadata: "true"}
		if run.Result != nil {
			setOutcome(n, run.Result, run.Failed)
		}
		if p.screen(n, nil, field) {
			p.put(n, "")
			r.ToolInvocationIds = append(r.ToolInvocationIds, n.Id)
		}
	}
}

// answerHosted completes the invocations of a reply with the results of hosted tools in the message after it.
func (p *planner) answerHosted(replyID string, m message.Message) {
	runs := m.HostedRuns()
	for _, run := range runs[:min(len(runs), recorded.MaxToolCalls)] {
		if run.Name == "" && run.ID != "" {
			e := &Execution{ToolCallID: run.ID, Result: run.Result, Failed: run.Failed, Echo: true}
			p.execute(e, slices.Values([]*pb.Node{p.Node(replyID)}))
		}
	}
}

// replyWithCalls returns the response that the turn at i is a copy of without its tool calls, or nil. The result after
// the turn names one of those calls. parentID is the entry before the turn.
func (p *planner) replyWithCalls(c *call, i int, parentID string) *pb.Node {
	if len(c.turns[i].ToolCalls) > 0 || i+1 == len(c.turns) || c.turns[i+1].ToolCallID == "" {
		return nil
	}
	isAnswered := func(id string) bool { return p.Node(id).GetRecording().GetToolCallId() == c.turns[i+1].ToolCallID }
	for n := range p.recentResponses(p.current) {
		r := n.GetRecording()
		if len(r.GetCall().GetContext()) > 0 && r.Call.ParentEntryId == parentID && slices.ContainsFunc(r.ToolInvocationIds, isAnswered) {
			return n
		}
	}
	return nil
}

// replyWithoutCalls returns the response that a later history implied for an output, but without its tool calls, or nil.
func (p *planner) replyWithoutCalls(output *message.Message, parentID string) *pb.Node {
	if output == nil || len(output.ToolCalls) == 0 {
		return nil
	}
	entry := p.child(parentID, p.Message(message.Message{Role: message.Assistant, Parts: output.Parts}))
	n := p.Node(stored.Entry(entry).GetNodeId())
	if !n.GetRecording().GetInferred() || len(n.Recording.ToolInvocationIds) > 0 {
		return nil
	}
	return n
}
