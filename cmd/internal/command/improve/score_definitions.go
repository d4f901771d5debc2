package improve

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func newScoreDefineCommand(p *cli.Program) *cobra.Command {
	req := &pb.ScoreDefinition{}
	var labels, good []string
	var f *pflag.FlagSet
	return p.Client(cli.Verb{
		Use: "define NAME", Short: "Create or change the definition of a score", Kind: cli.Write, Args: cobra.ExactArgs(1),
		Long: `Say what the values of a score mean. Verdicts and the review form read the definition, and the daily totals keep its
labels when a session expires. Scores outside it are still accepted.
An existing definition keeps the values whose flags you omit; score undefine drops them all.`,
		Example: `  memory-graph score define hallucination --direction lower --min 0 --max 1 --threshold 0.5
  memory-graph score define tone --good-label polite --label curt --label rude`,
		Flags: func(cmd *cobra.Command) {
			f = cmd.Flags()
			f.StringVar(&req.Direction, "direction", "", "which numbers are better: higher or lower")
			f.StringVar(&req.DataType, "data-type", "", "numeric, boolean, categorical or text; by default categorical if it has labels")
			f.Func("min", "the lowest `number` of the range", optionalNumber(&req.Min))
			f.Func("max", "the highest `number` of the range", optionalNumber(&req.Max))
			f.Func("threshold", "a score on the worse side of this `number` is bad", optionalNumber(&req.Threshold))
			f.StringArrayVar(&labels, "label", nil, "a label of the score; may be repeated")
			f.StringArrayVar(&good, "good-label", nil, "a label that is good; may be repeated")
			f.StringVar(&req.Description, "description", "", "what the score measures")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req.Name = args[0]
			list, err := scores(c).ListDefinitions(ctx, &pb.ListScoreDefinitionsRequest{})
			if err != nil {
				return err
			}
			for _, old := range list.Definitions {
				if old.Name == req.Name {
					keepDefinition(f, req, old)
					cli.Keep(f, "label", &labels, labelNames(old, false))
					cli.Keep(f, "good-label", &good, labelNames(old, true))
				}
			}
			all := slices.Concat(labels, good)
			for i, label := range all {
				if !slices.Contains(all[:i], label) {
					req.Labels = append(req.Labels, &pb.ScoreLabel{Label: label, Good: slices.Contains(good, label)})
				}
			}
			return cli.ShowReply(ctx, c, scores(c).SetDefinition, req, func(d *pb.ScoreDefinition) string {
				return render.ScoreDefinitions(&pb.ListScoreDefinitionsResponse{Definitions: []*pb.ScoreDefinition{d}})
			})
		},
	})
}

// keepDefinition gives a definition the stored values whose flags were omitted, apart from its labels.
func keepDefinition(f *pflag.FlagSet, d, old *pb.ScoreDefinition) {
	cli.Keep(f, "direction", &d.Direction, old.Direction)
	cli.Keep(f, "data-type", &d.DataType, old.DataType)
	cli.Keep(f, "min", &d.Min, old.Min)
	cli.Keep(f, "max", &d.Max, old.Max)
	cli.Keep(f, "threshold", &d.Threshold, old.Threshold)
	cli.Keep(f, "description", &d.Description, old.Description)
	d.Archived = old.Archived
}

func labelNames(d *pb.ScoreDefinition, onlyGood bool) (names []string) {
	for _, l := range d.Labels {
		if l.Good || !onlyGood {
			names = append(names, l.Label)
		}
	}
	return names
}

func newScoreDefinitionsCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "definitions", Short: "List the definitions of scores", Args: cobra.NoArgs, Example: "  memory-graph score definitions",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			return cli.ShowReply(ctx, c, scores(c).ListDefinitions, &pb.ListScoreDefinitionsRequest{}, render.ScoreDefinitions)
		},
	})
}

func newScoreUndefineCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "undefine NAME", Short: "Delete the definition of a score, and keep its scores", Kind: cli.Write, Args: cobra.ExactArgs(1),
		Example: "  memory-graph score undefine tone",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			return cli.ShowReply(ctx, c, scores(c).DeleteDefinition, &pb.DeleteScoreDefinitionRequest{Name: args[0]}, func(*emptypb.Empty) string {
				return "deleted the definition of " + render.Sanitize(args[0])
			})
		},
	})
}

func newScoreFoldCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "fold NAME LABEL", Short: `Count a label as "other" in the daily totals`, Kind: cli.Plain, Args: cobra.ExactArgs(2),
		Long: `Replace a label by "other" in the daily totals of expired sessions, which no erasure reaches. Counts and means stay
the same. This cannot be undone. Scores that have not expired keep the label.`,
		Example: `  memory-graph score fold feedback "Write to me at ada@example.com"`,
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req := &pb.FoldScoreLabelRequest{Name: args[0], Label: args[1]}
			return cli.ShowReply(ctx, c, scores(c).FoldLabel, req, func(r *pb.FoldScoreLabelResponse) string {
				return fmt.Sprintf(`expired scores that now count as "other": %d`, r.Scores)
			})
		},
	})
}
