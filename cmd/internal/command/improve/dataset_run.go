package improve

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
)

// The server's limits for a result.
const (
	maxRepetitions = 1000
	maxJudges      = 64
)

func newDatasetRunCommand(p *cli.Program) *cobra.Command {
	var o evaluate.DatasetOptions
	var flags cli.ModelFlags
	var prompt, version string
	var variables []string
	return p.Client(cli.Verb{
		Use: "run DATASET [RUN]", Short: "Run a prompt version over a dataset, and judge the answers", Kind: cli.Upload, Args: cobra.RangeArgs(1, 2),
		Long: `Compile a prompt with the variables of each item, call a model, and store the answers and their scores as a run.
Without --prompt, the inputs are sent as they are. No tool is executed. RUN is by default named after the prompt version
and the model. Repeat the command to continue a run; it does not pay for stored answers or scores again.`,
		Example: `  memory-graph dataset run support v3 --prompt support --prompt-version 3 --model gpt-4o-mini --judge correctness
  memory-graph dataset run support --model gpt-4o --repetitions 5 --judge relevance --dry-run`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			flags.Add(cmd, "model to call (default: the one in the prompt's config)")
			f.StringVar(&prompt, "prompt", "", "name of the managed prompt to run")
			f.StringVar(&version, "prompt-version", "", "version or label of that prompt (default production)")
			f.StringArrayVar(&variables, "var", nil, "NAME=VALUE that sets a variable for all items; may be repeated")
			f.Int32Var(&o.Repetitions, "repetitions", 1, "answers for each item, at most 1000")
			f.StringArrayVar(&o.Judges, "judge", nil, "faithfulness, relevance, correctness, or the name of your own judge; may be repeated")
			f.StringVar(&o.JudgeModel, "judge-model", "", "model of the judges (default: the one in a judge's config, or else that of the run)")
			f.StringVar(&o.DefaultJudgeModel, "default-judge-model", "", "model of the judges whose config names none, in place of that of the run")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) (err error) {
			switch {
			case o.Repetitions < 1 || o.Repetitions > maxRepetitions:
				return cli.Usagef("--repetitions must be 1 to %d", maxRepetitions)
			case len(o.Judges) > maxJudges:
				return cli.Usagef("--judge may be given at most %d times", maxJudges)
			case o.JudgeModel != "" && len(o.Judges) == 0:
				return cli.Usagef("--judge-model needs --judge")
			case prompt != "":
				o.Prompt = cli.PromptRequest(prompt, cmp.Or(version, "production"))
			case version != "" || len(variables) > 0:
				return cli.Usagef("--prompt-version and --var need --prompt")
			}
			o.Variables, err = cli.ParsePairs("var", variables)
			if err != nil {
				return err
			}
			o.Dataset = args[0]
			o.Run = cmp.Or(args[1:]...)
			return flags.Run(c, func(options evaluate.Options) error {
				report, err := evaluate.RunDataset(ctx, c.Conn, options, o)
				return cli.ShowReport(c, report, err, render.DatasetReport)
			})
		},
	})
}
