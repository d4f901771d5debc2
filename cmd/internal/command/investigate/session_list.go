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
	flags                                    *pflag.FlagSet
	req                                      *pb.ListSessionSummariesRequest
	totals                                   bool
	metadata                                 []string
	after, before, activeAfter, activeBefore string
}

func newSessionFilter() *sessionFilter {
	f := pflag.NewFlagSet("filter", pflag.ContinueOnError)
	s := &sessionFilter{flags: f, req: &pb.ListSessionSummariesRequest{}}
	f.BoolVar(&s.totals, "totals", false, "show turns, calls, tokens, cost and failures; every filter implies it")
	f.StringArrayVar(&s.metadata, "metadata", nil, "only sessions with this key=value; may be repeated")
	f.StringVar(&s.req.SessionKey, "session-key", "", "only sessions with this session_key")
	f.StringVar(&s.after, "after", "", "only sessions started at or after this time: a date, RFC 3339, or a duration ago such as 7d")
	f.StringVar(&s.before, "before", "", "only sessions started before this time")
	f.StringVar(&s.activeAfter, "active-after", "", "only sessions with a call or tool invocation at or after this time")
	f.StringVar(&s.activeBefore, "active-before", "", "only sessions with a call or tool invocation before this time")
	f.BoolVar(&s.req.HasFailure, "failed", false, "only sessions with a failed call or tool invocation")
	f.Var(cli.OptionalText{Value: &s.req.Model}, "model", "only sessions that used this model")
	f.Var(cli.OptionalText{Value: &s.req.Agent}, "agent", "only sessions with a call of the agent with this name")
	f.Var(cli.OptionalText{Value: &s.req.Tool}, "tool", "only sessions that invoked this tool")
	f.Var(cli.OptionalText{Value: &s.req.Template}, "template", "only sessions with a call from the template with this name")
	f.Var(cli.OptionalText{Value: &s.req.Environment}, "environment", "only sessions with a call in this environment")
	f.Var(cli.OptionalText{Value: &s.req.Release}, "release", "only sessions with a call of this release")
	f.StringArrayVar(&s.req.Tags, "tag", nil, "only sessions with a call that has this tag; may be repeated")
	f.StringArrayVar(&s.req.Score, "score", nil, "only sessions with such a score: "+scoreConditionHelp)
	addSortFlag(f, &s.req.OrderBy, "time (the default), cost, tokens or calls")
	return s
}

func (s *sessionFilter) isSet() (set bool) {
	s.flags.VisitAll(func(f *pflag.Flag) { set = set || f.Changed })
	return set
}

func newSessionListCommand(p *cli.Program) *cobra.Command {
	req, filter := &pb.ListSessionsRequest{}, newSessionFilter()
	return p.Client(cli.Verb{
		Use: "list", Short: "List sessions, newest first; filter them and show their totals", Args: cobra.NoArgs,
		Example: `  memory-graph session list --totals --limit 20
  memory-graph session list --sort cost --after yesterday
  memory-graph session list --failed --metadata user=ada --after 7d`,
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

func listSummaries(ctx context.Context, c *cli.Call, f *sessionFilter, paging *pb.ListSessionsRequest) (err error) {
	if paging.Offset != 0 {
		return cli.Usagef("--offset does not work with totals or filters; use --page-token")
	}
	req := f.req
	req.Limit, req.PageToken = paging.Limit, paging.PageToken
	if req.Metadata, err = cli.ParsePairs("metadata", f.metadata); err != nil {
		return err
	}
	if req.After, req.Before, err = cli.ParseHalfOpenRange("", f.after, f.before, "", c.Now()); err != nil {
		return err
	}
	if req.ActiveAfter, req.ActiveBefore, err = cli.ParseHalfOpenRange("active-", f.activeAfter, f.activeBefore, "", c.Now()); err != nil {
		return err
	}
	list, err := c.Usage().ListSessionSummaries(ctx, req)
	if err != nil {
		return err
	}
	c.PrintWarnings(list.GetWarnings())
	more := ""
	if token := list.GetNextPageToken(); token != "" {
		more = "there are more; continue with --page-token " + render.Sanitize(token) + "\n"
	}
	return c.Out.Show(list, func() string {
		if len(list.GetSessions()) == 0 {
			return "no sessions match"
		}
		return render.SessionSummaryTable(list.GetSessions()) + "\n" + more
	})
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
