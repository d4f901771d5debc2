package improve

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
)

func newScoreRunCommand(p *cli.Program) *cobra.Command {
	req := &pb.ListTracesRequest{}
	o := evaluate.TrafficOptions{Selection: req}
	flags := cli.ModelFlags{MayCallNone: true}
	var selection *cli.Selection
	var given func(flag string) bool
	return p.Client(cli.Verb{
		Use: "run JUDGE", Short: "Score the traces or sessions that lack a judge's score", Kind: cli.Upload, Args: cobra.ExactArgs(1),
		Long: `Score the answers of the selected traces, newest first, and report the agreement with human reviews. JUDGE is
faithfulness, relevance, correctness, resolved, or the name of your own prompt. The accuracy of the built-in judges is
unmeasured. resolved, and any prompt with {{conversation}}, scores the sessions of those traces. A check needs no model.
An invalid reply stores nothing. Repeat the command to continue; it does not pay for stored scores again.`,
		Example: `  memory-graph score run faithfulness --model gpt-4o-mini --after 7d --dry-run
  memory-graph score run relevance --model gpt-4o-mini --after 1h --sample 0.1 --follow --max-cost 5`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			given = f.Changed
			flags.Add(cmd, "model of the judge (default: the one in its prompt's config)")
			selection = p.AddSelectionFlags(f, req, "arrived-after", "arrived-before") // --follow selects by arrival
			selection.ExcludeExperiments()
			f.Var(cli.OptionalText{Value: &req.Model}, "trace-model", "only traces that have a call of this model")
			f.Float64Var(&o.Sample, "sample", 1, "share of the traces to score, such as 0.1; every run picks the same ones")
			f.BoolVar(&o.Replace, "replace", false, "score again where the judge's own score is of another version or model; other scores stay")
			f.BoolVar(&o.Follow, "follow", false, "keep scoring new traces until interrupted")
			f.DurationVar(&o.Settle, "settle", 0, "time without a new step before a trace is scored (default with --follow: 10s, or 10m for a session)")
			f.DurationVar(&o.MaxWait, "max-wait", evaluate.DefaultMaxWait, "like --settle, for a trace that is still running: it lacks its root span, or ends in a tool call")
			f.StringVar(&o.ReviewScore, "review-score", "", "name of the human reviews to compare with (default: the judge's)")
			f.StringArrayVar(&o.ReviewSources, "review-source", evaluate.HumanSources(),
				"source that marks a score as a human review; may be repeated")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if !(o.Sample > 0 && o.Sample <= 1) {
				return cli.Usagef("--sample is a share above 0 and at most 1, such as 0.1; --max-calls limits the number")
			}
			if o.Settle < 0 || o.MaxWait < 0 {
				return cli.Usagef("--settle and --max-wait must not be negative")
			}
			o.DefaultSettle = o.Follow && !given("settle")
			if err := selection.Fill(ctx, c, req); err != nil {
				return err
			}
			o.Judge = args[0]
			o.ReviewScore = cmp.Or(o.ReviewScore, o.Judge)
			return flags.Run(c, func(options evaluate.Options) error {
				report, err := evaluate.ScoreTraces(ctx, c.Conn, options, o)
				return cli.ShowReport(c, report, err, render.TrafficReport)
			})
		},
	})
}
