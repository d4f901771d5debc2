package toolcalls

// This file chooses the invocation of an execution. An id alone does not decide: some model servers reuse the ids of tool
// calls, and some senders invent one id for the messages and another for the run.

import (
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// How well an invocation fits an execution, in ascending order.
const (
	fitsNot = iota
	// fitsBareRetry: an execution without id and arguments is a retry only if no invocation of its name is left.
	fitsBareRetry
	fitsName
	fitsRetry
	fitsArguments
	fitsID
	fitsIDAndName
	fitsIDAndArguments
	fitsRepeated
)

// A candidate is an invocation that an execution may belong to.
type candidate struct {
	tool *pb.Node
	fit  int
	// called is the time of its response. tooLate says that the execution had ended before the model called the tool.
	called  time.Time
	tooLate bool
	// hasRival says that it is too late, and that the run seems to be that of an earlier call with its id.
	hasRival bool
}

// outranks prefers the better fit, then the last call before the execution, then an invocation that has not run.
func (c candidate) outranks(other candidate) bool {
	switch {
	case c.fit != other.fit || c.fit == fitsNot:
		return c.fit > other.fit
	case c.tooLate != other.tooLate:
		return other.tooLate
	case !c.called.Equal(other.called):
		return c.called.After(other.called) != c.tooLate
	}
	return !hasRun(c.tool) && hasRun(other.tool)
}

// isPossible checks the times. An id outweighs them, since they may come from two clocks, unless the name, the
// arguments or a rival also say that it is reused. A span then waits for its own call.
func (c candidate) isPossible(d *txn.Draft, e *request.Execution) bool {
	mayWait := e.SpanID != "" && e.Name != request.UnnamedMCPTool
	switch {
	case c.fit < fitsID:
		return !c.tooLate
	case c.fit == fitsRepeated || !mayWait:
		return true
	case c.hasRival:
		return false
	case c.fit == fitsIDAndArguments:
		return true
	}
	ranAtOtherTime := hasRun(c.tool) && !overlaps(c.tool, e)
	if c.fit == fitsID && ranAtOtherTime {
		return false
	}
	timesDisagree := c.tooLate || ranAtOtherTime
	return !timesDisagree || !contradicts(d, c.tool, e)
}

// bestCandidate searches responses, which come latest first. Its tool is nil if no invocation fits.
func bestCandidate(d *txn.Draft, e *request.Execution, responses iter.Seq[*pb.Node]) (best candidate) {
	digest := executionDigest(d, e)
	arguments := d.Arguments(e.Arguments).Text
	for response := range responses {
		for _, id := range response.GetRecording().GetToolInvocationIds() {
			tool := d.Node(id)
			if tool.GetToolInvocation() == nil {
				continue
			}
			c := candidate{tool: tool, fit: fitOf(d, tool, e, digest, arguments), called: d.TimeOf(response)}
			earliest := c.called
			if c.fit >= fitsArguments { // it may run while the reply is still being streamed
				earliest = startOf(d, response)
			}
			c.tooLate = !e.End.IsZero() && !stored.Unstated(response, recorded.LatencyField) && earliest.After(e.End)
			if c.tooLate && c.fit >= fitsID {
				ranInTime := hasRun(tool) && graph.Time(tool) >= earliest.UnixNano() // so the clocks agree
				c.hasRival = ranInTime || awaitsEarlierCall(d, response, e.ToolCallID)
			}
			if c.outranks(best) && c.isPossible(d, e) {
				best = c
			}
		}
		if best.fit == fitsRepeated || best.fit >= fitsIDAndName && !best.tooLate {
			break
		}
	}
	return best
}

// startOf returns when the model call of a response began.
func startOf(d *txn.Draft, response *pb.Node) time.Time {
	return d.TimeOf(response).Add(-time.Duration(response.GetResponse().GetMetadata().GetLatencyMs()) * time.Millisecond)
}

// awaitsEarlierCall reports whether the history of a response has a tool call with an id, but neither its model call nor
// its run has arrived.
func awaitsEarlierCall(d *txn.Draft, response *pb.Node, toolCallID string) bool {
	for earlier := range ResponsesOf(d, response.Id) {
		if !earlier.GetRecording().GetInferred() {
			continue
		}
		for _, id := range earlier.Recording.ToolInvocationIds {
			if tool := d.Node(id); tool.GetRecording().GetToolCallId() == toolCallID && !hasRun(tool) {
				return true
			}
		}
	}
	return false
}

func fitOf(d *txn.Draft, tool *pb.Node, e *request.Execution, digest []byte, arguments string) int {
	id := tool.GetRecording().GetToolCallId()
	switch {
	case hasExecution(tool, digest):
		return fitsRepeated
	case e.ToolCallID != "" && e.ToolCallID == id:
		return fitWithID(d, tool, e, arguments)
	case tool.GetToolInvocation().ToolName != e.Name:
		return fitsNot
	case e.ToolCallID != "" && id != "":
		return fitWithOtherID(d, tool, e, arguments)
	}
	switch same := hasArguments(d, tool, arguments); {
	case !hasRun(tool) && same:
		return fitsArguments
	case !hasRun(tool):
		return fitsName
	case same && isOtherRun(tool, e):
		return fitsRetry
	case e.Arguments == "" && isRetry(tool, e):
		return fitsBareRetry
	case isResumed(tool, e) && !contradicts(d, tool, e):
		return fitsBareRetry
	}
	return fitsNot
}

// isOtherRun reports whether an execution may be a further attempt, or a further report, of an invocation that has run.
func isOtherRun(tool *pb.Node, e *request.Execution) bool {
	return isRetry(tool, e) || isResumed(tool, e) || isSpanOfRun(tool, e)
}

// isSpanOfRun reports whether an execution is the span of a run that RecordCall has reported for an invocation.
func isSpanOfRun(tool *pb.Node, e *request.Execution) bool {
	return e.SpanID != "" && tool.Recording.SpanId == "" && overlaps(tool, e)
}

// fitWithID is fitOf for an invocation with the id of the execution.
func fitWithID(d *txn.Draft, tool *pb.Node, e *request.Execution, arguments string) int {
	name := tool.GetToolInvocation().ToolName
	isSameTool := strings.Contains(name, e.Name) || strings.Contains(e.Name, name) // one may have a prefix, or be empty
	switch {
	case isSameTool && hasArguments(d, tool, arguments):
		return fitsIDAndArguments
	case isSameTool:
		return fitsIDAndName
	}
	return fitsID
}

// fitWithOtherID is fitOf for an invocation of the execution's tool under another id. Two ids name two tool calls, unless
// only the invocation's is a position, which its sender wrote because the model gave no id.
func fitWithOtherID(d *txn.Draft, tool *pb.Node, e *request.Execution, arguments string) int {
	isInvented := message.IsPositionalID(tool.Recording.ToolCallId, e.Name) && !message.IsPositionalID(e.ToolCallID, e.Name)
	switch {
	case !isInvented || hasRun(tool):
		return fitsNot
	case hasArguments(d, tool, arguments):
		return fitsArguments
	case !contradicts(d, tool, e):
		return fitsName
	}
	return fitsNot
}

// invocationOfInventedID returns the invocation of an execution whose id the model did not write, or nil. The id is a
// UUID, unlike that of the only call with its name and arguments in the response before it. The next response must be
// known too, or the execution may belong to an equal call that has not arrived.
func invocationOfInventedID(d *txn.Draft, e *request.Execution, responses iter.Seq[*pb.Node]) *pb.Node {
	if !endsInUUID(e.ToolCallID) {
		return nil
	}
	caller := callerOf(d, e, responses)
	arguments := d.Arguments(e.Arguments).Text
	var equal []*pb.Node
	for _, id := range caller.GetRecording().GetToolInvocationIds() {
		if tool := d.Node(id); tool != nil && tool.GetToolInvocation().GetToolName() == e.Name && hasArguments(d, tool, arguments) {
			equal = append(equal, tool)
		}
	}
	if len(equal) != 1 || hasRun(equal[0]) || endsInUUID(equal[0].Recording.ToolCallId) {
		return nil
	}
	for next := range responses {
		isBetween := !e.Start.Before(d.TimeOf(caller)) && e.End.Before(d.TimeOf(next))
		if isBetween && follows(d, next, caller) {
			return equal[0]
		}
	}
	return nil
}

func endsInUUID(id string) bool {
	const length = 36
	if len(id) < length {
		return false
	}
	_, err := graph.CheckSessionID("", id[len(id)-length:]) // a session's id is any UUID
	return err == nil
}

// follows reports whether the last reply in the input of a response is another response.
func follows(d *txn.Draft, response, other *pb.Node) bool {
	for n := range ResponsesOf(d, response.Id) {
		if n.Id != response.Id {
			return n.Id == other.Id
		}
	}
	return false
}

// openInvocation returns an invocation of the execution's tool that a response has asked for and that has no run, or nil.
// It prefers one with the same arguments, and ignores ids.
func openInvocation(d *txn.Draft, response *pb.Node, e *request.Execution) (first *pb.Node) {
	mayWait := e.Provisional && !e.Create
	if mayWait && !e.End.IsZero() && startOf(d, response).After(e.End) {
		return nil
	}
	arguments := d.Arguments(e.Arguments).Text
	for _, id := range response.GetRecording().GetToolInvocationIds() {
		tool := d.Node(id)
		isOpen := !hasRun(tool) && tool.GetRecording().GetOutcome() == ""
		if !isOpen || tool.GetToolInvocation().GetToolName() != e.Name {
			continue
		}
		if hasArguments(d, tool, arguments) {
			return tool
		}
		if first == nil {
			first = tool
		}
	}
	return first
}

func hasRun(tool *pb.Node) bool { return tool.GetRecording().GetExecutionDigest() != nil }

// hasArguments compares the parameters of an invocation with the text of [txn.Arguments].
func hasArguments(d *txn.Draft, tool *pb.Node, arguments string) bool {
	parameters := d.Arguments(tool.GetToolInvocation().Parameters).Text
	wrapped, isWrapped := strings.CutPrefix(arguments, `{"input":`) // by LangSmith
	return parameters == arguments || isWrapped && parameters == strings.TrimSuffix(wrapped, "}")
}

// contradicts reports whether an invocation and an execution have different values for one argument. Senders add, omit and
// wrap arguments, and plugins mask them, so no other difference counts.
func contradicts(d *txn.Draft, tool *pb.Node, e *request.Execution) bool {
	if slices.Contains(tool.Recording.Changed, stored.ParametersField) {
		return false
	}
	asked := d.Arguments(tool.GetToolInvocation().Parameters).Members()
	for name, value := range d.Arguments(e.Arguments).Members() {
		if asked[name] != nil && !slices.Equal(asked[name], value) {
			return true
		}
	}
	return false
}

// overlaps reports whether an execution may have run at the same time as the invocation's own.
func overlaps(tool *pb.Node, e *request.Execution) bool {
	start := time.Unix(0, graph.Time(tool))
	end := start.Add(time.Duration(tool.GetToolInvocation().DurationMs+1) * time.Millisecond) // the duration is rounded
	return e.End.IsZero() || !e.Start.After(end) && !e.End.Before(start)
}
