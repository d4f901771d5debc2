package evaluate

// This file runs a check over traces. It calls no model, so reading and storing are all of its cost, and it does both in batches.

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/judge"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const (
	checkBatchSize = 200
	// maxUsageScores is the number of score names at which a trace's usage may omit some.
	maxUsageScores = 100
)

// A checkBatch has the traces that were read ahead, and the results that are not stored yet.
type checkBatch struct {
	traces  map[string]*pb.TraceSummary
	results []checkResult
}

type checkResult struct {
	candidate *candidate
	verdict   judge.Verdict
	// found has the new score as its own.
	found traceScores
}

// lacksScores reports whether a trace's usage shows that it has no score of either name.
func (b checkBatch) lacksScores(traceID, name, other string) bool {
	trace := b.traces[traceID]
	scores := trace.GetUsage().GetScores()
	isComplete := trace.GetResponseId() != "" && len(scores) < maxUsageScores
	return isComplete && scores[name] == nil && scores[other] == nil
}

func (s *scorer) batchSize() int {
	if s.judge.IsCheck() {
		return checkBatchSize
	}
	return 1
}

// checkAll checks each page of the selection as it arrives. Unlike a listing before the visits, it reads each trace only once.
func (f *follower) checkAll(ctx context.Context) error {
	req := proto.CloneOf(f.Selection)
	req.Limit = checkBatchSize // the next page waits until these scores are indexed
	req.WholeTexts = true
	req.WithoutContent = false
	seen := map[string]bool{} // a trace that is still arriving may be on two pages
	for page, err := range client.Pages(ctx, f.traces.ListTraces, req, grpc.MaxCallRecvMsgSize(maxReplyBytes)) {
		if err != nil {
			return err
		}
		for _, text := range page.Warnings {
			f.caller.Warn(Warning{Text: text})
		}
		var batch []*candidate
		f.batch.traces = map[string]*pb.TraceSummary{}
		for _, t := range page.Traces {
			if seen[t.TraceId] {
				continue
			}
			c := &candidate{id: t.TraceId}
			c.update(t)
			batch = append(batch, c)
			f.batch.traces[c.id] = t
			seen[c.id] = true
		}
		if err := f.visitBatch(ctx, batch, f.warnOfFailure); err != nil {
			return err
		}
		if page.NextPageToken != "" && !f.options.DryRun {
			f.caller.Progress("trace %d", len(seen))
		}
	}
	return nil
}

// An attempt is the result of [scorer.score].
type attempt struct {
	outcome Outcome
	err     error
}

// endsBatch reports whether the error may concern all candidates.
func (a attempt) endsBatch() bool {
	return a.err != nil && a.outcome != Failed && !concernsOneRecord(a.err)
}

// scoreBatch returns an attempt for each candidate, up to the first that ends the batch.
func (s *scorer) scoreBatch(ctx context.Context, batch []*candidate) (attempts []attempt) {
	defer func() { s.batch = checkBatch{} }()
	if s.judge.IsCheck() && s.batch.traces == nil {
		s.readAhead(ctx, batch)
	}
	for _, c := range batch {
		outcome, err := s.score(ctx, c)
		attempts = append(attempts, attempt{outcome, err})
		if attempts[len(attempts)-1].endsBatch() {
			break
		}
	}
	if len(s.batch.results) == 0 {
		return attempts
	}
	req := &pb.BatchScoresRequest{}
	for _, r := range s.batch.results {
		req.Scores = append(req.Scores, r.found.own)
	}
	reply, err := s.scores.Batch(ctx, req)
	for i, r := range s.batch.results {
		a := &attempts[slices.Index(batch, r.candidate)]
		switch {
		case err != nil:
			*a = attempt{err: err}
		case reply.Results[i].Error != "":
			*a = attempt{Failed, status.Error(codes.FailedPrecondition, reply.Results[i].Error)}
		default:
			s.noteStored(r.found, r.verdict)
		}
	}
	return attempts
}

// readAhead reads the traces of a batch. After an error, [scorer.score] reads the others one by one, and reports it.
func (s *scorer) readAhead(ctx context.Context, batch []*candidate) {
	s.batch.traces = map[string]*pb.TraceSummary{}
	req := &pb.ListTracesRequest{WholeTexts: true, Limit: pageSize}
	for _, c := range batch {
		req.TraceIds = append(req.TraceIds, c.id)
	}
	for page, err := range client.Pages(ctx, s.traces.ListTraces, req, grpc.MaxCallRecvMsgSize(maxReplyBytes)) {
		if err != nil {
			return
		}
		for _, trace := range page.Traces {
			trace.Question = ""
			s.batch.traces[trace.TraceId] = trace
		}
	}
}

// hasAnswer counts the empty answer of a call that succeeded, but not an answer that was never recorded.
func (s *scorer) hasAnswer(ctx context.Context, trace *pb.TraceSummary) (bool, error) {
	if trace.Answer != "" {
		return true, nil
	}
	call, err := s.readContext(ctx, trace.ResponseId)
	isEmpty := slices.ContainsFunc(call.GetWarnings(), func(w *pb.Warning) bool { return w.Reason == message.EmptyAnswerReason })
	return isEmpty && call.GetError() == "", err
}

// test adds the verdict of a check to the batch.
func (s *scorer) test(ctx context.Context, c *candidate, trace *pb.TraceSummary, found traceScores) (Outcome, error) {
	if hasAnswer, err := s.hasAnswer(ctx, trace); !hasAnswer || err != nil {
		return Unanswered, err
	}
	if s.options.DryRun {
		return Planned, nil
	}
	verdict, err := s.judge.Test(ctx, trace.Answer)
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	if err != nil {
		s.report.addSkipReason(err.Error())
		return Skipped, nil
	}
	found.own, err = s.newScore(c, trace.ResponseId, verdict, nil)
	if err != nil {
		return "", err
	}
	s.batch.results = append(s.batch.results, checkResult{candidate: c, verdict: verdict, found: found})
	return Scored, nil
}
