package investigate

import (
	"context"
	"slices"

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
	var metadata []string
	var after, before, zone string
	return p.TopLevelClient(cli.Verb{
		Use: "cache [SESSION|RESPONSE]", Short: "Show why the prompt cache missed, and what that cost", Args: cobra.MaximumNArgs(1),
		Long: `Show why the provider's prompt cache missed, and an estimate of what that cost. Without an argument, or with a
session's id or key, the causes are ranked by money, each with an example. With the id of a response, or its
call_id, that call is compared with the earlier one that shares the longest prefix; the filters do not apply.`,
		Example: `  memory-graph cache --after 7d
  memory-graph cache ticket-4711
  memory-graph cache chatcmpl-9 -o json`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.StringVar(&after, "after", "", "from this time on: a date, RFC 3339, or a duration ago such as 7d")
			f.StringVar(&before, "before", "", "up to this time, which is not included")
			f.StringVar(&zone, "time-zone", "", "IANA zone of dates in --after and --before (default UTC)")
			f.StringArrayVar(&metadata, "metadata", nil, "only sessions with this key=value; may be repeated")
			f.StringArrayVar(&req.Tags, "tag", nil, "only calls with this tag; may be repeated")
			for name, value := range map[string]**string{
				"model": &req.Model, "agent": &req.Agent, "environment": &req.Environment, "release": &req.Release,
			} {
				f.Var(cli.OptionalText{Value: value}, name, "only calls of this "+name)
			}
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) (err error) {
			if req.After, req.Before, err = cli.ParseHalfOpenRange("", after, before, zone, p.Now()); err != nil {
				return err
			}
			if req.Metadata, err = cli.ParsePairs("metadata", metadata); err != nil {
				return err
			}
			if len(args) > 0 {
				return showCacheOf(ctx, c, args[0], req)
			}
			return showCacheReport(ctx, c, req)
		},
	})
}

// showCacheOf shows the diagnosis of a response or, if the id names none, the report of a session.
func showCacheOf(ctx context.Context, c *cli.Call, id string, req *pb.GetCacheReportRequest) error {
	one := &pb.GetCacheDiagnosisRequest{ResponseId: id}
	if err := c.ResolveNodeIDs(ctx, &one.ResponseId); err != nil {
		return err
	}
	isUnknown := func(err error) bool {
		return id != "" && slices.Contains([]codes.Code{codes.NotFound, codes.InvalidArgument}, status.Code(err))
	}
	diagnosis, err := graphgrpc.NewPromptCacheServiceClient(c.Conn).GetDiagnosis(ctx, one)
	if err == nil {
		return c.Out.Show(diagnosis, func() string { return render.CacheDiagnosis(diagnosis) })
	}
	if isUnknown(err) {
		req.SessionId, err = c.ResolveSession(ctx, id)
	}
	if isUnknown(err) {
		return status.Errorf(codes.NotFound, "no response, call or session has the id or key %q", id)
	} else if err != nil {
		return err
	}
	return showCacheReport(ctx, c, req)
}

func showCacheReport(ctx context.Context, c *cli.Call, req *pb.GetCacheReportRequest) error {
	report, err := graphgrpc.NewPromptCacheServiceClient(c.Conn).GetReport(ctx, req)
	if err != nil {
		return err
	}
	c.PrintWarnings(report.GetWarnings())
	return c.Out.Show(report, func() string { return render.CacheReport(report) })
}

func showContextDiff(ctx context.Context, c *cli.Call, id, otherID string) error {
	req := &pb.DiffContextsRequest{ResponseId: id, OtherResponseId: otherID}
	if err := c.ResolveNodeIDs(ctx, &req.ResponseId, &req.OtherResponseId); err != nil {
		return err
	}
	diff, err := graphgrpc.NewPromptCacheServiceClient(c.Conn).DiffContexts(ctx, req)
	if err != nil {
		return err
	}
	c.PrintWarnings(diff.GetWarnings())
	return c.Out.Show(diff, func() string { return render.ContextDiff(diff) })
}
