package console

// This file runs the work that calls a model, and collects its reports.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// A Task is one evaluation. Exactly one of Replay, Test, Run and Score is set.
type Task struct {
	Replay *evaluate.Edit
	Test   *evaluate.TestOptions
	Run    *evaluate.DatasetOptions
	Score  *evaluate.TrafficOptions
	Model  string
	// Call is the whole context of the call to replay or test. It is nil for the replay of a prompt without a call.
	Call *pb.GetContextResponse `json:"-"`

	// options are not part of a plan's digest.
	options evaluate.Options
}

// scoreOptions selects some traces for a judge. An empty reviewScore stands for the judge's name.
func scoreOptions(judge, reviewScore string, traceIDs []string) *evaluate.TrafficOptions {
	return &evaluate.TrafficOptions{
		Judge: judge, Selection: &pb.ListTracesRequest{TraceIds: traceIDs}, Sample: 1, MaxWait: evaluate.DefaultMaxWait,
		ReviewScore: cmp.Or(reviewScore, judge), ReviewSources: evaluate.HumanSources(),
	}
}

const (
	maxWarnings     = 10
	maxWarningRunes = 500
)

// A taskReport has the report of a task, in the field of the same name.
type taskReport struct {
	Replay   *evaluate.ReplayReport
	Test     *evaluate.TestReport
	Run      *evaluate.DatasetReport
	Score    *evaluate.TrafficReport
	Warnings []taskWarning
}

// spent returns nil if the task ended without a report.
func (r taskReport) spent() *evaluate.Totals {
	switch {
	case r.Replay != nil:
		return &r.Replay.Spending
	case r.Test != nil:
		return &r.Test.Spending
	case r.Run != nil:
		return &r.Run.Spending
	case r.Score != nil:
		return &r.Score.Spending
	}
	return nil
}

// dropUnshownTexts releases the answers and reasons that no page shows, because a finished task is kept for a while.
func (r taskReport) dropUnshownTexts() {
	if r.Test != nil {
		for _, variant := range r.Test.Variants {
			variant.Answers = nil
		}
	}
	if r.Run != nil {
		r.Run.Bad = nil
	}
}

// A taskWarning stands for all warnings with one text. In a run, Item is the first item that had it.
type taskWarning struct {
	Text, Item string
	Count      int
}

func (r *taskReport) warn(warning evaluate.Warning) {
	text := excerpt(warning.Text, maxWarningRunes)
	at := slices.IndexFunc(r.Warnings, func(w taskWarning) bool { return w.Text == text })
	if at >= 0 {
		r.Warnings[at].Count++
	} else if len(r.Warnings) < maxWarnings {
		r.Warnings = append(r.Warnings, taskWarning{Text: text, Item: warning.Item, Count: 1})
	}
}

// spending formats totals for a page.
type spending struct{ evaluate.Totals }

// Tokens returns the sum of input and output.
func (s spending) Tokens() int64 { return s.InputTokens + s.OutputTokens }

func (s spending) String() string {
	text := plural(s.Calls, "model call") + ", " + plural(s.Tokens(), "token")
	if s.Unpriced < s.Calls {
		text += ", " + amount(s.Amount()) + " " + s.Currency
	}
	if s.Unpriced > 0 {
		text += ", no price for " + plural(s.Unpriced, "call")
	}
	return text
}

type taskReports []taskReport

// Spending adds up that of all tasks.
func (reports taskReports) Spending() (total spending) {
	for _, r := range reports {
		spent := r.spent()
		total.Calls += spent.Calls
		total.Unpriced += spent.Unpriced
		total.InputTokens += spent.InputTokens
		total.OutputTokens += spent.OutputTokens
		total.Cost = new(total.Amount() + spent.Amount())
		total.Currency = cmp.Or(total.Currency, spent.Currency)
	}
	return total
}

// runTasks executes tasks until one stops early, and returns their reports and the last error. The failed items of a run do not
// stop the next task.
func (c *console) runTasks(ctx context.Context, tasks []Task) (reports taskReports, failure error) {
	for _, task := range tasks {
		report, err := c.runTask(ctx, task)
		if report.spent() == nil {
			return reports, err
		}
		report.dropUnshownTexts()
		reports = append(reports, report)
		if err != nil && !report.hasFailedItems() {
			return reports, err
		}
		failure = cmp.Or(err, failure)
	}
	return reports, failure
}

func (c *console) runTask(ctx context.Context, task Task) (report taskReport, err error) {
	options := task.options
	options.Model = task.Model
	options.OnWarning = report.warn
	switch {
	case task.Replay != nil:
		report.Replay, err = evaluate.NewReplayer(c.cfg.Conn, options, task.Call).ReplayEdited(ctx, *task.Replay)
	case task.Test != nil:
		report.Test, err = evaluate.NewReplayer(c.cfg.Conn, options, task.Call).Test(ctx, *task.Test)
	case task.Run != nil:
		report.Run, err = evaluate.RunDataset(ctx, c.cfg.Conn, options, *task.Run)
		err = withoutEndpointText(err)
	case task.Score != nil:
		report.Score, err = evaluate.ScoreTraces(ctx, c.cfg.Conn, options, *task.Score)
	}
	return report, err
}

// withoutEndpointText is for the error of a run, which is kept and may quote any item. The items' own warnings have that text.
func withoutEndpointText(err error) error {
	failure, ok := errors.AsType[*outbound.StatusError](err)
	if ok && failure.Status >= http.StatusInternalServerError {
		return fmt.Errorf("%w: it keeps failing with status %d", evaluate.ErrEndpoint, failure.Status)
	}
	return err
}
