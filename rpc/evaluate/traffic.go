package evaluate

// This file selects the traces of `score run`, and follows new ones.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/judge"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/spend"
)

const (
	pollInterval = time.Second
	// pauseFactor times the duration of a listing is the least pause before the next.
	pauseFactor = 10
	// arrivalOverlap allows for steps that commit out of the order of their arrival times.
	arrivalOverlap = time.Minute
	// maxAttempts bounds the failed calls for one answer. An invalid reply is not retried, because it would be the same.
	maxAttempts = 3
)

// The defaults of TrafficOptions. FollowSettle is that of Settle for new traces, and idleSession for sessions.
const (
	FollowSettle   = 10 * time.Second
	idleSession    = 10 * time.Minute
	DefaultMaxWait = 10 * time.Minute
)

// HumanSources returns the default of ReviewSources.
func HumanSources() []string { return []string{"annotation", "human", "review", "user"} }

// TrafficOptions are the arguments of `score run`.
type TrafficOptions struct {
	Judge     string
	Selection *pb.ListTracesRequest
	// Sample is the share of the traces to judge.
	Sample float64
	Follow bool
	// IgnoreScores treats scored traces as new, to estimate the cost of future ones.
	IgnoreScores bool
	// Replace judges a trace again if the judge's own score is of another version or model.
	Replace bool
	// A trace is judged Settle after its last step, or MaxWait after it if it looks unfinished.
	Settle, MaxWait time.Duration
	// DefaultSettle replaces Settle by the time that suits the judge for new traffic.
	DefaultSettle bool
	// Human reviews are the scores with the name ReviewScore and one of ReviewSources.
	ReviewScore   string
	ReviewSources []string
}

// A candidate is a selected trace or, for a judge of conversations, the session of some. That has their latest times.
type candidate struct {
	id, responseID string
	began, arrived time.Time
	outcome        Outcome
	failures       int
	// interruptions counts its visits that an error such as an outage ended. It is visited after the others, in case it is the cause.
	interruptions int
	// outdatedBy names the version and model of its score, if they are not the present ones.
	outdatedBy string
	// notBefore is the earliest time for a rule's next visit.
	notBefore time.Time
	// done is true if the trace needs no attention until it gets another step.
	done bool
}

// A follower visits the selected traces, once or until it is stopped.
type follower struct {
	*scorer
	// candidates has the traces of the last listing, and since is the earliest arrival for the next.
	candidates []*candidate
	since      time.Time
}

// ScoreTraces judges the selected traces that lack the judge's score.
func ScoreTraces(ctx context.Context, conn grpc.ClientConnInterface, options Options, o TrafficOptions) (*TrafficReport, error) {
	r := newRunner(conn, options)
	j, err := r.loadJudge(ctx, o.Judge, options.Model, "")
	if err != nil {
		return nil, err
	}
	s, err := r.newScorer(ctx, j, o)
	if err != nil {
		return nil, err
	}
	if err := s.prepare(ctx, s.judge); err != nil {
		return nil, err
	}
	stopped := (&follower{scorer: s}).run(ctx)
	namesReviews := o.ReviewScore != "" && o.ReviewScore != o.Judge
	if namesReviews && s.report.Agreement == nil && !options.DryRun {
		r.caller.Warn(Warning{Text: fmt.Sprintf("the agreement is unknown: no judged trace has the score %q from one of the sources %q; "+
			"--review-source names others", o.ReviewScore, o.ReviewSources)})
	}
	s.report.Spending = r.caller.Totals()
	if o.Follow && hasEnded(ctx) {
		return new(s.report), nil
	}
	return new(s.report), s.finalError(stopped, s.report.Traces[Failed])
}

func (r runner) newScorer(ctx context.Context, j modelJudge, o TrafficOptions) (s *scorer, err error) {
	s = &scorer{
		runner: r, TrafficOptions: o, reviewDefinition: j.Definition,
		traces: graphgrpc.NewTraceServiceClient(r.conn), scores: graphgrpc.NewScoreServiceClient(r.conn),
	}
	s.setJudge(j)
	if o.ReviewScore != o.Judge {
		s.reviewDefinition, err = judge.Definition(ctx, r.conn, o.ReviewScore)
	}
	return s, err
}

// CompareScores returns the part of the report that needs no endpoint: the agreement and the outdated scores. model may be empty.
func CompareScores(ctx context.Context, conn grpc.ClientConnInterface, model string, o TrafficOptions) (*TrafficReport, error) {
	j, err := judge.Load(ctx, conn, o.Judge)
	if err != nil {
		return nil, err
	}
	s, err := newRunner(conn, Options{}).newScorer(ctx, modelJudge{Judge: j, model: model}, o)
	if err != nil {
		return nil, err
	}
	f := &follower{scorer: s}
	if err := f.list(ctx); err != nil {
		return nil, err
	}
	for _, trace := range f.candidates {
		found, err := s.readScores(ctx, trace.id)
		if err != nil {
			return nil, err
		}
		s.noteOutdated(trace, found.own)
		isCovered, err := s.isCovered(ctx, trace, found)
		if err != nil {
			return nil, err
		}
		if isCovered {
			s.compare(found)
		}
	}
	return new(s.report), nil
}

// hasEnded also reads the deadline, which a server may report before the context does.
func hasEnded(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && !time.Now().Before(deadline)
}

