package record

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/matching"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/screening"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/toolcalls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A callWriter plans the nodes of one call in the session that routing has chosen.
type callWriter struct {
	draft   *txn.Draft
	session *txn.Session
	report  *dedup.Report
	notes   *request.Notes
	tree    matching.Tree
	plugins screening.Screener
	tools   toolcalls.Writer
	// settings is shared by the calls of a plan.
	settings map[message.Role]setting
	// newMessages are the messages that are stored for the first time.
	newMessages []newMessage
	// originals caches the result of tree.Originals for the call originalsFor.
	originals    []matching.Original
	originalsFor *request.Prepared
	// parallel is nil until a new turn needs it.
	parallel toolcalls.Parallel
}

// write plans what the session lacks of a call, and returns its first response.
func (w *callWriter) write(c *request.Prepared, replies []message.Message, executions []*request.Execution) (*pb.Node, error) {
	d := w.draft
	if !request.CheckContinued(d, w.session, c) {
		return nil, d.Err
	}
	w.tree.Reindex()
	screening.HideScopeOfCall(d, w.session, c)
	id := w.respond(c, w.report.Known)
	if !request.CheckContinued(d, w.session, c) {
		return nil, d.Err
	}
	w.addMissingToolCalls(d.Node(id), c)
	for choice := 1; choice < len(replies); choice++ {
		alternative := *c
		alternative.SelectReply(d.Digests(), replies, choice)
		alternativeID := w.respond(&alternative, dedup.FindChoice(d, w.session, &alternative, d.Node(id)))
		w.addMissingToolCalls(d.Node(alternativeID), &alternative)
	}
	linkRecalled(d, w.session, c, w.newMessages)
	routing.ShareSubjects(d, w.session.ID)
	w.tools.Reclaim(d.Node(id))
	w.execute(c, id, executions)
	w.addToolDetails(d.Node(id), c.Chat.GetToolCalls())
	w.linkTransfers(id, c.Chat.GetTransfersTo())
	dedup.DiscountIfArchived(d, w.notes, d.Node(id))
	w.storeOtherModels(d.Node(id), c)
	return d.Node(id), nil
}

// execute completes the invocations of a response and of those before it with the executions of its call.
func (w *callWriter) execute(c *request.Prepared, responseID string, executions []*request.Execution) {
	if c.IsFromChat() {
		w.tools.ExecuteOwn(executions, w.draft.Node(responseID))
		return
	}
	for _, e := range executions {
		w.tools.Execute(e, toolcalls.ResponsesOf(w.draft, responseID))
	}
}
