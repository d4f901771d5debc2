package toolcalls

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/erased"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// ResponsesOf yields a response and the nearest ones in its context, latest first.
func ResponsesOf(d *txn.Draft, id string) iter.Seq[*pb.Node] {
	return func(yield func(*pb.Node) bool) {
		n := d.Node(id)
		if n == nil || !yield(n) {
			return
		}
		e := stored.Entry(d.Node(n.GetRecording().GetCall().GetParentEntryId()))
		for seen, steps := 0, 0; e != nil && seen < maxRecentResponses && steps < recorded.MaxMessages; e, steps = stored.Entry(d.Node(e.ParentId)), steps+1 {
			if e.Role != string(message.Assistant) {
				continue
			}
			n = d.Node(e.NodeId)
			seen++
			if n != nil && !yield(n) {
				return
			}
		}
	}
}

// Execution plans an execution that came without a call, and returns its invocation. It returns nil if the execution must
// wait for its call, which a provisional one may do in an invocation.
func (w Writer) Execution(e *request.Execution) (*pb.Node, error) {
	v := request.Validator{Now: w.draft.Snap.Now}
	v.Execution("", e)
	if v.Err != nil {
		return nil, v.Err
	}
	keys := w.draft.Digests().SessionKeys(e.SessionKey)
	date := stored.FirstTime(e.Start, e.End)
	if err := erased.CheckKey(w.draft, keys, date); err != nil {
		return nil, err
	}
	if err := erased.CheckDeleted(w.draft, e.TraceID, "", date); err != nil {
		return nil, err
	}
	c := &request.Prepared{Call: &request.Call{SessionKey: e.SessionKey, TraceID: e.TraceID}, SessionKeys: keys}
	c.SessionMetadata = map[string]string{recorded.UserMetadata: e.User}
	if err := erased.CheckTrace(w.draft, e.TraceID, date); err != nil && e.SessionKey == "" && !erased.IsOfRemainingUser(w.draft, c) {
		return nil, err
	}
	ofTrace := func(yield func(*pb.Node) bool) {
		for n := range responsesOfTrace(w.draft, e.TraceID) {
			if routing.MayShare(w.draft, c, nil, n.SessionId) && !routing.NamesOtherUser(w.draft, n.SessionId, c) && !yield(n) {
				return
			}
		}
	}
	if e.Provisional {
		tool := w.placeProvisional(e, ofTrace, keys)
		w.markLoneSpan(e, tool)
		return tool, nil
	}
	tool := w.match(e, ofTrace, keys)
	if tool != nil && e.MayBeProvisional {
		w.releaseOthers(tool, e)
	}
	if tool == nil && e.Create {
		tool = w.addInvocation(e, ofTrace)
	}
	w.markLoneSpan(e, tool)
	return tool, nil
}

// match completes the invocation of the tool call that an execution belongs to, and returns it, or nil.
func (w Writer) match(e *request.Execution, ofTrace iter.Seq[*pb.Node], sessionKeys [][]byte) *pb.Node {
	tool := w.Execute(e, ofTrace)
	if tool == nil {
		// An inferred response may yet be retracted, so the execution waits for the call itself as long as it can.
		tool = w.executeInSession(e, sessionKeys, e.Create)
	}
	if tool == nil && !e.Create {
		if open := invocationOfInventedID(w.draft, e, ofTrace); open != nil {
			tool = w.completeStored(open, e)
		}
	}
	return tool
}

// executeInSession is Execute for the latest responses of the session with some keys.
func (w Writer) executeInSession(e *request.Execution, sessionKeys [][]byte, withInferred bool) *pb.Node {
	return w.Execute(e, func(yield func(*pb.Node) bool) {
		for n := range RecentResponses(w.draft, routing.ByKey(w.draft, sessionKeys)) {
			if (withInferred || !n.GetRecording().GetInferred()) && !yield(n) {
				return
			}
		}
	})
}

// responsesOfTrace yields the responses of a trace, latest first. The index has them in the order of their arrival.
// They are sorted in groups, so that a search which stops early does not read all of a long trace.
func responsesOfTrace(d *txn.Draft, traceID string) iter.Seq[*pb.Node] {
	return func(yield func(*pb.Node) bool) {
		if traceID == "" {
			return
		}
		var group []*pb.Node
		yieldGroup := func() bool {
			slices.SortStableFunc(group, func(a, b *pb.Node) int { return d.TimeOf(b).Compare(d.TimeOf(a)) })
			for _, n := range group {
				if !yield(n) {
					return false
				}
			}
			group = group[:0]
			return true
		}
		for n := range d.Lookup(recorded.TraceKey(traceID), recorded.MaxTraceResponses) {
			group = append(group, n)
			if len(group) == maxRecentResponses && !yieldGroup() {
				return
			}
		}
		yieldGroup()
	}
}

