package investigate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
)

const replayModelHelp = "model to call (default: the recorded one)"

func newReplayCommand(p *cli.Program) *cobra.Command {
	var flags cli.ModelFlags
	var prompt, version string
	var variables []string
	return p.Client(cli.Verb{
		Use: "replay CALL", Short: "Send a recorded call to a model again, and compare the answers", Kind: cli.Streaming, Args: cobra.ExactArgs(1),
		Long: `Send the recorded messages, tools and settings of a call to an OpenAI-compatible endpoint, and show the new answer
beside the old. CALL is the id of a response, its call_id, or a trace or a session for its last answer. No tool is
executed. The call counts in usage under the agent replay, and its answer is not stored.`,
		Example: `  memory-graph replay chatcmpl-9 --model-url https://api.openai.com/v1
  memory-graph replay chatcmpl-9 --model gpt-4o-mini --dry-run
  memory-graph replay chatcmpl-9 --prompt support --prompt-version 3`,
		Flags: func(cmd *cobra.Command) {
			flags.Add(cmd, replayModelHelp)
			f := cmd.Flags()
			f.StringVar(&prompt, "prompt", "", "managed prompt to use in place of the recorded one")
			f.StringVar(&version, "prompt-version", "", "version or label of that prompt, or of the recorded one (default production)")
			f.StringArrayVar(&variables, "var", nil, "NAME=VALUE for a variable of that version; repeatable (default: the recorded values)")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			return withReplayer(ctx, c, &flags, args[0], func(r *evaluate.Replayer) error {
				given, err := cli.ParsePairs("var", variables)
				if err != nil {
					return err
				}
				change := evaluate.PromptChange{Variables: given}
				if prompt != "" || version != "" {
					change.Prompt = cli.PromptRequest(prompt, cmp.Or(version, "production"))
				}
				report, err := r.Replay(ctx, change)
				return cli.ShowReport(c, report, err, render.ReplayReport)
			})
		},
	})
}

func withReplayer(ctx context.Context, c *cli.Call, flags *cli.ModelFlags, ref string, run func(*evaluate.Replayer) error) error {
	return flags.Run(c, func(options evaluate.Options) error {
		recorded, err := cli.ReadReference(ctx, c, ref, cli.AnswerTarget, func(id string) (*pb.GetContextResponse, error) {
			return readContext(ctx, c, id)
		})
		if err != nil {
			return err
		}
		return run(evaluate.NewReplayer(c.Conn, options, recorded))
	})
}

// A causeTest is the part of the command why that --test selects.
type causeTest struct {
	enabled bool
	flags   cli.ModelFlags
	options evaluate.TestOptions
}

func (t *causeTest) addFlags(cmd *cobra.Command) {
	own := &cobra.Command{}
	t.flags.Add(own, replayModelHelp)
	f := own.Flags()
	f.StringVar(&t.options.BadIf, "bad-if", "", "regular expression (RE2) that a bad answer matches")
	f.StringVar(&t.options.Judge, "judge", "", "judge that decides whether an answer is bad; same-claim compares it with the recorded one")
	f.StringVar(&t.options.JudgeModel, "judge-model", "", "model of the judge (default: that of its prompt, or of the replays)")
	f.StringVar(&t.options.Expected, "expected", "", "the right answer for a judge such as correctness, or the wrong claim for same-claim")
	f.IntVar(&t.options.Repeat, "repeat", 0, "replays of each variant, at most 1000 (default 10, or 20 if the control is bad in fewer than 7)")
	f.StringArrayVar(&t.options.Sources, "only-source", nil, "test only this source: a document's source or id, or else a node id (repeatable)")
	cmd.Flags().AddFlagSet(f)
	cmd.Flags().BoolVar(&t.enabled, "test", false, "replay the call without each of its sources, to find the cause of a bad answer")
	for _, name := range []string{"downstream", "depth", "limit", "recorded-only", "history"} {
		cmd.MarkFlagsMutuallyExclusive("test", name)
	}
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) (err error) {
		if t.enabled && !cmd.Flags().Changed("timeout") { // the default is meant for one read
			return cmd.Flags().Set("timeout", "0s")
		}
		f.VisitAll(func(flag *pflag.Flag) {
			if flag.Changed && !t.enabled {
				err = cli.Usagef("--%s needs --test", flag.Name)
			}
		})
		return err
	}
}

func (t *causeTest) run(ctx context.Context, c *cli.Call, ref string) error {
	switch o := t.options; {
	case (o.BadIf == "") == (o.Judge == ""):
		return cli.Usagef("--test needs either --bad-if REGEX or a judge, such as --judge same-claim")
	case o.Judge == "" && o.JudgeModel+o.Expected != "":
		return cli.Usagef("--judge-model and --expected need --judge")
	case c.Out.Format == render.FormatDOT || c.Out.Format == render.FormatMermaid:
		return cli.Usagef("--test draws no diagram; use -o table, json or yaml")
	}
	return withReplayer(ctx, c, &t.flags, ref, func(r *evaluate.Replayer) error {
		report, err := r.Test(ctx, t.options)
		if report == nil {
			return err
		}
		for _, v := range report.Variants {
			v.UsualAnswer = render.Truncate(v.UsualAnswer, render.MaxAnswerWidth)
		}
		for i, f := range report.Findings {
			report.Findings[i].Quarantine = quarantineCommand(c, f.Key, f.IsNode, "Caused the bad answer "+report.ResponseID)
		}
		return cli.ShowReport(c, report, err, render.TestReport)
	})
}

// quarantineCommand returns a shell command for the same server and tenant.
func quarantineCommand(c *cli.Call, key string, isNode bool, reason string) string {
	words := []string{"memory-graph", "quarantine", "add"}
	if !isNode {
		words = append(words, "--source")
	}
	words = append(words, key, "--reason", reason)
	if c.Address != "" {
		words = append(words, "--address", c.Address)
	}
	if c.Tenant != "" {
		words = append(words, "--tenant", c.Tenant)
	}
	tls := slices.DeleteFunc(c.TLS.Args(), func(flag string) bool { return flag == "--tls=false" })
	words = slices.Concat(words, tls, c.APIKey.Args())
	for i, word := range words {
		words[i] = printableWord(word)
	}
	return strings.Join(words, " ")
}

// printableWord quotes a word for a shell. If a terminal would interpret one of its characters, it escapes every byte.
func printableWord(word string) string {
	if !strings.ContainsFunc(word, render.IsUnsafe) {
		return render.ShellQuote(word)
	}
	var escaped strings.Builder
	for _, b := range []byte(word) {
		fmt.Fprintf(&escaped, `\%03o`, b)
	}
	return "$'" + escaped.String() + "'"
}
