package score

import (
	"cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// resolveRun returns the id of the dataset run with an id or a name. Any other ref is the id of a run that may arrive later.
func resolveRun(v graph.View, ref string) (id string, err error) {
	if ref == "" {
		return "", nil
	}
	if _, found, err := v.NodeByID(stored.RunNodeID(ref)); found || err != nil {
		return ref, err
	}
	for n, err := range stored.Walk(v, graph.Walk{Type: stored.RunType}) {
		switch run := n.GetRecording().GetDatasetRun(); {
		case err != nil:
			return "", err
		case run.GetName() != ref:
		case id != "":
			return "", graph.Invalidf("run_id", "%q is the name of several runs: give an id, such as %s or %s", ref, id, run.Id)
		default:
			id = run.Id
		}
	}
	return cmp.Or(id, ref), nil
}
