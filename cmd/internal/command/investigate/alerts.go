package investigate

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func newAlertsCommand(p *cli.Program) *cobra.Command {
	return p.Group("alerts", "List the regressions that the server has found, and test its webhook", `  memory-graph alerts list
  memory-graph alerts test`,
		newListAlertsCommand(p), newTestAlertCommand(p))
}

func newListAlertsCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "list", Short: "List the open alerts, and those that ended in the last 30 days", Args: cobra.NoArgs,
		Long: `List the tenant's open alerts, and those that ended in the last 30 days. An alert stores no names, so the findings of
the first three are computed again from the traces. For another, pass the time of its check to changes --before.`,
		Example: `  memory-graph alerts list
  memory-graph alerts list -o json`,
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			reply, err := graphgrpc.NewAlertServiceClient(c.Conn).ListAlerts(ctx, &pb.ListAlertsRequest{})
			if err != nil {
				return err
			}
			c.PrintWarnings(reply.Warnings)
			return c.Out.Show(reply, func() string { return render.Alerts(reply) })
		},
	})
}

func newTestAlertCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "test", Short: "Send a sample alert to the webhook", Args: cobra.NoArgs,
		Long:    `Send a sample alert to the webhook of the node that answers, and store nothing. It needs the role operator.`,
		Example: `  memory-graph alerts test`,
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			reply, err := graphgrpc.NewAlertServiceClient(c.Conn).TestAlert(ctx, &pb.TestAlertRequest{})
			if err != nil {
				return err
			}
			c.PrintWarnings(reply.Warnings)
			sample := "an unsigned sample"
			if reply.Signed {
				sample = "a signed sample"
			}
			return c.Out.Show(reply, func() string { return fmt.Sprintf("the webhook accepted %s with status %d", sample, reply.StatusCode) })
		},
	})
}