func (f *follower) run(ctx context.Context) error {
	if f.judge.IsCheck() && f.Sample == 1 && !f.Follow {
		return f.checkAll(ctx)
	}
	var previous error
	for {
		began := time.Now()
		err := f.list(ctx)
		listing := time.Since(began)
		if err == nil {
			err = f.visit(ctx)
		}
		pause := min(max(pollInterval, pauseFactor*listing), time.Minute)
		switch {
		case !f.Follow || f.options.DryRun:
			return err
		case errors.Is(err, spend.ErrOutage):
			if !errors.Is(previous, spend.ErrOutage) {
				f.warn("waiting for the model endpoint", err)
			}
			pause = max(pause, f.caller.OutagePause(err))
		case status.Code(err) == codes.Unavailable:
			if previous == nil {
				f.warn("waiting for the server", err)
			}
		case err != nil:
			return err
		case len(f.Selection.Score) == 0: // a later score brings an old trace into such a selection
			f.advance(listing + arrivalOverlap)
		}
		previous = err
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// inSample depends only on the trace, so a larger sample contains a smaller one, and all judges see the same traces.
func inSample(traceID string, share float64) bool {
	sum := sha256.Sum256([]byte(traceID))
	return float64(binary.BigEndian.Uint32(sum[:]))/(1<<32) < share
}

// list replaces the candidates, and keeps what is known of those that are listed again.
func (f *follower) list(ctx context.Context) error {
	known := map[string]*candidate{}
	for _, c := range f.candidates {
		known[c.id] = c
	}
	req := proto.CloneOf(f.Selection)
	req.Limit = pageSize
	req.WithoutContent = true
	req.WithSessionScores = req.WithSessionScores || f.report.OfSessions
	if !f.since.IsZero() {
		req.ArrivedAfter = timestamppb.New(f.since)
	}
	listed := []*candidate{}
	latest := map[string]*pb.TraceSummary{}
	for page, err := range client.Pages(ctx, f.traces.ListTraces, req) {
		if err != nil {
			return err
		}
		if f.candidates == nil {
			for _, text := range page.Warnings {
				f.caller.Warn(Warning{Text: text})
			}
		}
		for _, t := range page.Traces {
			id := t.TraceId
			if f.report.OfSessions {
				id = t.SessionId
			}
			if !inSample(id, f.Sample) {
				continue
			}
			if latest[id] == nil {
				listed = append(listed, cmp.Or(known[id], &candidate{id: id}))
			}
			latest[id] = latestOf(latest[id], t)
		}
	}
	for _, c := range listed {
		c.update(latest[c.id])
	}
	f.candidates = listed
	return nil
}

// latestOf keeps what a candidate needs of the traces of a listing, which has the latest start first. known may be nil.
func latestOf(known, t *pb.TraceSummary) *pb.TraceSummary {
	first := cmp.Or(known, t)
	arrived := first.ArrivedAt
	if t.ArrivedAt.AsTime().After(arrived.AsTime()) {
		arrived = t.ArrivedAt
	}
	return &pb.TraceSummary{StartTime: first.StartTime, ResponseId: first.ResponseId, ArrivedAt: arrived}
}

func (c *candidate) update(t *pb.TraceSummary) {
	c.began = t.StartTime.AsTime()
	if t.ResponseId != c.responseID {
		c.responseID = t.ResponseId
		c.failures = 0
	}
	if arrived := t.ArrivedAt.AsTime(); !arrived.Equal(c.arrived) {
		c.arrived = arrived
		c.done = c.failures >= maxAttempts
	}
}

func (f *follower) visit(ctx context.Context) error {
	slices.SortStableFunc(f.candidates, func(a, b *candidate) int { return cmp.Compare(a.interruptions, b.interruptions) })
	due := slices.DeleteFunc(slices.Clone(f.candidates), func(c *candidate) bool { return c.done })
	visited := len(f.candidates) - len(due)
	for batch := range slices.Chunk(due, f.batchSize()) {
		if f.Follow && f.caller.HasWorked() {
			f.caller.ExpectOutages()
		}
		calls := f.caller.Totals().Calls
		if err := f.visitBatch(ctx, batch, f.warnOfFailure); err != nil {
			return err
		}
		visited += len(batch)
		isSlow := f.caller.Totals().Calls > calls || len(batch) == checkBatchSize
		if isSlow && !f.options.DryRun {
			f.caller.Progress("%s %d of %d", f.report.Unit(), visited, len(f.candidates))
		}
	}
	return nil
}

func (f *follower) warnOfFailure(c *candidate, failure error) {
	if failure != nil {
		f.warn(f.report.Unit()+" "+c.id, failure)
	}
}

// visitBatch judges the candidates that need it, and updates them. A failure concerns only its candidate, and the error may
// concern all.
func (f *follower) visitBatch(ctx context.Context, batch []*candidate, onVisit func(c *candidate, failure error)) (stop error) {
	for i, a := range f.scoreBatch(ctx, batch) {
		c := batch[i]
		if a.endsBatch() {
			c.interruptions++
			stop = a.err
			continue
		}
		if a.err != nil {
			a.outcome = Failed
			c.failures++
		}
		if errors.Is(a.err, judge.ErrInvalid) || concernsOneRecord(a.err) {
			c.failures = maxAttempts
		}
		retry := a.outcome == Failed && c.failures < maxAttempts
		c.done = a.outcome != Running && !retry
		f.report.count(c, a.outcome)
		onVisit(c, a.err)
	}
	return stop
}

// advance moves the start of the next listing to before the earliest unfinished candidate, or else the latest one.
func (f *follower) advance(overlap time.Duration) {
	var next time.Time
	for _, c := range f.candidates {
		if c.arrived.After(next) {
			next = c.arrived
		}
	}
	for _, c := range f.candidates {
		if !c.done && c.arrived.Before(next) {
			next = c.arrived
		}
	}
	if since := next.Add(-overlap); since.After(f.since) {
		f.since = since
	}
}
