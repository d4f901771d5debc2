package improve

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
)

func newScoreWatchCommand(p *cli.Program) *cobra.Command {
	rule := &pb.ScoreRule{Selection: &pb.ListTracesRequest{}}
	var selection *cli.Selection
	var settle, maxWait time.Duration
	var f *pflag.FlagSet
	return p.Client(cli.Verb{
		Use: "watch JUDGE", Short: "Let the server score new traces with a judge", Kind: cli.Write, Args: cobra.ExactArgs(1),
		Long: `Store a rule by which the leader scores the selected traces that begin from now on, as score run would. It needs the
role admin and, except for a check, a server with --evaluation-url. An existing rule keeps its backlog, and the values and
filters whose flags you omit. List the rules with score rules, and remove one with score unwatch.`,
		Example: `  memory-graph score watch relevance --model gpt-4o-mini --sample 0.1 --environment production
  memory-graph score watch relevance --model gpt-4o-mini --environment staging --rule staging`,
		Flags: func(cmd *cobra.Command) {
			f = cmd.Flags()
			f.StringVar(&rule.Model, "model", "", "model of the judge: one of the server's --evaluation-models (required for a new rule, except a check's)")
			f.StringVar(&rule.Name, "rule", "", "name of the rule (default: the judge's)")
			selection = p.AddSelectionFlags(f, rule.Selection, "after", "before", "arrived-after", "arrived-before", "trace")
			selection.ExcludeExperiments()
			f.Var(cli.OptionalText{Value: &rule.Selection.Model}, "trace-model", "only traces that have a call of this model")
			f.Float64Var(&rule.Sample, "sample", 1, "share of the traces to score, such as 0.1; score run picks the same ones")
			f.DurationVar(&settle, "settle", evaluate.FollowSettle, "time without a new step before a trace is scored; a session waits 10m unless you set it")
			f.DurationVar(&maxWait, "max-wait", evaluate.DefaultMaxWait, "like --settle, for a trace that is still running: it lacks its root span, or ends in a tool call")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if isShare := rule.Sample > 0 && rule.Sample <= 1; !isShare {
				return cli.Usagef("--sample is a share above 0 and at most 1, such as 0.1")
			}
			rule.Judge = args[0]
			if f.Changed("settle") {
				rule.SettleMs = new(settle.Milliseconds())
			}
			rule.MaxWaitMs = new(maxWait.Milliseconds())
			if err := completeRule(ctx, c, f, selection, rule); err != nil {
				return err
			}
			return cli.ShowReply(ctx, c, scores(c).SetRule, rule, func(stored *pb.ScoreRule) string {
				if proto.Equal(stored.CreatedAt, stored.UpdatedAt) {
					return render.ScoreRule(stored)
				}
				return "changed the rule of this name; --rule adds another\n" + render.ScoreRule(stored)
			})
		},
	})
}

// completeRule fills the selection of a rule. If the rule exists, it keeps the values and filters whose flags were omitted.
func completeRule(ctx context.Context, c *cli.Call, f *pflag.FlagSet, selection *cli.Selection, rule *pb.ScoreRule) error {
	list, err := scores(c).ListRules(ctx, &pb.ListScoreRulesRequest{})
	if err != nil {
		return err
	}
	for _, old := range list.Rules {
		if old.Name == cmp.Or(rule.Name, rule.Judge) {
			cli.Keep(f, "model", &rule.Model, old.Model)
			cli.Keep(f, "sample", &rule.Sample, old.Sample)
			cli.Keep(f, "settle", &rule.SettleMs, old.SettleMs)
			cli.Keep(f, "max-wait", &rule.MaxWaitMs, old.MaxWaitMs)
			old.Selection.Model = cmp.Or(rule.Selection.Model, old.Selection.Model)
			rule.Selection = old.Selection
			return selection.Amend(ctx, c, rule.Selection)
		}
	}
	return selection.Fill(ctx, c, rule.Selection)
}

func newScoreRulesCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "rules", Short: "List the rules of score watch, with backlog, spending and last error", Kind: cli.Read, Args: cobra.NoArgs,
		Example: "  memory-graph score rules",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			return cli.ShowReply(ctx, c, scores(c).ListRules, &pb.ListScoreRulesRequest{}, func(r *pb.ListScoreRulesResponse) string {
				c.PrintWarnings(r.Warnings)
				return render.ScoreRules(r)
			})
		},
	})
}

func newScoreUnwatchCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "unwatch RULE", Short: "Remove a rule of score watch, and keep its scores", Kind: cli.Write, Args: cobra.ExactArgs(1),
		Example: "  memory-graph score unwatch relevance",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			return cli.ShowReply(ctx, c, scores(c).DeleteRule, &pb.DeleteScoreRuleRequest{Name: args[0]}, func(*emptypb.Empty) string {
				return "removed the rule " + render.Sanitize(args[0])
			})
		},
	})
}
