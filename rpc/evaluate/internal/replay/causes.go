package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/compose"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/spend"
)

// TestOptions are the flags of a test for causes. One of BadIf and Judge is set.
type TestOptions struct {
	BadIf, Judge, JudgeModel, Expected string
	// Repeat is the number of replays of each variant; 0 for the default.
	Repeat int
	// Sources has the keys of the sources to test; none for all.
	Sources []string
}

// A tester makes the replays of an experiment.
type tester struct {
	*Replayer
	experiment
	original  request
	criterion criterion
}

// Test replays the call without each of its sources, and reports which of them cause the bad answer. If it has to stop
// early, it returns what it has measured, and the reason.
func (r *Replayer) Test(ctx context.Context, o TestOptions) (*Report, error) {
	t, err := r.newTester(ctx, o)
	if err != nil {
		return nil, err
	}
	if r.options.DryRun && len(t.keys) > 0 {
		return t.plan(ctx)
	}
	t.replay = func(v *variant) (sample, error) { return t.replayOnce(ctx, v) }
	result, stop := t.run()
	if result == inconclusive && len(t.variants) == 1 {
		stop = errors.New("no source was tested, because too many replays of the unchanged call were undecided")
	}
	return t.report(ctx, result), stop
}

func (r *Replayer) newTester(ctx context.Context, o TestOptions) (*tester, error) {
	if o.Repeat < 0 || o.Repeat > maxReplays {
		return nil, spend.Usagef("--repeat must be 1 to %d", maxReplays)
	}
	original, err := r.readOriginal(ctx, &pb.GetContextRequest{})
	if err != nil {
		return nil, err
	}
	t := &tester{Replayer: r, original: original}
	t.keys, err = keysToTest(original.page.Sources, o.Sources)
	if err != nil {
		return nil, err
	}
	t.replays = cmp.Or(o.Repeat, max(defaultReplays, t.minReplays()))
	t.mayDouble = o.Repeat == 0
	t.deterministic = t.replays < t.minReplays()
	if t.deterministic && compose.JSON(original.Body["temperature"]) != "0" {
		return nil, spend.Usagef("--repeat %d cannot rule out chance, because the call's temperature is not 0; use at least %d", o.Repeat, t.minReplays())
	}
	if o.Judge != "" {
		t.criterion, err = r.newJudgeCriterion(ctx, o, original.model())
	} else {
		t.criterion, err = r.newPatternCriterion(o.BadIf)
	}
	return t, err
}

// keysToTest returns the tool results, newest first, and then the documents and memories, which keep the order of their retrieval.
func keysToTest(sources []*pb.ContextSource, selected []string) ([]string, error) {
	var results, others []string
	for _, source := range sources {
		isSelected := len(selected) == 0 || slices.Contains(selected, source.Key)
		switch {
		case !source.Located || !isSelected:
		case source.Kind == "tool_result":
			results = append(results, source.Key)
		default:
			others = append(others, source.Key)
		}
	}
	slices.Reverse(results)
	keys := slices.Concat(results, others)
	for _, key := range selected {
		if !slices.Contains(keys, key) {
			return nil, spend.Usagef("--only-source %.100q is not the key of a source in the call's input", key)
		}
	}
	return keys, nil
}

func (t *tester) replayOnce(ctx context.Context, v *variant) (sample, error) {
	// Each replay reads the call again, so that text is not sent after its erasure.
	q, err := t.read(ctx, &pb.GetContextRequest{WithoutSources: v.Without})
	if err != nil {
		return sample{}, err
	}
	delete(q.Body, "seed") // with it, all replays would be one sample
	delete(q.Body, "n")    // only the first choice is read
	q.OutputTokens = t.original.OutputTokens
	step := fmt.Sprintf("variant %d of %d, replay %d of %d", len(t.variants), t.expectedVariants(), v.Decided+1, t.replays)
	if len(t.causes) > 0 {
		step += "; a cause has been found, and is shown if you stop"
	}
	t.caller.Progress("%s", step)
	result, err := t.caller.Complete(ctx, q.Call)
	if err != nil {
		return sample{}, err
	}
	if result.Failure != nil {
		return sample{Verdict: undecided, Reason: result.Failure.Error()}, nil
	}
	if t.deterministic && slices.Contains(result.Dropped, "temperature") {
		return sample{}, fmt.Errorf("--repeat %d cannot rule out chance, because the model refuses temperature 0; use at least %d", t.replays, t.minReplays())
	}
	return t.criterion.decide(ctx, answerText(result), result.CutOff())
}

// expectedVariants counts the control and one variant for each source, and as many again once those have found no cause.
func (t *tester) expectedVariants() int {
	firstRound := 1 + len(t.keys)
	if len(t.variants) > firstRound {
		return 2 * firstRound
	}
	return firstRound
}

// plan reports a dry run. It prices every variant like the control, which is the longest.
func (t *tester) plan(ctx context.Context) (*Report, error) {
	replays := t.replays * t.expectedVariants()
	if err := cmp.Or(t.caller.Plan(ctx, t.original.Call, replays), t.criterion.plan(ctx, replays)); err != nil {
		return nil, err
	}
	report := t.report(ctx, "")
	report.MaxCalls = 3 * report.Spending.Calls // two rounds, and half as many again for undecided replays
	if t.mayDouble {
		report.MaxCalls *= 2
	}
	report.Summary = fmt.Sprintf("The test replays the call %s unchanged, and as often without each source (%d in all).\n"+
		"If that decides nothing, it continues up to %s.",
		plural.Count(t.replays, "time"), len(t.keys), plural.Count(report.MaxCalls, "model call"))
	return report, nil
}
