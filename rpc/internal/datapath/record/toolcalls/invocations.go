package toolcalls

import (
	"slices"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/screening"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// A Writer plans the invocations of one call or execution.
type Writer struct {
	draft   *txn.Draft
	notes   *request.Notes
	plugins screening.Screener
}

// NewWriter returns a writer that adds its refusals and warnings to some notes.
func NewWriter(d *txn.Draft, notes *request.Notes) Writer {
	return Writer{draft: d, notes: notes, plugins: screening.For(d, notes)}
}

const (
	statusPending = "pending"
	statusSuccess = "success"
	statusFailed  = "failed"
)

// StoreToolCalls plans the invocations and hand-offs of a planned response.
func (w Writer) StoreToolCalls(response *pb.Node, m message.Message, field string) {
	for i, c := range m.ToolCalls {
		id := ""
		if c.Handoff == "" {
			n := newTool(w.draft, response, c)
			if w.plugins.Node(n, nil, field+".tool_calls["+strconv.Itoa(i)+"]") {
				w.draft.Put(n, "")
				id = n.Id
			}
		} else if agentID := w.Agent(c.Handoff); agentID != "" {
			w.draft.Link(response.Id, agentID, pb.EdgeType_EDGE_TYPE_TRANSFERS_TO, nil)
		}
		response.Recording.ToolInvocationIds = append(response.Recording.ToolInvocationIds, id)
	}
}

func newTool(d *txn.Draft, response *pb.Node, c message.ToolCall) *pb.Node {
	n := txn.NewNode(response.SessionId, stored.ToolType)
	n.Recording.ToolCallId = c.ID
	n.Recording.Inferred = dedup.IsRepeatedTool(d, response, c)
	n.NodeData = &pb.Node_ToolInvocation{ToolInvocation: &pb.ToolInvocationNode{
		ResponseId: response.Id, ToolName: c.Name, Parameters: c.Arguments, Status: statusPending, Timestamp: response.GetResponse().Timestamp,
	}}
	return n
}

// RetimeTools moves the invocations of a response that was inferred from the time of a later call to its own.
func RetimeTools(d *txn.Draft, response *pb.Node) {
	at := response.GetResponse().Timestamp
	for _, id := range response.Recording.ToolInvocationIds {
		tool := d.Node(id)
		lacksExecution := tool.GetToolInvocation() != nil && tool.GetRecording().GetExecutionDigest() == nil
		if lacksExecution && at != nil && graph.Time(tool) != graph.Time(response) {
			n := d.Edit(tool)
			n.GetToolInvocation().Timestamp = at
			d.Put(n, "")
		}
	}
}

// setOutcome sets the status of an invocation, which stays failed once it is, and its result or error unless text is nil.
func setOutcome(n *pb.Node, text *string, failed bool) {
	t := n.GetToolInvocation()
	if text == nil {
		text = graph.TextField(n, stored.ResultField)
	} else {
		stored.DropAttachment(n, stored.ResultField)
		n.Recording.Changed = slices.DeleteFunc(n.Recording.Changed, func(field string) bool { return field == stored.ResultField })
	}
	if failed || n.Recording.Outcome == stored.Paused {
		n.Recording.Outcome = ""
	}
	if failed || t.Status == statusFailed {
		t.Status = statusFailed
		t.Result = nil
		t.Error = text
	} else {
		t.Status = statusSuccess
		t.Result = text
		t.Error = nil
	}
}

// StoreResult joins a tool result with its invocation. It returns the invocation's id, or "" if a plugin refuses. handled
// is false if the result needs a node of its own: the invocation is gone or has another result, as when a client
// shortens it.
func (w Writer) StoreResult(tool *pb.Node, in *request.Message, field string) (id string, handled bool) {
	if tool.GetToolInvocation() == nil {
		return "", false
	}
	if seen := tool.GetRecording().GetResultDigest(); seen != nil {
		return tool.Id, slices.Equal(seen, in.Digest)
	}
	n := w.draft.Edit(tool)
	l := recorded.LayoutOf(in.Message)
	if n == nil {
		return "", false
	}
	n.Recording.ResultDigest = in.Digest
	setOutcome(n, new(in.Words()), in.IsError)
	recorded.AddFileNames(n, in.Message)
	if !w.plugins.Node(n, l, field) {
		return "", true
	}
	w.draft.Put(n, l.Encode())
	return n.Id, true
}

// StoreHosted plans the invocations of the hosted tools in a planned response, after the invocations of its tool calls.
// It does nothing if a resent history has added them already.
func (w Writer) StoreHosted(response *pb.Node, m message.Message, field string) {
	r := response.Recording
	if len(r.ToolInvocationIds) != len(m.ToolCalls) {
		return
	}
	for _, run := range m.HostedRuns() {
		if run.Name == "" || len(r.ToolInvocationIds) >= recorded.MaxToolCalls {
			continue
		}
		run.ID = truncate.Bytes(run.ID, graph.MaxNameBytes)
		run.Name = truncate.Bytes(run.Name, graph.MaxNameBytes)
		n := newTool(w.draft, response, run.ToolCall)
		n.GetToolInvocation().Metadata = map[string]string{recorded.HostedMetadata: "true"}
		if run.Result != nil {
			setOutcome(n, run.Result, run.Failed)
		}
		if w.plugins.Node(n, nil, field) {
			w.draft.Put(n, "")
			r.ToolInvocationIds = append(r.ToolInvocationIds, n.Id)
		}
	}
}

// AnswerHosted completes the invocations of a reply with the results of hosted tools in the message after it.
func (w Writer) AnswerHosted(replyID string, m message.Message) {
	runs := m.HostedRuns()
	for _, run := range runs[:min(len(runs), recorded.MaxToolCalls)] {
		if run.Name == "" && run.ID != "" {
			e := &request.Execution{ToolCallID: run.ID, Result: run.Result, Failed: run.Failed, Echo: true}
			w.Execute(e, slices.Values([]*pb.Node{w.draft.Node(replyID)}))
		}
	}
}
