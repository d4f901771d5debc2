package record

import (
	"maps"
	"slices"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// maxRetractResponses bounds the responses of a session in which an input is retracted, because all are read.
const maxRetractResponses = 1000

// RetractInputs removes the stored input of each call whose span is now reported with more messages, and the nodes that
// only that input had. Log records do not say how many there are, so an input may have been stored in part. Recording
// the calls afterwards stores their new inputs. An [Update] may replace an input by any other.
func RetractInputs(t *txn.Txn, calls []*Call) error {
	for len(calls) > 0 {
		done := 0
		err := runPlan(t, func(p *planner) {
			for done = 0; done < len(calls) && len(p.writes) == 0; done++ {
				clear(p.keys) // only the session that changes is a condition
				clear(p.sessions)
				p.retract(calls[done])
			}
		})
		if err != nil {
			return err
		}
		calls = calls[done:]
	}
	return nil
}

func (p *planner) retract(c *Call) {
	response := p.newest(spanKey(&call{Call: c}, c.SpanID))
	recorded := response.GetRecording().GetCall()
	if !p.replacesInput(c, recorded) || c.validate(p.snap.Now) != nil {
		return
	}
	p.current = p.session(response.SessionId)
	if !p.current.rearrangeable() {
		return
	}
	responses, ok := p.members(p.current, stored.ResponseType, maxRetractResponses)
	if !ok {
		return
	}
	unused := map[string]*pb.ContextEntry{}
	for _, e := range p.usedEntries(recorded) {
		unused[e.Id] = stored.Entry(e)
	}
	for _, other := range responses {
		if other.Id != response.Id {
			for _, e := range p.usedEntries(other.GetRecording().GetCall()) {
				delete(unused, e.Id)
			}
		}
	}
	op := &logpb.Rearrange{SessionId: p.current.ID, DetachedResponseId: response.Id}
	remove := func(ids ...string) {
		for _, id := range ids {
			if p.Node(id) != nil {
				op.Removed = append(op.Removed, &logpb.RemovedNode{Id: id})
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(unused)) {
		remove(id)
		if n := p.Node(unused[id].NodeId); n.GetType() != stored.ToolType && n.GetRecording().GetCall() == nil {
			remove(n.GetId())
			remove(n.GetRecording().GetToolInvocationIds()...)
		}
	}
	p.add(&logpb.RecordWrite{Operation: &logpb.RecordWrite_Rearrange{Rearrange: op}})
	n := p.edit(response)
	recorded, n.GetResponse().PromptId = n.Recording.Call, ""
	recorded.Context, recorded.Reasoning, recorded.ParentEntryId, recorded.InputDigest, recorded.InputCount = nil, nil, "", nil, 0
	p.put(n, "")
	p.requireOneCommand()
}

// usedEntries returns the entries of a call's context and of its output.
func (p *planner) usedEntries(c *pb.ModelCall) []*pb.Node {
	entries := p.contextEntries(c)
	if len(entries) > 0 && c.OutputDigest != nil {
		if e := p.child(c.ParentEntryId, c.OutputDigest); e != nil {
			entries = append(entries, e)
		}
	}
	return entries
}
