package record

import (
	"maps"
	"slices"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/matching"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// maxRetractResponses bounds the responses of a session in which an input is retracted, because all are read.
const maxRetractResponses = 1000

// RetractInputs removes the stored input of each call whose span is now reported with more messages, and the nodes that
// only that input had. Log records do not say how many messages an input has, so an input may have been stored in part.
// Recording the calls afterwards stores their new inputs. A [request.Update] may replace an input by any other.
func RetractInputs(t *txn.Txn, calls []*request.Call) error {
	for len(calls) > 0 {
		done := 0
		err := txn.RunDraft(t, func(d *txn.Draft) {
			for done = 0; done < len(calls) && len(d.Steps) == 0; done++ {
				d.DropConditions() // only the session that changes is a condition
				retract(d, calls[done])
			}
		})
		if err != nil {
			return err
		}
		calls = calls[done:]
	}
	return nil
}

func retract(d *txn.Draft, c *request.Call) {
	response := d.Newest(recorded.ChoiceKey(c.TraceID, c.SpanID, 0))
	modelCall := response.GetRecording().GetCall()
	if !replacesInput(d, c, modelCall) || c.Validate(d.Snap.Now) != nil {
		return
	}
	session := d.Session(response.SessionId)
	if !session.Rearrangeable() {
		return
	}
	responses, ok := d.Members(session, stored.ResponseType, maxRetractResponses)
	if !ok {
		return
	}
	unused := map[string]*pb.ContextEntry{}
	for _, e := range matching.TreeOf(d, session).UsedEntries(modelCall) {
		unused[e.Id] = stored.Entry(e)
	}
	for _, other := range responses {
		if other.Id != response.Id {
			for _, e := range matching.TreeOf(d, session).UsedEntries(other.GetRecording().GetCall()) {
				delete(unused, e.Id)
			}
		}
	}
	op := &logpb.Rearrange{SessionId: session.ID, DetachedResponseId: response.Id}
	remove := func(ids ...string) {
		for _, id := range ids {
			if d.Node(id) != nil {
				op.Removed = append(op.Removed, &logpb.RemovedNode{Id: id})
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(unused)) {
		remove(id)
		if n := d.Node(unused[id].NodeId); n.GetType() != stored.ToolType && n.GetRecording().GetCall() == nil {
			remove(n.GetId())
			remove(n.GetRecording().GetToolInvocationIds()...)
		}
	}
	d.Rearrange(op)
	n := d.Edit(response)
	modelCall = n.Recording.Call
	n.GetResponse().PromptId = ""
	modelCall.Context = nil
	modelCall.Partial = false
	modelCall.Reasoning = nil
	modelCall.ParentEntryId = ""
	modelCall.InputDigest = nil
	modelCall.InputCount = 0
	d.Put(n, "")
	d.RequireOneCommand()
}
