package stored

import (
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// CheckNoHeldEdge refuses the deletion of an agent or a template that has an edge to a session under a legal hold. Apply
// checks only as many edges as one command may read.
func CheckNoHeldEdge(v graph.View, id string) error {
	rec, found, err := v.NodeByID(id)
	if err != nil || !found {
		return err
	}
	for _, incoming := range []bool{false, true} {
		for e, err := range v.Edges(graph.EdgeWalk{Node: rec.Position, Incoming: incoming}) {
			if err != nil {
				return err
			}
			a, err := v.Archive(max(e.FromSession, e.ToSession)) // the node's own end is in no session
			if err != nil {
				return err
			}
			if h := a.GetHold(); h != nil {
				return &graph.Error{
					Kind: graph.Precondition, Reason: graph.ReasonHeld, ResourceType: "session", ResourceName: a.SessionId,
					Message: fmt.Sprintf("Session %s is under a legal hold (%s): nothing of it may be changed or deleted", a.SessionId, h.Reason),
				}
			}
		}
	}
	return nil
}
