package improve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// maxNamedItems bounds the items that one failure of a check names.
const maxNamedItems = 10

func newDatasetCompareCommand(p *cli.Program) *cobra.Command {
	req := &pb.CompareDatasetRunsRequest{Limit: itemsPerPage}
	check := &runCheck{maxDrop: map[string]float64{}}
	return p.Client(cli.Verb{
		Use: "compare DATASET BASELINE CANDIDATE", Short: "Compare two runs, and fail on a regression", Args: cobra.ExactArgs(3),
		Long: `Count the items that got better or worse, crashed or are missing, and test whether the difference exceeds chance.
With --check or a threshold, the exit code is 1 if any item got worse, crashed or is missing. --max-drop and
--significant check the means in place of single worse items. --check and --significant also fail if they could not
have found a regression; a threshold alone only warns. Repetitions are averaged per item. Directions and good labels
come from "score define", unless a flag gives them.`,
		Example: `  memory-graph dataset compare support v1 v2
  memory-graph dataset compare support main pr-12 --check --max-drop 0.02 -o markdown
  memory-graph dataset compare support main pr-12 --significant`,
		Formats: []render.Format{render.FormatCSV, render.FormatMarkdown},
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.StringArrayVar(&req.Scores, "score", nil, "compare only the score with this name; may be repeated")
			f.StringArrayVar(&req.LowerIsBetter, "lower-is-better", nil, "name of a score that should fall; may be repeated")
			f.StringArrayVar(&req.GoodLabels, "good-label", nil, "name=label that counts as 1, and others as 0; may be repeated")
			f.Float64Var(&req.Tolerance, "tolerance", 0, "an item is the same unless a score differs by more than this")
			check.addFlags(f)
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req.Dataset = args[0]
			req.Baseline = args[1]
			req.Candidate = args[2]
			if !check.given("require-evidence") {
				check.requiresEvidence = check.requested || check.significant
			}
			reply, err := cli.AllPages(ctx, datasets(c).CompareRuns, req)
			if err != nil {
				return err
			}
			return showComparison(c, reply, check)
		},
	})
}

// showComparison prints a comparison, and returns an error if it fails the check.
func showComparison(c *cli.Call, reply *pb.CompareDatasetRunsResponse, check *runCheck) error {
	c.PrintWarnings(reply.Warnings)
	isMarkdown := c.Out.Format == render.FormatMarkdown
	gaps := check.missingEvidence(reply.Verdict)
	c.PrintWarnings(gaps)
	result, failure := check.result(reply, len(gaps) == 0)
	if isMarkdown {
		return cmp.Or(c.Out.Text(render.RunComparisonMarkdown(reply, slices.Concat([]string{result}, gaps, reply.Warnings))), failure)
	}
	if assumption := reply.Verdict.GetAssumption(); assumption != "" && c.Out.Format == render.FormatCSV {
		c.PrintWarnings([]string{assumption})
	}
	return cmp.Or(c.Out.ShowSheet(reply, render.RunComparison(reply, result, c.Out.Width)), failure)
}

// A runCheck has the thresholds of --check.
type runCheck struct {
	given                            func(flag string) bool
	requested, significant           bool
	requiresEvidence                 bool
	maxWorse, maxCrashed, maxMissing uint
	// maxDrop is by the name of a score, or "" for all others.
	maxDrop map[string]float64
}

func (k *runCheck) addFlags(f *pflag.FlagSet) {
	k.given = f.Changed
	f.BoolVar(&k.requested, "check", false, "exit with 1 on a regression, a crash, a missing item or too little evidence")
	f.BoolVar(&k.requiresEvidence, "require-evidence", false,
		"exit with 1 if the check could not have found a regression (default true with --check or --significant)")
	f.UintVar(&k.maxWorse, "max-worse", 0, "allow this many worse items")
	f.UintVar(&k.maxCrashed, "max-crashed", 0, "allow this many crashed items")
	f.UintVar(&k.maxMissing, "max-missing", 0, "allow this many missing items")
	f.BoolVar(&k.significant, "significant", false, "allow a mean to get worse unless the change is statistically significant")
	f.Func("max-drop", "allow a mean to get worse by `[name=]amount`; may be repeated", func(text string) error {
		at := strings.LastIndex(text, "=")
		amount, err := strconv.ParseFloat(text[at+1:], 64)
		if err != nil || amount < 0 || math.IsNaN(amount) {
			return errors.New("want an amount of 0 or more, such as 0.02 or correct=0.02")
		}
		k.maxDrop[text[:max(0, at)]] = amount
		return nil
	})
}

func (k *runCheck) checksMeans() bool { return k.significant || len(k.maxDrop) > 0 }

func (k *runCheck) isOn() bool {
	hasThreshold := k.checksMeans() || slices.ContainsFunc([]string{"max-worse", "max-crashed", "max-missing"}, k.given)
	return k.requested || k.requiresEvidence || hasThreshold
}

