package investigate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func newUsageCommand(p *cli.Program) *cobra.Command {
	req := &pb.UsageRequest{}
	var selection *cli.Selection
	var by []string
	var byFlag *pflag.Flag
	return p.Client(cli.Verb{
		Use: "usage", Short: "Show calls, tokens, cost, latency and failures by model, agent, tool or time", Args: cobra.NoArgs,
		Formats: []render.Format{render.FormatCSV},
		Long: `usage sums the model calls and tool invocations in the graph, by their own timestamps. Deleted and erased
sessions do not count. Cost comes from your prices (memory-graph price), else from what the application stated,
else from the built-in list prices.

Without --by, the table groups by requested_model, which the successes and the failures of a model share. CSV, JSON
and YAML group by model, the name in the reply.`,
		Example: `  memory-graph usage --by model,day --after 30d
  memory-graph usage --by error --failed --sort failures --after yesterday
  memory-graph usage --by tool --sort tool_failures
  memory-graph usage --by user,month --time-zone Europe/Berlin -o csv`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.StringSliceVar(&by, "by", []string{"model"},
				"group by model, requested_model, agent, tool, template, template_version, session, user, service, environment, release, tag, "+
					"finish_reason, error, cache_cause, metadata.KEY, call_metadata.KEY, and one of minute, hour, day, week and month")
			byFlag = f.Lookup("by")
			selection = p.AddSelectionFlags(f, req)
			f.Lookup("tool").Usage = "only invocations of this tool"
			addSortFlag(f, &req.OrderBy, "calls, total_tokens, cost, failures, failed_calls, tool_calls, tool_failures, lost_tokens or lost_cost")
			f.Int32Var(&req.Limit, "limit", 0, "rows, up to 100000; 0 means 10000")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			if err := selection.Fill(ctx, c, req); err != nil {
				return err
			}
			req.GroupBy = dimensions(by)
			if !byFlag.Changed && c.Out.Format == render.FormatTable {
				req.GroupBy = []string{"requested_model"}
			}
			return showUsage(ctx, c, req)
		},
	})
}

// dimensions returns the values of --by as the server spells them in its groups.
func dimensions(by []string) (names []string) {
	for name := range strings.SplitSeq(strings.Join(by, ","), ",") {
		name = strings.TrimSpace(name)
		if !strings.Contains(name, ".") {
			name = strings.ToLower(name)
		}
		if name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

func showUsage(ctx context.Context, c *cli.Call, req *pb.UsageRequest) error {
	reply, err := c.Usage().Usage(ctx, req)
	if err != nil {
		return err
	}
	c.PrintWarnings(reply.GetWarnings())
	if reply.GetTruncated() {
		fmt.Fprintf(c.Stderr, "warning: only the first %s %s shown; raise --limit, filter, or shorten the time range\n",
			plural.Count(len(reply.GetRows()), "group"), plural.Choose(len(reply.GetRows()), "is", "are"))
	}
	if c.Out.Format == render.FormatCSV {
		return c.Out.CSV(render.UsageCSV(req.GroupBy, reply))
	}
	return c.Out.Show(reply, func() string { return render.UsageTable(req.GroupBy, reply) })
}
