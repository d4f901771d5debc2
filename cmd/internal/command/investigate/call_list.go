package investigate

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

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
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			if err := selection.Fill(ctx, c, req); err != nil {
				return err
			}
			reply, err := c.Usage().ListCalls(ctx, req)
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
	cmd := p.Client(cli.Verb{
		Use: "tool-calls", Short: "List tool invocations, and find those that contain a string", Args: cobra.NoArgs,
		Formats: []render.Format{render.FormatCSV},
		Example: `  memory-graph tool-calls --contains 'rm -rf' --after 7d
  memory-graph tool-calls --tool search --sort latency`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			selection = p.AddSelectionFlags(f, req)
			f.Lookup("tool").Usage = "only invocations of this tool"
			addSortFlag(f, &req.OrderBy, "time (the default) or latency")
			addPageFlags(f, &req.Limit, &req.PageToken)
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			if err := selection.Fill(ctx, c, req); err != nil {
				return err
			}
			reply, err := c.Usage().ListToolInvocations(ctx, req)
			if err != nil {
				return err
			}
			return showListPage(c, reply, reply.ToolInvocations, render.ToolCallTable, render.ToolCallCSV)
		},
	})
	cmd.Aliases = []string{"tool-invocations"}
	return cmd
}

type listPage interface {
	proto.Message
	GetNextPageToken() string
	GetWarnings() []string
}

func showListPage[T any](c *cli.Call, page listPage, items []T, table func([]T) string, csv func([]T) ([]string, [][]string)) error {
	c.PrintWarnings(page.GetWarnings())
	more := ""
	if token := page.GetNextPageToken(); token != "" {
		more = "there are more; continue with --page-token " + render.Sanitize(token) + "\n"
	}
	if c.Out.Format == render.FormatCSV {
		fmt.Fprint(c.Stderr, more)
		return c.Out.CSV(csv(items))
	}
	return c.Out.Show(page, func() string { return table(items) + "\n" + more })
}
