package improve

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func newQuarantineCommand(p *cli.Program) *cobra.Command {
	return p.Group("quarantine", "Exclude a bad source, and everything derived from it, from recall",
		`  memory-graph quarantine add --source kb/refunds.md --dry-run
  memory-graph quarantine add --source kb/refunds.md --reason "Outdated policy"
  memory-graph quarantine lift "$QUARANTINE"`,
		newQuarantineAddCommand(p), newQuarantineListCommand(p), newQuarantineShowCommand(p), newQuarantineLiftCommand(p))
}

func quarantines(c *cli.Call) graphgrpc.QuarantineServiceClient {
	return graphgrpc.NewQuarantineServiceClient(c.Conn)
}

func addAffectedPageFlags(cmd *cobra.Command, limit *int32, token *string) {
	cmd.Flags().Int32Var(limit, "limit", 0, "affected nodes per page, up to 1000; 0 means 100")
	cmd.Flags().StringVar(token, "page-token", "", "continue from the token that the previous page returned")
}

func newQuarantineAddCommand(p *cli.Program) *cobra.Command {
	req := &pb.CreateQuarantineRequest{}
	return p.Client(cli.Verb{
		Use: "add [NODE]", Short: "Quarantine a source, and count the affected records", Kind: cli.Write, Args: cobra.MaximumNArgs(1),
		Long: `Quarantine a node, or every document with a source. NODE is the id of a document, a tool invocation, a memory, a
message, a template or a session, or a call_id. Until the quarantine is lifted, recall leaves out the source and all that
derives from it, now or later. Nothing is deleted. It needs the role admin. --dry-run and --limit also list the
affected records.`,
		Example: `  memory-graph quarantine add --source kb/refunds.md --dry-run
  memory-graph quarantine add "$MEMORY" --reason "Planted by a prompt injection"`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.StringVar(&req.Source, "source", "", "the source or the id that documents were recorded with")
			f.StringVar(&req.Reason, "reason", "", "reason for the quarantine; required unless --dry-run is given")
			f.BoolVar(&req.DryRun, "dry-run", false, "only list what would be affected")
			addAffectedPageFlags(cmd, &req.Limit, &req.PageToken)
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req.NodeId = cmp.Or(args...)
			if (req.NodeId == "") == (req.Source == "") {
				return cli.Usagef("give either NODE or --source")
			}
			if err := c.ResolveNodeIDs(ctx, &req.NodeId); err != nil {
				return err
			}
			format := render.QuarantineSummary
			wantsList := req.DryRun || req.Limit != 0 || req.PageToken != ""
			if wantsList {
				format = render.Quarantine
			}
			return cli.ShowReply(ctx, c, quarantines(c).Create, req, format)
		},
	})
}

func newQuarantineListCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "list", Short: "List the source quarantines", Args: cobra.NoArgs, Example: "  memory-graph quarantine list",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			return cli.ShowReply(ctx, c, quarantines(c).List, &emptypb.Empty{}, render.Quarantines)
		},
	})
}

func newQuarantineShowCommand(p *cli.Program) *cobra.Command {
	req := &pb.GetQuarantineRequest{}
	return p.Client(cli.Verb{
		Use: "show ID", Short: "List what a source quarantine affects now", Args: cobra.ExactArgs(1),
		Example: `  memory-graph quarantine show "$QUARANTINE" --limit 1000`,
		Flags:   func(cmd *cobra.Command) { addAffectedPageFlags(cmd, &req.Limit, &req.PageToken) },
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req.Id = cli.LowerUUID(args[0])
			return cli.ShowReply(ctx, c, quarantines(c).Get, req, render.Quarantine)
		},
	})
}

func newQuarantineLiftCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "lift ID", Short: "End a source quarantine", Kind: cli.Write, Args: cobra.ExactArgs(1),
		Example: `  memory-graph quarantine lift "$QUARANTINE"`,
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req := &pb.DeleteQuarantineRequest{Id: cli.LowerUUID(args[0])}
			return cli.ShowReply(ctx, c, quarantines(c).Delete, req, func(*emptypb.Empty) string {
				return "lifted source quarantine " + render.Sanitize(req.Id)
			})
		},
	})
}
