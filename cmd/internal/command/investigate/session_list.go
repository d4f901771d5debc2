package investigate

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// sessionFilter holds the flags with which `session list` lists summaries.
type sessionFilter struct {
	flags     *pflag.FlagSet
	req       *pb.ListSessionSummariesRequest
	totals    bool
	all       bool
	selection *cli.Selection
}

func newSessionFilter(p *cli.Program) *sessionFilter {
	f := pflag.NewFlagSet("filter", pflag.ContinueOnError)
	s := &sessionFilter{flags: f, req: &pb.ListSessionSummariesRequest{}}
	s.selection = p.AddSelectionFlags(f, s.req)
	f.BoolVar(&s.totals, "totals", false, "show turns, calls, tokens, cost and failures; every filter implies it")
	cli.AddAllFlag(f, &s.all)
	f.StringVar(&s.req.SessionKey, "session-key", "", "only sessions with this session_key")
	addSortFlag(f, &s.req.OrderBy, "time (the default), cost, tokens or calls")
	return s
}

func (s *sessionFilter) isSet() (set bool) {
	s.flags.VisitAll(func(f *pflag.Flag) { set = set || f.Changed })
	return set
}

func newSessionListCommand(p *cli.Program) *cobra.Command {
	req := &pb.ListSessionsRequest{}
	filter := newSessionFilter(p)
	return p.Client(cli.Verb{
		Use: "list", Short: "List sessions, newest first; filter them and show their totals", Args: cobra.NoArgs,
		Long: `List sessions, newest first. --after and --before apply to the start of a session. --environment, --release and
--tag select the sessions that have such a call.`,
		Example: `  memory-graph session list --totals --limit 20
  memory-graph session list --sort cost --after yesterday
  memory-graph session list --failed --user ada --after 7d`,
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().Int32Var(&req.Limit, "limit", 0, "sessions per page, up to 10000, or 1000 with totals; 0 means the server's default of 100")
			cmd.Flags().Int32Var(&req.Offset, "offset", 0, "number of sessions to skip; --page-token is faster")
			cmd.Flags().StringVar(&req.PageToken, "page-token", "", "continue from the token that the previous page returned")
			cmd.Flags().AddFlagSet(filter.flags)
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			if filter.isSet() {
				return listSummaries(ctx, c, filter, req)
			}
			return cli.ShowReply(ctx, c, c.Graph.ListSessions, req, sessionRows)
		},
	})
}

func listSummaries(ctx context.Context, c *cli.Call, f *sessionFilter, paging *pb.ListSessionsRequest) error {
	if paging.Offset != 0 {
		return cli.Usagef("--offset does not work with totals or filters; use --page-token")
	}
	req := f.req
	req.Limit = paging.Limit
	req.PageToken = paging.PageToken
	if err := f.selection.Fill(ctx, c, req); err != nil {
		return err
	}
	req.HasFailedStep = req.HasFailure // --failed means a failed step of any kind
	list, err := cli.ReadList(ctx, c, c.Usage().ListSessionSummaries, req, f.all)
	if err != nil {
		return err
	}
	table := func(sessions []*pb.SessionSummary) string {
		if len(sessions) == 0 {
			return "no sessions match"
		}
		return render.SessionSummaryTable(sessions)
	}
	return showListPage(c, list, list.Sessions, table, nil)
}

func newSessionTotalsCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "totals ID", Short: "Show a session's turns, calls, tokens, cost and failures", Args: cobra.ExactArgs(1),
		Example: "  memory-graph session totals ticket-4711",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			s, err := cli.ReadSession(ctx, c, args[0], func(id string) (*pb.SessionSummary, error) {
				return c.Usage().GetSessionSummary(ctx, &pb.GetSessionSummaryRequest{SessionId: id})
			})
			if err != nil {
				return err
			}
			return c.Out.Show(s, func() string { return render.SessionSummaryFields(s) })
		},
	})
}
