package ingest

// This file has the stages for the records that refer to calls and spans: scores and the runs of experiments.

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// attachScores attaches the scores that arrived before their targets.
func (r *round) attachScores() error {
	targets := record.Batch{Calls: r.planned.Calls, Spans: slices.Concat(r.planned.Spans, r.moves)}
	if targets.Len() > 0 {
		_ = targets.AttachScores(r.txn) // the batch is stored whatever happens to them, and score.Expire tries again
	}
	return nil
}

// storeScores stores the batch's own scores.
func (r *round) storeScores() error {
	if !r.isFirst || len(r.batch.Scores) == 0 || r.pipeline.StoreScores == nil {
		return nil
	}
	var scores []*pb.Score
	for _, s := range r.batch.Scores {
		scores = append(scores, s.Score)
	}
	results, err := r.pipeline.StoreScores(r.ctx, r.txn, scores)
	if err != nil {
		return err
	}
	for i, s := range r.batch.Scores {
		if results[i].Error != "" {
			r.batch.Reporter.Reject(s.Items, s.SpanID, errors.New("an evaluation was not stored as a score: "+results[i].Error))
		}
		if id := results[i].AwaitsRestoreOf; id != "" {
			text := "a new or changed evaluation counts only after `memory-graph archive restore " + id + "`"
			r.batch.warn(s.SpanID, recorded.AwaitsRestoreReason, text)
		}
	}
	return nil
}

// storeRuns stores the runs that the batch's spans describe.
func (r *round) storeRuns() error {
	if !r.isFirst || r.pipeline.StoreRun == nil {
		return nil
	}
	for _, put := range r.batch.Runs {
		err := r.pipeline.StoreRun(r.ctx, r.txn, put)
		if _, isUnavailable := errors.AsType[*txn.LogError](err); isUnavailable || r.ctx.Err() != nil {
			return cmp.Or(err, r.ctx.Err())
		}
		if err != nil {
			r.results.RunRefusal = fmt.Errorf("experiment %.80q was not stored as a run: %w", put.Run.Name, err)
		}
	}
	return nil
}
