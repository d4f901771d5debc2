package investigate

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func newTracesCommand(p *cli.Program) *cobra.Command {
	req := &pb.ListTracesRequest{}
	var selection *cli.Selection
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
			f.StringVar(&req.Name, "name", "", "only traces with this name")
			f.BoolFunc("failed", "only traces with a failed step; --failed=false leaves them out", func(text string) error {
				failed, err := strconv.ParseBool(text)
				req.Failed = &failed
				return err
			})
			f.StringArrayVar(&req.Score, "score", nil, "only traces with such a score: "+cli.ScoreConditionHelp)
			f.Var(cli.OptionalText{Value: &req.Model}, "model", "only traces with a call of this model")
			f.Var(cli.OptionalText{Value: &req.Tool}, "tool", "only traces that invoked this tool")
			f.Var(cli.OptionalText{Value: &req.Template}, "template", "only traces with a call from this prompt or template")
			f.Var(cli.OptionalText{Value: &req.TemplateVersion}, "template-version", "only traces with a call from this version of it")
			f.StringVar(&req.Source, "source", "", "only traces in which a call had a document of this source")
			f.BoolVar(&req.OldestFirst, "oldest-first", false, "reverse the order")
			addSortFlag(f, &req.OrderBy, "time (the default), duration or cost")
			addPageFlags(f, &req.Limit, &req.PageToken)
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			if err := selection.Fill(ctx, c); err != nil {
				return err
			}
			reply, err := graphgrpc.NewTraceServiceClient(c.Conn).ListTraces(ctx, req)
			if err != nil {
				return err
			}
			return showListPage(c, reply, reply.Traces, render.TraceTable, render.TraceCSV)
		},
	})
}
