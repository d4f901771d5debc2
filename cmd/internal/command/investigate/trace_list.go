package investigate

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func newTracesCommand(p *cli.Program) *cobra.Command {
	req := &pb.ListTracesRequest{}
	var selection *cli.Selection
	var all bool
	return p.Client(cli.Verb{
		Use: "traces", Short: "List traces with their question, answer, duration and cost", Args: cobra.NoArgs,
		Formats: []render.Format{render.FormatCSV},
		Long: `List traces, the latest start first. Calls that were recorded without a trace id form one trace for each user
turn. memory-graph trace ID shows the steps of one.`,
		Example: `  memory-graph traces --user ada --after 7d
  memory-graph traces --failed --environment production
  memory-graph traces --sort cost --after 7d --limit 10
  memory-graph traces --session ticket-4711 --oldest-first -o csv`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			selection = p.AddSelectionFlags(f, req)
			f.BoolVar(&req.OldestFirst, "oldest-first", false, "reverse the order")
			addSortFlag(f, &req.OrderBy, "time (the default), duration or cost")
			addPageFlags(f, &req.Limit, &req.PageToken)
			cli.AddAllFlag(f, &all)
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			if err := selection.Fill(ctx, c, req); err != nil {
				return err
			}
			reply, err := cli.ReadList(ctx, c, graphgrpc.NewTraceServiceClient(c.Conn).ListTraces, req, all)
			if err != nil {
				return err
			}
			return showListPage(c, reply, reply.Traces, render.TraceTable, render.TraceCSV)
		},
	})
}
