// Package ingest stores calls and spans, whichever protocol brought them.
//
// A protocol translates its request to a [Batch], and [Pipeline.Store] passes that through one list of stages. The package
// knows no wire format, and keeps nothing in memory between requests. See DESIGN.md.
package ingest

import (
	"context"
	"fmt"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// stages lists what happens to a batch, in order. A stage without work reads and commits nothing.
var stages = []func(*round) error{
	(*round).screenFragments,
	(*round).loadWaiting,
	(*round).inherit,
	(*round).storeScopes,
	(*round).retractInputs,
	(*round).commit,
	(*round).eraseLateArrivals,
	(*round).report,
	(*round).mergeSessions,
	(*round).moveSpans,
	(*round).separateUsers,
	(*round).abandonUnanswered,
	(*round).failTimedOut,
	(*round).balance,
	(*round).attachScores,
	(*round).updateWaiting,
	(*round).storeScores,
	(*round).storeRuns,
}

// maxRounds bounds how often a batch loads parts that other requests stored meanwhile. Two suffice unless log
// records of one call are being recorded on several nodes at once.
const maxRounds = 8

// A Pipeline has what the stages need from the layers above. The zero value stores no scores and no runs.
type Pipeline struct {
	// StoreScores returns a result for each score, also with an error.
	StoreScores func(context.Context, *txn.Txn, []*pb.Score) ([]*pb.ScoreResult, error)
	StoreRun    func(context.Context, *txn.Txn, *pb.PutDatasetRunRequest) error
	// Warn, if not nil, receives the problems of parts that waited, whose senders have had their replies.
	Warn func(Problem)
}

// Store stores a batch, which it consumes. When it returns nil, all that was not refused is committed, as nodes or as
// parts that wait. After an error a part may be stored, and sending the request again is safe.
//
// The stages run in rounds until one finds nothing new. A batch stores its own parts before it reads those of others again,
// so of two concurrent batches at least one sees both.
func (p Pipeline) Store(ctx context.Context, t *txn.Txn, b *Batch) (Results, error) {
	if b.Reporter == nil {
		b.Reporter = operator{p.Warn}
	}
	var results Results
	for i := range maxRounds {
		r := &round{pipeline: p, ctx: ctx, txn: t, batch: b, results: &results, isFirst: i == 0}
		err := r.run()
		if err != nil && !r.isFirst && b.hasItems() { // the items are stored, and Expire adopts the rest
			p.warnOfLoss("", fmt.Errorf("the waiting parts of a trace were not stored with its call: %w", err))
			break
		}
		if err != nil {
			return Results{}, err
		}
		if len(r.traces)+len(b.grown) == 0 {
			break
		}
	}
	return results, nil
}

// Adopt stores the waiting parts of those traces that now have a session. They may be all that names its user.
func (p Pipeline) Adopt(ctx context.Context, t *txn.Txn, traceIDs ...string) error {
	_, err := p.Store(ctx, t, &Batch{grown: traceIDs})
	return err
}

// A round is one pass of a batch through the stages.
type round struct {
	pipeline Pipeline
	ctx      context.Context
	txn      *txn.Txn
	batch    *Batch
	results  *Results
	isFirst  bool

	// traces are the batch's traces that have something new in this round.
	traces []*trace
	// The calls of those traces are the batch's own, those assembled from log records, and amendments.
	own, assembled, amendments []*request.Call
	// executions are the batch's own, and those that wait.
	executions []waitingExecution
	// moves are kept spans that have gained a session key.
	moves []*request.Span
	// shared has the traces whose spans may be above several users.
	shared []string

	// planned is what the round commits, and committed is the outcome.
	planned   record.Batch
	committed record.Results
	hasMerged bool
}

func (r *round) run() error {
	for _, stage := range stages {
		if err := stage(r); err != nil {
			return err
		}
	}
	for _, t := range r.traces {
		t.endRound(r.hasMerged)
	}
	return nil
}

// storesItems reports whether the round commits [Batch.Items], and not the parts of traces.
func (r *round) storesItems() bool { return r.isFirst && r.batch.hasItems() }
