package server

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/evaluate"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/evaluate/replay"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/evaluate/spend"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// evaluateForConsole runs the command of a task, and returns its JSON output.
func evaluateForConsole(ctx context.Context, conn grpc.ClientConnInterface, task rpc.ConsoleTask) ([]byte, error) {
	var output bytes.Buffer
	err := runConsoleTask(ctx, cli.InProcess(conn, &output, task.Warn), task)
	// The console keeps this error, and cannot know which item it may quote. The items' own warnings have the endpoint's text.
	failure, ok := errors.AsType[*outbound.StatusError](err)
	if ok && task.Run != nil && failure.Status >= http.StatusInternalServerError {
		err = fmt.Errorf("%w: it keeps failing with status %d", spend.ErrEndpoint, failure.Status)
	}
	return output.Bytes(), err
}

func runConsoleTask(ctx context.Context, c *cli.Call, task rpc.ConsoleTask) error {
	flags := &spend.Flags{Account: task.Account, Model: task.Model, DryRun: task.DryRun}
	if task.Progress != nil {
		flags.OnProgress = func(step string, spent spend.Totals) { task.Progress(step, spent.String()) }
	}
	if run := task.Run; run != nil {
		return evaluate.RunDataset(ctx, c, flags, evaluate.DatasetOptions{
			Dataset: run.Dataset, Run: run.Name, Prompt: run.Prompt, Repetitions: run.Repetitions,
			Judges: run.Judges, JudgeModel: run.JudgeModel, DefaultJudgeModel: run.DefaultJudgeModel, NumbersName: run.NumbersName,
		})
	}
	if task.Score != nil {
		return runScoreTask(ctx, c, flags, task)
	}
	caller, err := flags.Open(c)
	if err != nil {
		return err
	}
	defer caller.Close()
	r := &replay.Replayer{Server: c, Caller: caller, Flags: flags, Context: task.Call}
	if task.Test != nil {
		return r.Test(ctx, replay.TestOptions(*task.Test))
	}
	return r.ReplayEdited(ctx, replay.Edit(*task.Replay))
}

func runScoreTask(ctx context.Context, c *cli.Call, flags *spend.Flags, task rpc.ConsoleTask) error {
	score := task.Score
	o := evaluate.TrafficOptions{
		Judge: score.Judge, Selection: &pb.ListTracesRequest{TraceIds: score.TraceIDs}, Sample: 1, Replace: score.Replace,
		ReviewScore: cmp.Or(score.ReviewScore, score.Judge), ReviewSources: evaluate.HumanSources(),
		IgnoreScores: task.DryRun && !score.ExactEstimate,
	}
	if score.CompareOnly {
		return evaluate.CompareScores(ctx, c, task.Model, o)
	}
	if !o.IgnoreScores {
		o.MaxWait = evaluate.DefaultMaxWait
	}
	return evaluate.ScoreTraces(ctx, c, flags, o)
}
