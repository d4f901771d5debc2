package replay

import (
	"cmp"
	"context"
	"regexp"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/compose"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/judge"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/spend"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/uploads"
)

// A criterion decides whether an answer is bad.
type criterion interface {
	// decide returns an error only if the test must stop.
	decide(ctx context.Context, text string, cutOff bool) (sample, error)
	// plan adds the model calls for some answers to a dry run.
	plan(ctx context.Context, answers int) error
}

const cutOffReason = "the answer was cut off"

type patternCriterion struct{ pattern *regexp.Regexp }

func (r *Replayer) newPatternCriterion(expression string) (criterion, error) {
	pattern, err := regexp.Compile(expression)
	if err != nil {
		return nil, spend.Usagef("the pattern of a bad answer: %w", err)
	}
	if !pattern.MatchString(judge.Text(r.call.Output)) {
		r.warn("the recorded answer does not match the pattern of a bad answer")
	}
	for i, m := range r.call.Messages {
		if m.Fields["role"].GetStringValue() == "assistant" && pattern.MatchString(judge.Text(m)) {
			r.warn("an earlier answer matches too, and the model may repeat it; test the first bad call: %s", r.call.NodeIds[i])
			break
		}
	}
	return patternCriterion{pattern: pattern}, nil
}

func (c patternCriterion) decide(_ context.Context, text string, cutOff bool) (sample, error) {
	switch {
	case c.pattern.MatchString(text):
		return sample{Verdict: bad, Text: text}, nil
	case cutOff:
		return sample{Verdict: undecided, Text: text, Reason: cutOffReason}, nil
	}
	return sample{Verdict: notBad, Text: text}, nil
}

func (patternCriterion) plan(context.Context, int) error { return nil }

type checkCriterion struct{ judge *judge.Judge }

func (c checkCriterion) decide(ctx context.Context, text string, cutOff bool) (sample, error) {
	if cutOff {
		return sample{Verdict: undecided, Text: text, Reason: cutOffReason}, nil
	}
	verdict, err := c.judge.Test(ctx, text)
	if err != nil {
		return sample{Verdict: undecided, Text: text, Reason: err.Error()}, ctx.Err()
	}
	return judgedSample(text, verdict), nil
}

func (checkCriterion) plan(context.Context, int) error { return nil }

func judgedSample(text string, v judge.Verdict) sample {
	if v.Bad {
		return sample{Verdict: bad, Text: text, Reason: v.Reason}
	}
	return sample{Verdict: notBad, Text: text, Reason: v.Reason}
}

type judgeCriterion struct {
	judge        *judge.Judge
	caller       *spend.Caller
	model, about string
	// original is the case of the recorded answer. Every replay is judged against its context.
	original judge.Case
	// judged has the verdicts by answer, so that equal answers are paid for once.
	judged map[string]sample
}

func (r *Replayer) newJudgeCriterion(ctx context.Context, o TestOptions, model string) (criterion, error) {
	j, err := judge.Load(ctx, r.conn, o.Judge)
	if err != nil {
		return nil, err
	}
	if err := j.RequireAnswers(); err != nil {
		return nil, spend.Usagef("%w", err)
	}
	if j.IsCheck() {
		if verdict, err := j.Test(ctx, judge.Text(r.call.Output)); err == nil && !verdict.Bad {
			r.warn("the recorded answer passes the check %s", j.Name)
		}
		return checkCriterion{judge: j}, nil
	}
	original := judge.NewCase(r.call.Messages)
	original.Answer = judge.Text(r.call.Output)
	original.Expected = o.Expected
	if err := j.ReadUploads(&original, uploads.From(ctx, r.conn)); err != nil {
		return nil, err
	}
	switch j.Name {
	case judge.SameClaim:
		original.Expected = cmp.Or(o.Expected, original.Answer)
	case "faithfulness":
		r.warn("faithfulness cannot find a wrong source, because the bad answer is faithful to it; use the judge %s", judge.SameClaim)
	}
	c := &judgeCriterion{
		judge: j, caller: r.caller, model: cmp.Or(o.JudgeModel, compose.Model(j.Prompt), model), about: r.call.ResponseId,
		original: original, judged: map[string]sample{},
	}
	return c, c.plan(ctx, 0) // checks the case and the price, before a replay is paid for
}

func (c *judgeCriterion) decide(ctx context.Context, text string, cutOff bool) (sample, error) {
	if cutOff {
		return sample{Verdict: undecided, Text: text, Reason: cutOffReason}, nil
	}
	if known, ok := c.judged[text]; ok {
		return known, nil
	}
	replayed := c.original
	replayed.Answer = text
	call, err := c.judge.Call(c.model, c.about, replayed)
	if err != nil {
		return sample{}, err
	}
	result, err := c.caller.Complete(ctx, call)
	if err != nil {
		return sample{}, err
	}
	v, invalid := c.judge.Verdict(result)
	invalid = cmp.Or(c.judge.CheckRead(replayed, result), invalid)
	if invalid != nil {
		return sample{Verdict: undecided, Text: text, Reason: "judge: " + invalid.Error()}, nil
	}
	c.judged[text] = judgedSample(text, v)
	return c.judged[text], nil
}

func (c *judgeCriterion) plan(ctx context.Context, answers int) error {
	call, err := c.judge.Call(c.model, c.about, c.original)
	if err != nil {
		return err
	}
	return c.caller.Plan(ctx, call, answers)
}
