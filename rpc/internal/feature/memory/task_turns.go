package memory

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// taskTurns collects the turns that the calls of an experiment's task produced or were sent. Edges cannot show that, because
// tasks that begin alike in one session share a prompt.
type taskTurns struct {
	nodes *stored.Cache
	ids   map[string]bool
	// walked maps the id of a context entry to the length of the longest run that was read and ends at that entry.
	walked map[string]int
}

// turnsOfTraces returns the ids of the turns that the newest recorded.MaxTraceResponses calls of each trace produced or
// were sent.
func turnsOfTraces(v graph.View, traceIDs []string) (map[string]bool, error) {
	t := taskTurns{nodes: stored.NewCache(v), ids: map[string]bool{}, walked: map[string]int{}}
	for _, id := range traceIDs {
		calls := 0
		for response, err := range stored.Lookup(v, recorded.TraceKey(id)) {
			if err != nil {
				return nil, err
			}
			t.addCall(response.Node)
			calls++
			if calls == recorded.MaxTraceResponses {
				break
			}
		}
	}
	return t.ids, t.nodes.Err
}

func (t *taskTurns) addCall(response *pb.Node) {
	t.ids[response.Id] = true
	t.ids[response.GetResponse().GetPromptId()] = true
	for _, run := range stored.Call(response).GetContext() {
		id := run.LastEntryId
		for left := int(run.Count); id != "" && left > t.walked[id]; left-- {
			t.walked[id] = left
			entry := stored.Entry(t.nodes.Node(id))
			t.ids[entry.GetNodeId()] = true
			id = entry.GetParentId()
		}
	}
}
