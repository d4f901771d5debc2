package investigate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func newChangesCommand(p *cli.Program) *cobra.Command {
	req := &pb.PeriodRequest{}
	var selection *cli.Selection
	var check changesCheck
	return p.Client(cli.Verb{
		Use: "changes", Short: "Explain what got worse: failures, latency, cost or scores", Args: cobra.NoArgs,
		Long: `Compare the traces of a period, by default the last 7 days, with those of the equally long period before it.
Each new release, prompt version, model or source is also compared with the rest, and each known model or source with its own past.
It also reports if recording has stopped, or if the judge of a score changed. Both fail --require-evidence but not --check.
The environment experiment is left out unless --environment names it.`,
		Example: `  memory-graph changes
  memory-graph changes --after 24h --low-score 'toxicity>0.8'
  memory-graph changes --check -o markdown`,
		Formats: []render.Format{render.FormatMarkdown},
		Flags: func(cmd *cobra.Command) {
			selection = p.AddSelectionFlags(cmd.Flags(), req)
			selection.ExcludeExperiments()
			cmd.Flags().StringArrayVar(&req.LowScore, "low-score", nil, "what counts as a low score, such as tone=rude; may be repeated")
			cmd.Flags().BoolVar(&check.requested, "check", false, "exit with 1 if something got worse")
			cmd.Flags().BoolVar(&check.requireEvidence, "require-evidence", false,
				"like --check, and also exit with 1 if there is too little evidence; an undecided version changes no exit code")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			if err := selection.Fill(ctx, c, req); err != nil {
				return err
			}
			reply, err := graphgrpc.NewUsageServiceClient(c.Conn).ListChanges(ctx, req)
			if err != nil {
				return err
			}
			check.footer = func() string { return interruptedTraces(ctx, c, req) }
			return check.show(c, reply)
		},
	})
}

// A changesCheck has the flags that turn a verdict into an exit code.
type changesCheck struct {
	requested, requireEvidence bool
	// footer returns what follows the report in the format text.
	footer func() string
}

// interruptedTraces returns a paragraph that counts the abandoned and the paused traces of a period, or "" if it has none.
func interruptedTraces(ctx context.Context, c *cli.Call, req *pb.PeriodRequest) string {
	health, err := graphgrpc.NewUsageServiceClient(c.Conn).GetHealth(ctx, req)
	if err != nil {
		c.PrintWarnings([]string{"the abandoned and paused traces were not counted: " + err.Error()})
	}
	total := health.GetTotal()
	if total.GetAbandonedTraces()+total.GetPausedTraces() == 0 {
		return ""
	}
	return fmt.Sprintf("\n\nNot counted as failures: %d abandoned (%d before) and %d paused of %s",
		total.AbandonedTraces, health.PreviousTotal.GetAbandonedTraces(), total.PausedTraces,
		plural.Count(total.Traces, "trace"))
}

func (k changesCheck) show(c *cli.Call, reply *pb.ListChangesResponse) error {
	isOn := k.requested || k.requireEvidence
	isMarkdown := c.Out.Format == render.FormatMarkdown
	if reply.Verdict == "" && (isOn || isMarkdown) {
		return errors.New("the server is too old to give a verdict; upgrade it")
	}
	gaps := unreliableScores(reply)
	c.PrintWarnings(gaps)
	var failure error
	lacksEvidence := k.requireEvidence && (reply.Verdict == "too_little_data" || render.HasRecordingStopped(reply))
	if lacksEvidence || isOn && reply.Verdict == "worse" {
		failure = errors.New("check failed: " + render.ChangesVerdict(reply))
	} else if k.requireEvidence && len(gaps) > 0 {
		failure = errors.New("check failed: too little evidence")
	}
	if isMarkdown {
		return cmp.Or(c.Out.Text(render.ChangesMarkdown(reply)), failure)
	}
	c.PrintWarnings(reply.Warnings)
	return cmp.Or(c.Out.Show(reply, func() string { return strings.TrimRight(render.Changes(reply), "\n") + k.footer() }), failure)
}

// unreliableScores describes the conditions that cannot match, the scores outside their range, and the changed judges.
func unreliableScores(reply *pb.ListChangesResponse) (all []string) {
	for _, m := range reply.Untested {
		if m.Measure == "condition" || m.Measure == "range" || m.Measure == "judge" {
			all = append(all, "too little evidence: "+m.Detail)
		}
	}
	return all
}
