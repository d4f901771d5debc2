package record

import (
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/folded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/matching"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/screening"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/toolcalls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// call plans a call: it finds the earlier reports, chooses the session, and stores what is new. It returns an error, and
// plans nothing, if the call is refused.
func (p *planner) call(reported *request.Call, result *Result) error {
	d := p.draft
	c, err := prepare(d, reported)
	if err != nil {
		return err
	}
	if c.Aside && c.SessionID == "" {
		return planClientAside(d, c, result)
	}
	if c.Amendment && (dedup.FindCall(d, c, nil) == nil || routing.IsMisplaced(d, c)) {
		result.warnIfInOtherSession(d, c, d.Newest(c.ChoiceKey(c.SpanID)))
		return nil
	}
	replies, executions := splitOutput(c.Call)
	if len(replies) > 0 {
		c.SelectReply(d.Digests(), replies, 0)
	}
	session, report, err := p.locate(c, result)
	if err != nil {
		return err
	}
	w := &callWriter{
		draft:    d,
		session:  session,
		report:   report,
		notes:    &result.Notes,
		tree:     matching.TreeOf(d, session),
		plugins:  screening.For(d, &result.Notes),
		tools:    toolcalls.NewWriter(d, &result.Notes),
		settings: p.settings,
	}
	if c.IsUnanswered() {
		result.SessionID = session.ID
		w.writeUnanswered(c)
		return nil
	}
	first := len(d.Steps)
	response, err := w.write(c, replies, executions)
	if err != nil {
		return err
	}
	if c.Aside {
		keepUpdatedAt(d.Steps[first:])
	}
	if c.ResponseID != "" && report.Known == nil {
		folded.MarkIfExpiredAs(d, response, c.ResponseID)
	}
	result.describe(response, report)
	if report.Known != nil {
		result.Unstored = unstoredValues(response, c)
	}
	result.ContinuationToken = request.ContinuationToken(c, response)
	result.warnIfInOtherSession(d, c, response)
	if c.UsageProblem != "" {
		result.Warn(tally.Tokens, truncate.Bytes(c.UsageProblem, recorded.MaxErrorBytes/8))
	}
	if c.RawStream {
		result.Warn(recorded.UnreadableReason, "the output is a string of raw stream events, so it was stored as text and its tokens "+
			"were not read; send the assembled reply")
	}
	countCall(d, c.Call, report, result.NodeID)
	return nil
}

// prepare completes a call with what its request refers to, validates it, and takes its digests.
func prepare(d *txn.Draft, c *request.Call) (_ *request.Prepared, err error) {
	c = request.Expand(d, c)
	if c == nil {
		return nil, request.ErrContinuationUnknown()
	}
	if c.Update != nil {
		c, err = completeUpdate(d, c)
		if err != nil {
			return nil, err
		}
	}
	if err := c.Validate(d.Snap.Now); err != nil {
		return nil, err
	}
	return request.Prepare(d, c), nil
}

// splitOutput returns the alternative replies of a call, and its executions, including those of the tools that the
// provider ran.
func splitOutput(c *request.Call) (replies []message.Message, executions []*request.Execution) {
	executions = slices.Clone(c.Executions)
	for _, m := range c.Output {
		if m.Role == message.Assistant {
			replies = append(replies, m)
			continue
		}
		executions = append(executions, &request.Execution{
			ToolCallID: m.ToolCallID, Name: m.Name, Result: new(m.Text()), Failed: m.IsError, Echo: true,
		})
	}
	return replies, executions
}

// locate returns the session of a call, and how the call relates to the stored ones. An error refuses the call.
func (p *planner) locate(c *request.Prepared, result *Result) (*txn.Session, *dedup.Report, error) {
	d := p.draft
	if c.Aside {
		return locateAside(d, c)
	}
	if err := result.checkErased(d, c); err != nil {
		return nil, nil, err
	}
	named, err := routing.Named(d, c)
	if err != nil {
		return nil, nil, err
	}
	report := dedup.Find(d, c, named, p.isContended)
	if c.IsFromChat() {
		if err := report.CheckAnswer(d, named); err != nil {
			return nil, nil, err
		}
	}
	if id := report.LikelyDuplicateOf; id != "" {
		result.Warnings = append(result.Warnings, recorded.DuplicateWarning(id))
	} else if report.Known == nil && stored.Call(d.Node(c.ResponseID)) != nil {
		result.Warn(recorded.DuplicateReason, "an answer was stored beside a similar one, and both count; "+
			"if they are one, delete the imported session, and import only the right file")
	}
	route, err := routing.Call(d, &result.Notes, c, named, report.Known)
	result.Merge = route.Merge
	if err != nil {
		return nil, nil, err
	}
	return route.Session, report, addOtherUsers(d, route.Session, c)
}

// describe fills in the result from a call's response and report.
func (r *Result) describe(response *pb.Node, report *dedup.Report) {
	r.SessionID = response.GetSessionId()
	r.NodeID = response.GetId()
	r.PromptID = response.GetResponse().GetPromptId()
	r.ToolInvocationIDs = response.GetRecording().GetToolInvocationIds()
	r.HasOtherReports = len(stored.Call(response).GetReports()) > 1
	r.Merged = report.Merged
	r.LikelyDuplicateOf = report.LikelyDuplicateOf
	if report.Unguarded {
		r.unguarded = report
	}
}

// warnIfInOtherSession warns if the response of a call, which may be nil, stays in a session without the call's key.
func (r *Result) warnIfInOtherSession(d *txn.Draft, c *request.Prepared, response *pb.Node) {
	if response == nil || c.SessionKey == "" || c.SessionID != "" {
		return
	}
	if c.SeveralUsers || routing.IsMisplaced(d, c) { // SeparateUsers follows
		return
	}
	if response.GetRecording().GetInferred() { // the call counts in its archived session
		return
	}
	merges := c.Reporter != request.RecordCallReporter || r.HasOtherReports // see ingest.Batch.KeepsSessions
	if m := r.Merge; m != nil && merges {
		if _, _, ok := routing.Mergeable(d, *m); ok {
			return
		}
	}
	if !routing.HasSessionKey(d, d.Session(response.SessionId), c) {
		r.Warn(recorded.OtherSessionReason, "the session key arrived after the call, which stays in session "+response.SessionId)
	}
}
