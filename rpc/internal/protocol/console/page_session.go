package console

import (
	"net/url"
	"slices"
	"strconv"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

const (
	nodesPerPage = 60
	// maxTiedPages bounds the search for a node among those with the same timestamp.
	maxTiedPages     = 50
	maxSystemPrompts = 8
	// maxSearchedMessages is how many of the latest hidden messages are searched for system prompts.
	maxSearchedMessages = 4 * maxSystemPrompts
	maxFailures         = 20
)

// A pager places a page within a list. Positions count from 0.
type pager struct{ Start, Size, Total int }

func (p pager) Page() int     { return p.Start/p.Size + 1 }
func (p pager) Pages() int    { return p.Last()/p.Size + 1 }
func (p pager) End() int      { return min(p.Start+p.Size, p.Total) }
func (p pager) Previous() int { return max(0, p.Start-p.Size) }
func (p pager) Last() int     { return max(0, p.Total-1) / p.Size * p.Size }

// pagerAt returns the page that has a position, or the last page.
func pagerAt(position, size, total int) pager {
	p := pager{Size: size, Total: total}
	p.Start = min(position/size*size, p.Last())
	return p
}

type sessionView struct {
	*pb.SessionSummary
	Duration string
	Pager    pager
	Entries  []*entry
	Timeline []step
	// Instructions are the system prompts of recorded calls, on the first page.
	Instructions []*entry
	// Failures are the latest failed tool invocations.
	Failures []reference
	// Traces are those of a session without messages.
	Traces []string
	// Problem says why agents, branches or attachments are missing.
	Problem string
}

func (c *console) sessionPage(v *visit) error {
	v.Section = "sessions"
	if _, err := c.selection(v); err != nil { // the navigation keeps it
		return err
	}
	summary, err := c.usage.GetSessionSummary(v.ctx, &pb.GetSessionSummaryRequest{SessionId: v.r.PathValue("id"), ConversationOnly: true})
	if err != nil || v.unchanged(sessionVersion(summary)) {
		return err
	}
	v.readLocally()
	view := &sessionView{SessionSummary: summary, Duration: absent}
	if d := summary.GetLastActivityAt().AsTime().Sub(summary.GetStartedAt().AsTime()).Milliseconds(); d > 0 {
		view.Duration = millis(float64(d))
	}
	counted, err := c.graph.Query(v.ctx, &pb.QueryRequest{SessionId: &summary.Id, Limit: 1})
	if err != nil {
		return err
	}
	all := int(counted.GetTotalCount())
	total := all
	if newest := counted.GetNodes(); len(newest) > 0 && newest[0].GetSession() != nil {
		total-- // an imported session is newer than its messages, and its own node must not begin an empty page
	} else if len(newest) > 0 && stored.Call(newest[0]).GetAside() { // nor must asides
		counted, err = c.graph.Query(v.ctx, &pb.QueryRequest{SessionId: &summary.Id, Before: summary.LastActivityAt, Limit: 1})
		if err != nil {
			return err
		}
		total = int(counted.GetTotalCount())
	}
	if id := v.Param("at"); id != "" {
		position, err := c.positionOf(v, summary.Id, id)
		if err != nil {
			return err
		}
		start := pagerAt(position, nodesPerPage, total).Start
		return v.redirect(v.withParams("at", "", "start", strconv.Itoa(start)) + "#" + url.PathEscape(anchor(id)))
	}
	start, err := v.number("start", 0)
	if err != nil {
		return err
	}
	view.Pager = pagerAt(start, nodesPerPage, total)
	b := c.newBuilder(v, previewLimits)
	nodes, err := b.messages(summary.Id, all, view.Pager.Start, view.Pager.End())
	if err != nil {
		return err
	}
	view.Entries = b.conversation(nodes, summary.GetStartedAt().AsTime())
	b.addScores(summary.Id, nodes, view.Entries)
	view.Entries = b.foldInternalCalls(view.Entries)
	view.Timeline = timeline(withInternalCalls(view.Entries))
	if view.Pager.Start == 0 {
		view.Instructions = b.instructions(summary)
	}
	if summary.GetUsage().GetToolFailures() > 0 {
		view.Failures = b.failures(summary.Id)
	}
	if total == 0 {
		view.Traces = b.latestTraces(summary.Id)
	}
	view.Problem = problem(b.err)
	return v.show("session", sessionTitle(summary, c.firstQuestion(v, summary)), view)
}

// readPage returns a page of a session, oldest first. Query lists the newest first, so the offset counts from the end.
func (c *console) readPage(v *visit, sessionID string, offset, wanted int) (nodes []*pb.Node, err error) {
	if wanted <= 0 {
		return nil, nil
	}
	// #nosec G115 -- totals stop at a million
	req := &pb.QueryRequest{SessionId: &sessionID, Offset: int32(offset), Limit: int32(wanted), SkipTotal: true}
	for reply, err := range paging.Pages(v.ctx, c.graph.Query, req) {
		if err != nil {
			return nil, err
		}
		for _, n := range reply.GetNodes() {
			nodes = append(nodes, shorten(n))
		}
		req.Limit = int32(wanted - len(nodes)) // #nosec G115 -- at most nodesPerPage
		if req.Limit <= 0 {
			break
		}
	}
	slices.Reverse(nodes)
	return nodes, nil
}

// positionOf returns the number of a session's nodes that come before one of them.
func (c *console) positionOf(v *visit, sessionID, id string) (int, error) {
	n, err := c.graph.GetNode(v.ctx, &pb.GetNodeRequest{NodeId: id})
	if err != nil || timeOf(n) == nil {
		return 0, err
	}
	req := &pb.QueryRequest{SessionId: &sessionID, Before: timeOf(n), Limit: 1}
	position := 0
	pages := 0
	for reply, err := range paging.Pages(v.ctx, c.graph.Query, req) {
		if err != nil {
			return 0, err
		}
		if pages == 0 {
			position = int(reply.GetTotalCount())
		}
		for _, other := range reply.GetNodes() {
			position--
			if other.GetId() == id || other.GetSession() == nil && timeOf(other).AsTime().Before(timeOf(n).AsTime()) {
				return position, nil
			}
		}
		req.Limit = 1000
		req.SkipTotal = true
		pages++
		if pages == maxTiedPages {
			break
		}
	}
	return max(position, 0), nil
}

// instructions returns the system prompts of a session's recorded calls, oldest first.
func (b *builder) instructions(session *pb.SessionSummary) (entries []*entry) {
	reply, err := b.graph.Query(b.v.ctx, &pb.QueryRequest{
		SessionId: &session.Id, NodeType: pb.NodeType_NODE_TYPE_MESSAGE.Enum(), Limit: maxSearchedMessages, SkipTotal: true,
	})
	b.note(err)
	if reply.GetNextPageToken() != "" {
		b.v.noteCut("The system prompts of early calls may be missing. The context of each call has its own.")
	}
	ofExtraction := b.extractionPrompts(session)
	for _, n := range slices.Backward(reply.GetNodes()) {
		role := n.GetRecording().GetRole()
		isInstruction := (role == "system" || role == "developer") && !stored.IsAppendedBlock(role, n.GetRecording().GetName())
		if isInstruction && !slices.Contains(ofExtraction, n.Id) {
			if len(entries) == maxSystemPrompts {
				b.v.noteCut("Only %d system prompts are shown. The context of each call has its own.", maxSystemPrompts)
				break
			}
			entries = append(entries, b.entry(n))
		}
	}
	return entries
}

// extractionPrompts returns the ids of the system prompts of a session's latest extractions. Only their calls identify them.
func (b *builder) extractionPrompts(session *pb.SessionSummary) (ids []string) {
	if !slices.Contains(session.Agents, stored.ExtractionService) {
		return nil
	}
	reply, err := b.usage.ListCalls(b.v.ctx, &pb.ListCallsRequest{
		SessionId: session.Id, Service: new(stored.ExtractionService), Limit: maxSearchedMessages,
	})
	b.note(err)
	for _, call := range reply.GetCalls() {
		if call.Archived {
			continue
		}
		input, err := b.calls.GetContext(b.v.ctx, &pb.GetContextRequest{ResponseId: call.ResponseId, PageSize: 1})
		b.note(err)
		ids = append(ids, input.GetNodeIds()...)
	}
	return ids
}

func (b *builder) failures(sessionID string) (failed []reference) {
	reply, err := b.graph.Query(b.v.ctx, &pb.QueryRequest{
		SessionId: &sessionID, NodeType: pb.NodeType_NODE_TYPE_TOOL_INVOCATION.Enum(), Filters: map[string]string{"status": "failed"},
		Limit: maxFailures, SkipTotal: true,
	})
	b.note(err)
	for _, n := range reply.GetNodes() {
		failed = append(failed, reference{n.GetId(), n.GetToolInvocation().GetToolName(), excerpt(n.GetToolInvocation().GetError(), 80)})
	}
	return failed
}

// A step is a row of the timeline. Offset and Width are shares of its length.
type step struct {
	*entry
	Offset, Width float64
}

// maxIdleMillis is the longest pause that the timeline draws to scale. People take minutes where calls take seconds.
const maxIdleMillis = 1000

// timeline lays out the entries of a page in order, each as long as its stated duration. The tool calls of one response
// start together unless their timestamps differ, and a call overlaps the one before it as far as their times do.
func timeline(entries []*entry) (steps []step) {
	var end float64
	var lastCall step
	for i, e := range entries {
		if i > 0 && e.Kind == kindUser {
			end += min(maxIdleMillis, max(0, float64(e.at.Sub(entries[i-1].at).Milliseconds())))
		}
		current := step{e, end, e.Millis}
		if e.IsResponse && e.Millis > 0 {
			if lastCall.Width > 0 && e.at.After(lastCall.at) { // the timestamp of a response is its end
				if overlap := e.Millis - float64(e.at.Sub(lastCall.at).Milliseconds()); overlap > 0 {
					current.Offset = max(0, lastCall.Offset+lastCall.Width-overlap)
				}
			}
			lastCall = current
		}
		steps = append(steps, current)
		start := current.Offset + e.Millis
		end = max(end, start)
		for j, tool := range e.Tools {
			if j > 0 && !tool.at.Equal(e.Tools[j-1].at) {
				start = end
			}
			steps = append(steps, step{tool, start, tool.Millis})
			end = max(end, start+tool.Millis)
		}
	}
	for i := range steps {
		steps[i].Offset, steps[i].Width = ratio(steps[i].Offset, end), ratio(steps[i].Width, end)
	}
	return steps
}

// Questions counts the prompts on the page. Unlike the summary's turns, it leaves out resent copies.
func (s *sessionView) Questions() (n int) {
	for _, e := range s.Entries {
		if e.Kind == kindUser {
			n++
		}
	}
	return n
}

// Timed reports whether any step has a stated duration.
func (s *sessionView) Timed() bool {
	return slices.ContainsFunc(s.Timeline, func(st step) bool { return st.Millis > 0 })
}
