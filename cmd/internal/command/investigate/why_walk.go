package investigate

import (
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// walkFlags say what a walk follows, and what it shows.
type walkFlags struct {
	downstream                    bool
	direction                     string
	edgeTypes, nodeTypes, filters []string
}

func (w *walkFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.BoolVar(&w.downstream, "downstream", false, "show what later saw the node or was made from it")
	f.StringVar(&w.direction, "direction", "", "upstream (the default), downstream, or both at each step")
	f.StringSliceVar(&w.edgeTypes, "edge-type", nil, "follow only stored edges of this type, such as transfers-to; may be repeated")
	f.StringSliceVar(&w.nodeTypes, "type", nil, "show only nodes of this type, such as response, tool or agent; may be repeated")
	f.StringArrayVar(&w.filters, "filter", nil, "show only nodes that match key=value, as in query; may be repeated")
}

func (w *walkFlags) fill(req *pb.ProvenanceRequest) (err error) {
	req.Direction = w.direction
	if w.downstream {
		if w.direction != "" && w.direction != "downstream" {
			return cli.Usagef("--downstream contradicts --direction %q", w.direction)
		}
		req.Direction = "downstream"
	}
	for _, name := range w.edgeTypes {
		t, err := cli.ParseEnum[pb.EdgeType]("edge type", "EDGE_TYPE_", pb.EdgeType_name, name)
		if err != nil {
			return err
		}
		req.EdgeTypes = append(req.EdgeTypes, t)
	}
	for _, name := range w.nodeTypes {
		t, err := cli.ParseEnum[pb.NodeType]("node type", "NODE_TYPE_", pb.NodeType_name, name)
		if err != nil {
			return err
		}
		req.NodeTypes = append(req.NodeTypes, t)
	}
	if req.Filters, err = cli.ParseFilters(w.filters); err != nil {
		return err
	}
	return cli.CheckSatisfiable(req.NodeTypes, req.Filters, false)
}

// selects reports whether the flags leave out some of the nodes that the walk visits.
func (w *walkFlags) selects() bool { return len(w.nodeTypes)+len(w.filters) > 0 }
