package investigate

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func addPageFlags(f *pflag.FlagSet, limit *int32, token *string) {
	f.Int32Var(limit, "limit", 0, "rows per page, up to 1000; 0 means 100")
	f.StringVar(token, "page-token", "", "continue from the token that the previous page returned")
}

// addSortFlag adds --sort, and the API's name for it.
func addSortFlag(f *pflag.FlagSet, order *string, values string) {
	f.StringVar(order, "sort", "", "highest first by "+values)
	f.StringVar(order, "order-by", "", "the same as --sort")
}

func newCallsCommand(p *cli.Program) *cobra.Command {
	req := &pb.ListCallsRequest{}
	var selection *cli.Selection
	var all bool
	return p.Client(cli.Verb{
		Use: "calls", Short: "List model calls: the latest, slowest, most expensive or failed", Args: cobra.NoArgs,
		Formats: []render.Format{render.FormatCSV},
		Example: `  memory-graph calls --sort latency --after yesterday --before today --limit 20
  memory-graph calls --failed --release v42 --user ada
  memory-graph calls --score 'helpful<0.5' -o csv`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			selection = p.AddSelectionFlags(f, req)
			addSortFlag(f, &req.OrderBy, "time (the default), latency, cost, tokens or lost_tokens")
			addPageFlags(f, &req.Limit, &req.PageToken)
			cli.AddAllFlag(f, &all)
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			if err := selection.Fill(ctx, c, req); err != nil {
				return err
			}
			reply, err := cli.ReadList(ctx, c, c.Usage().ListCalls, req, all)
			if err != nil {
				return err
			}
			return showListPage(c, reply, reply.Calls, render.CallTable, render.CallCSV)
		},
	})
}

func newToolCallsCommand(p *cli.Program) *cobra.Command {
	req := &pb.ListToolInvocationsRequest{}
	var selection *cli.Selection
	var all bool
	cmd := p.Client(cli.Verb{
		Use: "tool-calls", Short: "List tool invocations, and find those that contain a string", Args: cobra.NoArgs,
		Formats: []render.Format{render.FormatCSV},
		Example: `  memory-graph tool-calls --contains 'rm -rf' --after 7d --all
  memory-graph tool-calls --tool search --sort latency`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			selection = p.AddSelectionFlags(f, req)
			f.Lookup("tool").Usage = "only invocations of this tool"
			addSortFlag(f, &req.OrderBy, "time (the default) or latency")
			addPageFlags(f, &req.Limit, &req.PageToken)
			cli.AddAllFlag(f, &all)
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			if err := selection.Fill(ctx, c, req); err != nil {
				return err
			}
			reply, err := cli.ReadList(ctx, c, c.Usage().ListToolInvocations, req, all)
			if err != nil {
				return err
			}
			return showListPage(c, reply, reply.ToolInvocations, render.ToolCallTable, render.ToolCallCSV)
		},
	})
	cmd.Aliases = []string{"tool-invocations"}
	return cmd
}

func showListPage[T any](c *cli.Call, page cli.SearchedPage, items []T, table func([]T) string, csv func([]T) ([]string, [][]string)) error {
	continuation := "continue with --page-token " + render.Sanitize(page.GetNextPageToken()) + "\n"
	more := ""
	if page.GetStoppedEarly() {
		more = "there may be more; " + continuation
	} else if page.GetNextPageToken() != "" {
		more = "there are more; " + continuation
	}
	if c.Out.Format == render.FormatCSV {
		fmt.Fprint(c.Stderr, more)
		return c.Out.CSV(csv(items))
	}
	return c.Out.Show(page, func() string {
		if len(items) == 0 && page.GetStoppedEarly() {
			return "no match so far; " + continuation
		}
		return table(items) + "\n" + more
	})
}
