package evaluate

// This file answers and judges the repetitions of one item.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/judge"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/spend"
)

func (e *experiment) runItem(ctx context.Context, t *task) (err error) {
	for _, w := range t.item.ChatRequest.GetWarnings() {
		e.warnItem(t.item.Id, errors.New(w.Message))
	}
	for repetition := int32(1); repetition <= e.Repetitions; repetition++ {
		result := e.stored[resultKey{item: t.item.Id, repetition: repetition}]
		if result != nil && !t.item.UpdatedAt.AsTime().After(result.ItemAsOf.AsTime()) {
			e.report.Reused++
		} else {
			result, err = e.answer(ctx, t, repetition)
		}
		if err != nil {
			return err
		}
		if result.Error != "" {
			e.fail(t.item, errors.New(result.Error))
			continue
		}
		for _, j := range e.judges {
			if err := e.score(ctx, t, j, result); err != nil {
				return err
			}
		}
		if !e.options.DryRun {
			e.caller.Progress("result %d of %d", e.report.New+e.report.Reused, e.report.Results)
		}
	}
	return nil
}

// answer calls the model and stores the result. A failure is stored too, so that a gate sees it.
func (e *experiment) answer(ctx context.Context, t *task, repetition int32) (*pb.DatasetRunItem, error) {
	result := &pb.DatasetRunItem{ItemId: t.item.Id, Repetition: repetition, ItemAsOf: t.item.UpdatedAt}
	var err error
	switch {
	case t.err != nil:
		result.Error = t.err.Error()
	case e.options.DryRun:
		result.Output = structpb.NewStringValue(t.judged.Expected) // for the judges' estimate
		err = e.caller.Plan(ctx, t.call, 1)
	default:
		err = e.complete(ctx, t, result)
	}
	if err != nil {
		return nil, err
	}
	e.report.New++
	return result, e.store(ctx, result)
}

func (e *experiment) complete(ctx context.Context, t *task, result *pb.DatasetRunItem) error {
	reply, err := e.caller.Complete(ctx, t.call)
	if err != nil {
		return err
	}
	if reply.Recorded != nil {
		result.CallIds = []string{reply.Recorded.ResponseId}
	}
	if reply.Failure != nil {
		result.Error = fmt.Sprintf("%.1000s", strings.ToValidUTF8(reply.Failure.Error(), "?"))
		return nil
	}
	result.Output = structpb.NewStringValue(judge.AnswerText(reply))
	if reply.CutOff() {
		result.Error = fmt.Sprintf("the answer was cut off (%s)", reply.FinishReason)
	}
	return nil
}

// score adds a judge's score to a result that lacks it.
func (e *experiment) score(ctx context.Context, t *task, j modelJudge, result *pb.DatasetRunItem) error {
	if result.Scores[j.Name] != nil {
		return nil
	}
	judged := t.judged
	judged.Answer = result.Output.GetStringValue()
	if j.IsCheck() && e.options.DryRun {
		return nil
	}
	if j.IsCheck() {
		verdict, err := j.Test(ctx, judged.Answer)
		if err != nil {
			e.skip(t.item, err)
			return ctx.Err()
		}
		return e.storeVerdict(ctx, j, result, verdict)
	}
	call, err := j.Call(j.model, cmp.Or(t.item.SourceResponseId, t.item.SourceTraceId), judged)
	if err != nil {
		e.skip(t.item, err)
		return nil
	}
	if e.options.DryRun {
		return e.caller.Plan(ctx, call, 1)
	}
	reply, err := e.caller.Complete(ctx, call)
	if err != nil {
		return err
	}
	if err := j.CheckRead(judged, reply); err != nil {
		e.skip(t.item, err)
		return nil
	}
	verdict, err := j.Verdict(reply)
	if err != nil {
		e.fail(t.item, fmt.Errorf("judge %s: %w", j.Name, err))
		return nil
	}
	return e.storeVerdict(ctx, j, result, verdict)
}

func (e *experiment) storeVerdict(ctx context.Context, j modelJudge, result *pb.DatasetRunItem, verdict judge.Verdict) error {
	if verdict.Bad {
		e.report.Bad = append(e.report.Bad, BadResult{ItemID: result.ItemId, Repetition: result.Repetition, Judge: j.Name, Reason: verdict.Reason})
	}
	return e.storeScore(ctx, &pb.DatasetRunItem{
		ItemId: result.ItemId, Repetition: result.Repetition,
		Scores: map[string]*structpb.Value{j.Name: verdict.Value}, ScoreReasons: map[string]string{j.Name: verdict.Reason},
	})
}

// storeScore keeps a score that is paid for even if a plugin refuses its reason.
func (e *experiment) storeScore(ctx context.Context, score *pb.DatasetRunItem) error {
	refusal := e.store(ctx, score)
	if !concernsOneRecord(refusal) {
		return refusal
	}
	score.ScoreReasons = nil
	if err := e.store(ctx, score); err != nil {
		return err
	}
	e.caller.Warn(Warning{Item: score.ItemId, Text: "the score is stored without its reason: " + status.Convert(refusal).Message()})
	return nil
}

func (e *experiment) store(ctx context.Context, result *pb.DatasetRunItem) error {
	if e.options.DryRun {
		return nil
	}
	ctx, cancel := storeContext(ctx)
	defer cancel()
	reply, err := e.datasets.PutRun(ctx, &pb.PutDatasetRunRequest{Run: &pb.DatasetRun{Id: e.report.RunID}, Items: []*pb.DatasetRunItem{result}})
	for _, stored := range reply.GetItems() {
		result.Output = stored.Output // a judge reads it masked, like the expected output
	}
	return err
}

func (e *experiment) skip(item *pb.DatasetItem, reason error) {
	e.report.Unjudged++
	e.warnItem(item.Id, reason)
}

func (e *experiment) fail(item *pb.DatasetItem, err error) {
	e.report.Failed++
	e.warnItem(item.Id, err)
}

func (e *experiment) warnItem(id string, err error) {
	e.caller.Warn(Warning{Item: id, Text: status.Convert(err).Message()})
}

// A DatasetReport is the result of [RunDataset].
type DatasetReport struct {
	Dataset  string `json:"dataset"`
	Run      string `json:"run"`
	RunID    string `json:"run_id,omitempty"`
	Results  int    `json:"results"`
	New      int    `json:"new"`
	Reused   int    `json:"already_stored"`
	Failed   int    `json:"failed"`
	Unjudged int    `json:"not_judged"`
	// Scores cover the whole run, and Bad the new verdicts.
	Scores   map[string]*pb.ScoreSummary `json:"scores,omitempty"`
	Bad      []BadResult                 `json:"bad,omitempty"`
	Spending spend.Totals                `json:"spending"`
}

// A BadResult is an answer that a judge rated bad.
type BadResult struct {
	ItemID     string `json:"item_id"`
	Repetition int32  `json:"repetition"`
	Judge      string `json:"judge"`
	Reason     string `json:"reason"`
}
