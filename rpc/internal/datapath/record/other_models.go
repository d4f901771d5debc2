package record

// A response has one model and one price. This file stores the billed steps of other models as asides of their call.

import (
	"slices"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// stepsMetadata is the custom metadata that a response shares with the asides of its steps. It passes to a response that
// replaces this one, so that another report of the call finds them.
const stepsMetadata = "usage_steps_id"

func stepsID(response *pb.Node) string {
	return response.GetResponse().GetMetadata().GetCustom()[stepsMetadata]
}

func stepCallID(stepsID string, i int) string { return stepsID + "-" + strconv.Itoa(i) }

// storeOtherModels plans the asides of a call's steps, unless an earlier report has done so.
func (w *callWriter) storeOtherModels(response *pb.Node, c *request.Prepared) {
	var steps []message.Step
	if c.Steps != nil {
		steps = c.Steps.Others
	}
	if c.Choice == 0 {
		steps = slices.Concat(steps, message.ImageSteps(c.ImageTool, c.Tools, c.Reply))
	}
	counts := stored.IsCall(response) && !response.GetRecording().GetFolded()
	if len(steps) == 0 || !counts || stepsID(response) != "" {
		return
	}
	n := w.draft.Edit(response)
	if n == nil { // the session is held
		return
	}
	recorded.AddCustom(n, map[string]string{stepsMetadata: n.Id})
	w.draft.Put(n, "")
	asides := *w
	asides.report = &dedup.Report{}
	for i, step := range steps {
		aside := &request.Call{
			Aside: true, CallID: stepCallID(n.Id, i), Model: truncate.Bytes(step.Model, graph.MaxNameBytes), Usage: &step.Usage,
			HourWrites: step.HourWrites, Media: step.Media, Host: c.Host, Service: c.Service, Agent: c.Agent, Labels: c.Labels,
			End: stored.FirstTime(c.End, c.Start), Metadata: map[string]string{stepsMetadata: n.Id, stored.StepMetadata: step.Kind},
		}
		if c.Cost != nil { // a stated cost is that of the whole call
			aside.Cost = new(0.0)
		}
		asides.putAside(request.Prepare(w.draft, aside))
	}
}

// deleteSteps deletes the asides of a response's steps.
func (w *callWriter) deleteSteps(response *pb.Node) {
	for i := 0; ; i++ {
		aside := w.draft.Newest(recorded.CallKey(stepCallID(stepsID(response), i), 0))
		if !stored.Call(aside).GetAside() || w.draft.Edit(aside) == nil {
			return
		}
		w.draft.Delete(aside.Id)
	}
}
