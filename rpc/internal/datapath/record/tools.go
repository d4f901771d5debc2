package record

import (
	"cmp"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const (
	statusPending = "pending"
	statusSuccess = "success"
	statusFailed  = "failed"

	// An execution is looked for among so many responses of its trace, and so many of its session or its call's input.
	maxRecentResponses = 32
)

// storeToolCalls plans the invocations and hand-offs of a planned response.
func (p *planner) storeToolCalls(response *pb.Node, m message.Message, field string) {
	for i, c := range m.ToolCalls {
		id := ""
		if c.Handoff == "" {
			n := p.newTool(response, c)
			if p.screen(n, nil, field+".tool_calls["+strconv.Itoa(i)+"]") {
				p.put(n, "")
				id = n.Id
			}
		} else if agentID := p.agent(c.Handoff); agentID != "" {
			p.link(response.Id, agentID, pb.EdgeType_EDGE_TYPE_TRANSFERS_TO, nil)
		}
		response.Recording.ToolInvocationIds = append(response.Recording.ToolInvocationIds, id)
	}
}

func (p *planner) newTool(response *pb.Node, c message.ToolCall) *pb.Node {
	n := p.newNode(stored.ToolType)
	n.Recording.ToolCallId = c.ID
	n.Recording.Inferred = p.isRepeatedTool(response, c)
	n.NodeData = &pb.Node_ToolInvocation{ToolInvocation: &pb.ToolInvocationNode{
		ResponseId: response.Id, ToolName: c.Name, Parameters: c.Arguments, Status: statusPending, Timestamp: response.GetResponse().Timestamp,
	}}
	return n
}

// retimeTools moves the invocations of a response that was inferred from the time of a later call to its own.
func (p *planner) retimeTools(response *pb.Node) {
	at := response.GetResponse().Timestamp
	for _, id := range response.Recording.ToolInvocationIds {
		if tool := p.Node(id); tool.GetToolInvocation() != nil && at != nil && tool.GetRecording().GetExecutionDigest() == nil && graph.Time(tool) != graph.Time(response) {
			n := p.edit(tool)
			n.GetToolInvocation().Timestamp = at
			p.put(n, "")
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
	if failed || t.Status == statusFailed {
		t.Status, t.Result, t.Error = statusFailed, nil, text
	} else {
		t.Status, t.Result, t.Error = statusSuccess, text, nil
	}
}

// storeResult joins a tool result with its invocation. It returns the invocation's id, or "" if a plugin refuses. handled
// is false if the result needs a node of its own: the invocation is gone or has another one, as when a client shortens it.
func (p *planner) storeResult(tool *pb.Node, in *inputMessage, field string) (id string, handled bool) {
	if tool.GetToolInvocation() == nil {
		return "", false
	}
	if seen := tool.GetRecording().GetResultDigest(); seen != nil {
		return tool.Id, slices.Equal(seen, in.digest)
	}
	n, l := p.edit(tool), recorded.LayoutOf(in.Message)
	if n == nil {
		return "", false
	}
	n.Recording.ResultDigest = in.digest
	setOutcome(n, new(in.Text()), in.IsError)
	if !p.screen(n, l, field) {
		return "", true
	}
	p.put(n, l.Encode())
	return n.Id, true
}

// responsesOf yields a response and the nearest ones in its context, latest first.
func (p *planner) responsesOf(id string) iter.Seq[*pb.Node] {
	return func(yield func(*pb.Node) bool) {
		n := p.Node(id)
		if n == nil || !yield(n) {
			return
		}
		e := stored.Entry(p.Node(n.GetRecording().GetCall().GetParentEntryId()))
		for seen, steps := 0, 0; e != nil && seen < maxRecentResponses && steps < recorded.MaxMessages; e, steps = stored.Entry(p.Node(e.ParentId)), steps+1 {
			if e.Role != string(message.Assistant) {
				continue
			}
			n, seen = p.Node(e.NodeId), seen+1
			if n != nil && !yield(n) {
				return
			}
		}
	}
}

// execution plans an execution that came without a call.
func (p *planner) execution(e *Execution) error {
	v := validator{now: p.snap.Now}
	v.execution("", e)
	keys := p.SessionKeys(e.SessionKey)
	date := stored.FirstTime(e.Start, e.End)
	if err := cmp.Or(v.err, p.checkErasedKey(keys, date)); err != nil {
		return err
	}
	c := &call{Call: &Call{SessionKey: e.SessionKey, TraceID: e.TraceID}, sessionKeys: keys}
	c.SessionMetadata = map[string]string{recorded.UserMetadata: e.User}
	if err := p.checkErasedTrace(e.TraceID, date); err != nil && e.SessionKey == "" && !p.isOfRemainingUser(c) {
		return err
	}
	ofTrace := func(yield func(*pb.Node) bool) {
		if e.TraceID == "" {
			return
		}
		for n := range p.lookup(recorded.TraceKey(e.TraceID), recorded.MaxTraceResponses) {
			if p.mayShare(c, nil, n.SessionId) && !p.namesOtherUser(n.SessionId, c) && !yield(n) {
				return
			}
		}
	}
	tool := p.execute(e, ofTrace)
	if tool == nil {
		tool = p.execute(e, func(yield func(*pb.Node) bool) {
			// An inferred response may yet be retracted, so the execution waits for the call itself as long as it can.
			for n := range p.recentResponses(p.sessionByKey(keys)) {
				if (e.Create || !n.GetRecording().GetInferred()) && !yield(n) {
					return
				}
			}
		})
	}
	if tool == nil && e.Create {
		tool = p.addInvocation(e, ofTrace)
	}
	p.result.SessionID, p.result.NodeID = tool.GetSessionId(), tool.GetId()
	return nil
}

// addInvocation plans an invocation for an execution that matches no tool call. It returns nil if none of the
// responses can have asked for it.
func (p *planner) addInvocation(e *Execution, responses iter.Seq[*pb.Node]) *pb.Node {
	key := p.executionDigest(e)
	if n := p.newest(key); n != nil {
		return n
	}
	parent := p.callerOf(e, responses)
	p.current = p.session(parent.GetSessionId())
	if p.current == nil {
		return nil
	}
	n := p.newTool(parent, message.ToolCall{ID: e.ToolCallID, Name: e.Name, Arguments: e.Arguments})
	stored.AddKey(n, key)
	return p.complete(n, e)
}

// callerOf returns the response that asked for an execution, or nil. That is the last one that ended before it, unless the
// execution is Streamed.
func (p *planner) callerOf(e *Execution, responses iter.Seq[*pb.Node]) (caller *pb.Node) {
	start := stored.FirstTime(e.Requested, e.Start, e.End, p.snap.Now)
	fitsBetter := func(at, best time.Time) bool {
		if e.Streamed {
			return at.Sub(start).Abs() <= best.Sub(start).Abs()
		}
		return !at.After(start) && (best.After(start) || at.After(best))
	}
	for n := range responses {
		at := p.timeOf(n)
		if n.GetResponse() != nil && !at.Before(e.Requested) && (caller == nil || fitsBetter(at, p.timeOf(caller))) {
			caller = n
		}
	}
	return caller
}

// recentResponses yields the latest responses of a session, which may be nil.
func (p *planner) recentResponses(s *session) iter.Seq[*pb.Node] {
	return func(yield func(*pb.Node) bool) {
		if s == nil {
			return
		}
		for _, w := range slices.Backward(p.writes) {
			if n := p.Node(w.GetCreate().GetId()); w.Session == &s.Guard && n.GetResponse() != nil && !yield(n) {
				return
			}
		}
		if s.position == 0 {
			return
		}
		seen := 0
		for e, err := range p.View.Walk(graph.Walk{Session: s.position, Type: stored.ResponseType}) {
			seen++
			if !p.OK(err) || seen > maxRecentResponses {
				return
			}
			if n := p.NodeAt(e.Position); n != nil && !yield(n) {
				return
			}
		}
	}
}

// How well an invocation fits an execution, in ascending order.
const (
	fitsNot = iota
	// fitsBareRetry: an execution without id and arguments is a retry only if no invocation of its name is left.
	fitsBareRetry
	fitsName
	fitsRetry
	fitsArguments
	fitsID
	fitsRepeated
)

// execute completes the invocation of these responses that fits an execution best, and returns it, or nil.
func (p *planner) execute(e *Execution, responses iter.Seq[*pb.Node]) *pb.Node {
	digest, arguments := p.executionDigest(e), exactArguments(e.Arguments)
	var best *pb.Node
	bestFit := fitsNot
	for response := range responses {
		for _, id := range response.GetRecording().GetToolInvocationIds() {
			tool := p.Node(id)
			if tool.GetToolInvocation() == nil {
				continue
			}
			fit := fitOf(tool, e, digest, arguments)
			// Without an id, a tool cannot have run before the model called it.
			called := p.timeOf(response)
			if fit == fitsArguments { // it may run while the reply is still being streamed
				called = called.Add(-time.Duration(response.GetResponse().GetMetadata().GetLatencyMs()) * time.Millisecond)
			}
			if fit < fitsID && !e.End.IsZero() && !stored.Unstated(response, latencyField) && called.After(e.End) {
				continue
			}
			if fit > bestFit {
				best, bestFit = tool, fit
			}
		}
		if bestFit >= fitsID {
			break
		}
	}
	if best == nil || bestFit == fitsRepeated {
		return best
	}
	p.current = p.session(best.SessionId)
	if p.current == nil {
		return best
	}
	if p.edit(best) == nil {
		p.warnHeld()
		return best
	}
	return cmp.Or(p.complete(p.edit(best), e), best)
}

func (p *planner) executionDigest(e *Execution) []byte {
	if e.SpanID != "" {
		return recorded.ExecutionKey(e.TraceID, e.SpanID)
	}
	return p.Sum("execution", e.ToolCallID, e.Name, e.Arguments, e.Error, message.JSONText(e.Result), stored.Timestamp(e.Start).AsTime().String())
}

func fitOf(tool *pb.Node, e *Execution, digest []byte, arguments string) int {
	r, t := tool.GetRecording(), tool.GetToolInvocation()
	switch {
	case hasExecution(tool, digest):
		return fitsRepeated
	case e.ToolCallID != "" && e.ToolCallID == r.GetToolCallId():
		return fitsID
	case e.ToolCallID != "" && r.GetToolCallId() != "", t.ToolName != e.Name:
		return fitsNot
	}
	parameters := exactArguments(t.Parameters)
	switch same := parameters == arguments || `{"input":`+parameters+"}" == arguments; { // LangSmith wraps them
	case r.GetExecutionDigest() == nil && same:
		return fitsArguments
	case r.GetExecutionDigest() == nil:
		return fitsName
	case same && isRetry(tool, e):
		return fitsRetry
	case e.Arguments == "" && isRetry(tool, e):
		return fitsBareRetry
	}
	return fitsNot
}

// exactArguments is CanonicalArguments with every digit of large integers, which RecordCall stores as strings.
func exactArguments(text string) string {
	return keyed.CanonicalArguments(string(textfile.QuoteLargeIntegers([]byte(text))))
}
