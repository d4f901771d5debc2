package investigate

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// maxWhyNodes is the highest limit that the server accepts.
const maxWhyNodes = 2000

func newWhyCommand(p *cli.Program) *cobra.Command {
	req := &pb.ProvenanceRequest{}
	var walk walkFlags
	var tree render.TreeOptions
	var test causeTest
	return p.Client(cli.Verb{
		Use: "why NODE", Short: "Show the sources of a node, or what was derived from it", Args: cobra.ExactArgs(1),
		Long: `Show the sources of a node: the messages that the model saw, tool results, retrieved documents, templates,
agents, hand-offs and references, across sessions. With --downstream, show what later saw the node or was made from it.
NODE is the id of a node, the call_id of a recorded response, a trace id for its answer, a session's id, prefix or
key, or the name of an agent or a template. A relation that was not recorded, but inferred from the order of events, has
a question mark in the tree and a dashed line in a diagram. The tree leads with documents, memories and failed tools, and
folds earlier messages.

With --edge-type, follow exactly the stored edges of those types, also through agents. --type and --filter select the
nodes to show, as in query; the walk still passes through the others.

With --test, replay the call unchanged and without each document, memory and tool result, and name the sources that
cause a bad answer. This calls a model many times; --dry-run shows the cost.`,
		Example: `  memory-graph why chatcmpl-9
  memory-graph why 0196fd1e-8c33-7e55-a1b2-6f7a8b9c0d1e --downstream --ids
  memory-graph why billing --downstream --edge-type handled-by,invokes --type tool --filter status=failed
  memory-graph why chatcmpl-9 -o dot | dot -Tsvg > why.svg
  memory-graph why chatcmpl-9 --test --bad-if '90 days' --model-url https://api.openai.com/v1`,
		Formats: []render.Format{render.FormatDOT, render.FormatMermaid},
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			walk.add(cmd)
			f.Int32Var(&req.Depth, "depth", 0, "maximum number of relations to follow from the node, at most 100 (default 10)")
			f.Int32Var(&req.Limit, "limit", 0, "maximum number of nodes to show, at most 2000 (default 200)")
			f.BoolVar(&req.RecordedOnly, "recorded-only", false, "leave out inferred relations")
			f.BoolVar(&tree.Full, "history", false, "show every message in the tree, in the order of the conversation")
			f.BoolVar(&tree.IDs, "ids", false, "show the id of each node in the tree")
			test.addFlags(cmd)
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if test.enabled {
				if walk.selects() || len(walk.edgeTypes) > 0 {
					return cli.Usagef("--test replays every source of the call, so it takes no --edge-type, --type or --filter")
				}
				return test.run(ctx, c, args[0])
			}
			if err := walk.fill(req); err != nil {
				return err
			}
			reply, err := cli.ReadReference(ctx, c, args[0], cli.NodeTarget, func(id string) (*pb.ProvenanceResponse, error) {
				req.NodeId = id
				return readProvenance(ctx, c, req)
			})
			if err != nil {
				return err
			}
			c.PrintWarnings(reply.Warnings)
			switch c.Out.Format {
			case render.FormatDOT:
				return c.Out.Text(render.ProvenanceDOT(reply))
			case render.FormatMermaid:
				return c.Out.Text(render.ProvenanceMermaid(reply))
			}
			tree.Width = c.Out.Width
			tree.Selective = walk.selects()
			return c.Out.Show(reply, func() string { return render.ProvenanceTree(reply, tree) })
		},
	})
}

// readProvenance reads more than the default limit for a tree with history, which would otherwise displace the sources.
func readProvenance(ctx context.Context, c *cli.Call, req *pb.ProvenanceRequest) (*pb.ProvenanceResponse, error) {
	service := graphgrpc.NewProvenanceServiceClient(c.Conn)
	reply, err := service.Provenance(ctx, req)
	isDefaultTree := req.Limit == 0 && c.Out.Format == render.FormatTable
	if !isDefaultTree || !reply.GetTruncated() || !slices.ContainsFunc(reply.Nodes, render.IsHistory) {
		return reply, err
	}
	req.Limit = maxWhyNodes
	return service.Provenance(ctx, req)
}
