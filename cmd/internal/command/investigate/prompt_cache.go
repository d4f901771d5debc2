package investigate

import (
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func newCacheCommand(p *cli.Program) *cobra.Command {
	req := &pb.GetCacheReportRequest{}
	var selection *cli.Selection
	return p.Client(cli.Verb{
		Use: "cache [SESSION|RESPONSE]", Short: "Show why the prompt cache missed, and what that cost", Args: cobra.MaximumNArgs(1),
		Long: `Show why the provider's prompt cache missed, and an estimate of what that cost. Without an argument, or with a
session's id or key, the causes are ranked by cost, each with an example. With the id of a response, or its
call_id, that call is compared with the earlier one that shares the longest prefix; the filters do not apply.`,
		Example: `  memory-graph cache --after 7d
  memory-graph cache ticket-4711
  memory-graph cache chatcmpl-9 -o json`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			selection = p.AddSelectionFlags(f, req)
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if len(args) == 0 {
				return showCacheReport(ctx, c, selection, req)
			}
			if selection.Session != "" {
				return cli.Usagef("give either an argument or --session")
			}
			if shown, err := showCacheDiagnosis(ctx, c, args[0]); shown || err != nil {
				return err
			}
			selection.Session = args[0]
			err := showCacheReport(ctx, c, selection, req)
			if status.Code(err) == codes.NotFound {
				return status.Errorf(codes.NotFound, "no response, call or session has the id or key %q", args[0])
			}
			return err
		},
	})
}

// showCacheDiagnosis shows the diagnosis of a response. It returns false if the id names none.
func showCacheDiagnosis(ctx context.Context, c *cli.Call, id string) (shown bool, err error) {
	if err := c.ResolveNodeIDs(ctx, &id); err != nil {
		return false, err
	}
	diagnosis, err := graphgrpc.NewPromptCacheServiceClient(c.Conn).GetDiagnosis(ctx, &pb.GetCacheDiagnosisRequest{ResponseId: id})
	if code := status.Code(err); id != "" && (code == codes.NotFound || code == codes.InvalidArgument) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, c.Out.Show(diagnosis, func() string { return render.CacheDiagnosis(diagnosis) })
}

func showCacheReport(ctx context.Context, c *cli.Call, selection *cli.Selection, req *pb.GetCacheReportRequest) error {
	if err := selection.Fill(ctx, c, req); err != nil {
		return err
	}
	report, err := graphgrpc.NewPromptCacheServiceClient(c.Conn).GetReport(ctx, req)
	if err != nil {
		return err
	}
	c.PrintWarnings(report.GetWarnings())
	return c.Out.Show(report, func() string { return render.CacheReport(report) })
}