// addInvocation plans an invocation for an execution that matches no tool call, unless the response before it has an
// open one of that tool. It returns nil if none of the responses can have asked for it.
func (w Writer) addInvocation(e *request.Execution, responses iter.Seq[*pb.Node]) *pb.Node {
	if n := w.draft.Newest(executionDigest(w.draft, e)); n != nil {
		return n
	}
	if n := w.otherReportOf(e); n != nil {
		return w.addReport(n, e)
	}
	return w.joinCaller(e, callerOf(w.draft, e, responses))
}

// joinCaller completes an open invocation of a response, which may be nil, or else plans a new one.
func (w Writer) joinCaller(e *request.Execution, parent *pb.Node) *pb.Node {
	if w.draft.Session(parent.GetSessionId()) == nil {
		return nil
	}
	if open := openInvocation(w.draft, parent, e); open != nil {
		return w.completeStored(open, e)
	}
	n := newTool(w.draft, parent, message.ToolCall{ID: e.ToolCallID, Name: e.Name, Arguments: e.Arguments})
	stored.AddKey(n, executionDigest(w.draft, e))
	stored.AddKey(n, w.runKey(e))
	return w.complete(n, e)
}

// callerOf returns the response that asked for an execution, or nil. That is the last response that ended before it,
// unless the execution is Streamed.
func callerOf(d *txn.Draft, e *request.Execution, responses iter.Seq[*pb.Node]) (caller *pb.Node) {
	start := stored.FirstTime(e.Requested, e.Start, e.End, d.Snap.Now)
	fitsBetter := func(at, best time.Time) bool {
		if e.Streamed {
			return at.Sub(start).Abs() <= best.Sub(start).Abs()
		}
		return !at.After(start) && (best.After(start) || at.After(best))
	}
	for n := range responses {
		at := d.TimeOf(n)
		mayHaveCalled := n.GetResponse() != nil && !at.Before(e.Requested)
		if mayHaveCalled && (caller == nil || fitsBetter(at, d.TimeOf(caller))) {
			caller = n
		}
	}
	return caller
}

// RecentResponses yields the latest responses of a session, which may be nil.
func RecentResponses(d *txn.Draft, s *txn.Session) iter.Seq[*pb.Node] {
	return func(yield func(*pb.Node) bool) {
		if s == nil {
			return
		}
		for _, w := range slices.Backward(d.Steps) {
			if n := d.Node(w.GetCreate().GetId()); w.Session == &s.Guard && n.GetResponse() != nil && !yield(n) {
				return
			}
		}
		if s.Position == 0 {
			return
		}
		seen := 0
		for e, err := range d.View.Walk(graph.Walk{Session: s.Position, Type: stored.ResponseType}) {
			if !d.OK(err) || seen == maxRecentResponses {
				return
			}
			n := d.NodeAt(e.Position)
			if stored.Call(n).GetAside() {
				continue
			}
			seen++
			if n != nil && !yield(n) {
				return
			}
		}
	}
}

// Execute completes the invocation of these responses that fits an execution best, and returns it, or nil.
func (w Writer) Execute(e *request.Execution, responses iter.Seq[*pb.Node]) *pb.Node {
	best := bestCandidate(w.draft, e, responses)
	if best.tool == nil || best.fit == fitsRepeated {
		return best.tool
	}
	return w.completeStored(best.tool, e)
}

// ExecuteOwn completes another invocation of a response with each execution, so that equal runs are no repeats of one.
func (w Writer) ExecuteOwn(executions []*request.Execution, response *pb.Node) {
	if len(executions) == 0 {
		return
	}
	open := &pb.Node{
		Id: response.Id, Type: response.Type, NodeData: response.NodeData, CreatedAt: response.CreatedAt,
		Recording: &pb.Recording{ToolInvocationIds: slices.Clone(response.Recording.ToolInvocationIds), Unstated: response.Recording.Unstated},
	}
	for _, e := range executions {
		tool := w.Execute(e, slices.Values([]*pb.Node{open}))
		open.Recording.ToolInvocationIds = slices.DeleteFunc(open.Recording.ToolInvocationIds, func(id string) bool { return id == tool.GetId() })
	}
}

// completeStored completes an invocation unless its session is gone or held, and returns it.
func (w Writer) completeStored(tool *pb.Node, e *request.Execution) *pb.Node {
	if w.draft.Session(tool.SessionId) == nil {
		return tool
	}
	if w.draft.Edit(tool) == nil {
		w.notes.WarnHeld()
		return tool
	}
	return cmp.Or(w.complete(w.draft.Edit(tool), e), tool)
}

func executionDigest(d *txn.Draft, e *request.Execution) []byte {
	if e.SpanID != "" {
		return recorded.ExecutionKey(e.TraceID, e.SpanID)
	}
	return d.Digests().Sum("execution", e.ToolCallID, e.Name, e.Arguments, e.Error, message.JSONText(e.Result), stored.Timestamp(e.Start).AsTime().String())
}

// maxRecentResponses bounds the responses of a session, or of a call's input, that are searched for an execution.
const maxRecentResponses = 32
