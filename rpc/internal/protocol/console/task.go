package console

// This file defines the console's input to the commands that call a model, and the parts of their output that it reads.

import (
	"cmp"
	"context"
	"encoding/json"
	"regexp"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/evaluation"
)

// A Task is one execution of a command that calls a model. Exactly one of Replay, Test, Run and Score is set.
type Task struct {
	Replay *ReplayTask
	Test   *TestTask
	Run    *RunTask
	Score  *ScoreTask
	Model  string
	// Call is the whole context of the call to replay or test. It is nil for the replay of a prompt without a call.
	Call *pb.GetContextResponse `json:"-"`

	Account  *evaluation.Account      `json:"-"`
	DryRun   bool                     `json:"-"`
	Progress func(step, spent string) `json:"-"`
	Warn     func(warning string)     `json:"-"`
}

// A ReplayTask is `replay` with edits.
type ReplayTask struct {
	// Messages is a JSON array that replaces the recorded messages, and Config a prompt's config for them.
	Messages, Config string
	// Prompt, which is not stored, replaces the recorded prompt instead. Variables override the recorded values.
	Prompt    *pb.Prompt
	Variables map[string]string
	// Question is the user's message if there is no call.
	Question string
}

// A TestTask has the flags of `why --test`.
type TestTask struct {
	BadIf, Judge, JudgeModel, Expected string
	Repeat                             int
	Sources                            []string
}

// A RunTask has the arguments of `dataset run`.
type RunTask struct {
	Dataset, Name string
	// Prompt is nil to send the inputs as they are.
	Prompt      *pb.PromptRequest
	Judges      []string
	JudgeModel  string
	Repetitions int32
	// DefaultJudgeModel replaces the run's model for the judges that name no model.
	DefaultJudgeModel string
	// NumbersName appends a number to Name if that run has results with other settings. The report has the chosen name.
	NumbersName bool
}

// A ScoreTask is `score run` on some traces. Its dry run also counts those that have the score already, unless ExactEstimate is set.
type ScoreTask struct {
	Judge         string
	TraceIDs      []string
	ReviewScore   string
	Replace       bool
	ExactEstimate bool
	// CompareOnly reports on the stored scores, and needs no Account.
	CompareOnly bool
}

const (
	maxWarnings     = 10
	maxWarningRunes = 500
)

// A taskReport is the part of a command's JSON output that pages show.
type taskReport struct {
	replayReport
	testReport
	runReport
	scoreReport
	SkipReasons []string `json:"skip_reasons"`
	Spending    spending
	Warnings    []taskWarning `json:"-"`
}

// A taskWarning stands for all warnings with one text. In a run, Item is the first item that had it.
type taskWarning struct {
	Text, Item string
	Count      int
}

var itemWarning = regexp.MustCompile(`(?s)^item (.+?): (.*)`)

func (r *taskReport) warn(text string) {
	item := ""
	if match := itemWarning.FindStringSubmatch(text); match != nil {
		item, text = match[1], match[2]
	}
	text = excerpt(text, maxWarningRunes)
	at := slices.IndexFunc(r.Warnings, func(w taskWarning) bool { return w.Text == text })
	if at >= 0 {
		r.Warnings[at].Count++
	} else if len(r.Warnings) < maxWarnings {
		r.Warnings = append(r.Warnings, taskWarning{Text: text, Item: item, Count: 1})
	}
}

type spending struct {
	Calls    int
	Unpriced int   `json:"unpriced_calls"`
	Input    int64 `json:"input_tokens"`
	Output   int64 `json:"output_tokens"`
	Cost     float64
	Currency string
}

// Tokens returns the sum of input and output.
func (s spending) Tokens() int64 { return s.Input + s.Output }

func (s spending) String() string {
	text := plural(s.Calls, "model call") + ", " + plural(s.Tokens(), "token")
	if s.Unpriced < s.Calls {
		text += ", " + amount(s.Cost) + " " + s.Currency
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
		total.Calls += r.Spending.Calls
		total.Unpriced += r.Spending.Unpriced
		total.Input += r.Spending.Input
		total.Output += r.Spending.Output
		total.Cost += r.Spending.Cost
		total.Currency = cmp.Or(total.Currency, r.Spending.Currency)
	}
	return total
}

// runTasks executes tasks until one stops early, and returns their reports and the last error. The failed items of a run do not
// stop the next task.
func (c *console) runTasks(ctx context.Context, tasks []Task) (reports taskReports, failure error) {
	for _, task := range tasks {
		var report taskReport
		task.Warn = report.warn
		output, err := c.cfg.Commands.Evaluate(ctx, c.cfg.Conn, task)
		if len(output) == 0 {
			return reports, err
		}
		if err := json.Unmarshal(output, &report); err != nil {
			return reports, err
		}
		reports = append(reports, report)
		if err != nil && !report.hasFailedItems() {
			return reports, err
		}
		failure = cmp.Or(err, failure)
	}
	return reports, failure
}