func (k *runCheck) checksItems() bool { return !k.checksMeans() || k.given("max-worse") }

func (k *runCheck) allowedDrop(name string) float64 {
	if allowed, isNamed := k.maxDrop[name]; isNamed {
		return allowed
	}
	return k.maxDrop[""]
}

// result returns the line of a report, or "" without a check, and an error if the check fails.
func (k *runCheck) result(reply *pb.CompareDatasetRunsResponse, hasEvidence bool) (string, error) {
	if !k.isOn() {
		return "", nil
	}
	failures := k.failures(reply)
	if k.requiresEvidence && !hasEvidence {
		failures = append(failures, "too little evidence, which --require-evidence=false accepts")
	}
	switch {
	case len(failures) > 0:
		err := errors.New("check failed: " + strings.Join(failures, "; "))
		return err.Error(), err
	case !hasEvidence:
		return "check passed, with too little evidence; --require-evidence would fail it", nil
	}
	return "check passed", nil
}

// missingEvidence describes why the check, or without one the verdict, could not have found a regression.
func (k *runCheck) missingEvidence(v *pb.DatasetVerdict) (all []string) {
	const prefix = "too little evidence: "
	needsSignificance := k.significant || !k.isOn()
	for _, gap := range v.GetMissingEvidence() {
		if gap.Kind != "few_items" || needsSignificance {
			all = append(all, prefix+gap.Message)
		}
	}
	if k.requiresEvidence && len(v.MissingEvidence) == 0 && !slices.ContainsFunc(v.Scores, hasInterval) {
		all = append(all, prefix+"no score has an interval, which needs numbers or good labels for at least two items")
	}
	if len(all) == 0 && k.isOn() {
		for _, gap := range k.unreachableThresholds(v) {
			all = append(all, prefix+gap)
		}
	}
	return all
}

func hasInterval(s *pb.ScoreComparison) bool { return s.IntervalLow != nil }

// unreachableThresholds describes what even the worst possible scores would pass. A significant improvement is evidence in itself,
// and a --max-drop with a name may exempt that score, as long as another can fail.
func (k *runCheck) unreachableThresholds(v *pb.DatasetVerdict) (all []string) {
	compared := uint(v.Worse + v.Changed + v.Better + v.Same) // #nosec G115 -- counts
	if k.checksItems() && compared > k.maxWorse {
		return nil
	}
	anyCanFail := false
	for _, s := range v.Scores {
		isBetter := s.Significant && s.Improvement > 0
		allowed := k.allowedDrop(s.Name)
		_, isNamed := k.maxDrop[s.Name]
		if isBetter || s.PossibleDrop == nil || *s.PossibleDrop > allowed {
			anyCanFail = true
		} else if !isNamed {
			all = append(all, fmt.Sprintf("%q can get worse by at most %.4g, and --max-drop allows %g", s.Name, *s.PossibleDrop, allowed))
		}
	}
	if !anyCanFail || !k.checksMeans() {
		return []string{"no scores of the candidate could have exceeded these thresholds"}
	}
	return all
}

// failures describes each threshold that a comparison exceeds.
func (k *runCheck) failures(reply *pb.CompareDatasetRunsResponse) (all []string) {
	items := map[string][]string{}
	for _, pair := range reply.Pairs {
		items[pair.Change] = append(items[pair.Change], cmp.Or(pair.Baseline, pair.Candidate).GetItemId())
	}
	limit := func(what string, ids []string, allowed uint) {
		named := strings.Join(ids[:min(len(ids), maxNamedItems)], ", ")
		if len(ids) > maxNamedItems {
			named += ", …"
		}
		if uint(len(ids)) > allowed {
			all = append(all, fmt.Sprintf("%d %s, at most %d allowed (%s)", len(ids), what, allowed, named))
		}
	}
	if k.checksItems() {
		limit("worse", items["worse"], k.maxWorse)
	}
	limit("crashed", items["crashed"], k.maxCrashed)
	limit("missing", items["missing"], k.maxMissing)
	limit("with a changed label that no --good-label ranks", items["changed"], 0)
	if len(items["unpaired"]) == len(reply.Pairs) {
		all = append(all, "the runs have no item in common")
	}
	if k.checksMeans() {
		all = append(all, k.failedMeans(reply.Verdict.Scores)...)
	}
	return all
}

func (k *runCheck) failedMeans(scores []*pb.ScoreComparison) (all []string) {
	for _, s := range scores {
		allowed := k.allowedDrop(s.Name)
		if -s.Improvement > allowed && (s.Significant || !k.significant) {
			all = append(all, fmt.Sprintf("the mean of %s is worse by %.4g, at most %g allowed", s.Name, -s.Improvement, allowed))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(k.maxDrop)) {
		if name != "" && !slices.ContainsFunc(scores, func(s *pb.ScoreComparison) bool { return s.Name == name }) {
			all = append(all, fmt.Sprintf("no item has the score %q in both runs", name))
		}
	}
	return all
}
