package evaluate

// This file runs the follower of `score run` in the server, for a rule of `score watch`.

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/judge"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/spend"
)

const (
	day = 24 * time.Hour
	// maxTraceAge is how long after its start a rule may judge a trace.
	maxTraceAge = 7 * day
	// stepDuration is the time after which a rule interrupts its backlog to look for new traces and a new version of the judge.
	stepDuration = 5 * time.Second
	// revisitInterval is the time between two visits of a trace that is running or has failed.
	revisitInterval = 5 * time.Second
	maxRuleBackoff  = 30 * time.Second
)

// A RuleHost is the server's side of a rule. A graph.Stale from Complete means that the trace must be read again.
type RuleHost interface {
	spend.Account
	// Changed reports whether the traces may have changed since it last returned true.
	Changed() (bool, error)
	Save(context.Context, *pb.ScoreRuleCheckpoint) error
}

// A Watcher runs one rule. Unlike a command, it outlasts every error.
type Watcher struct {
	follower
	rule     *pb.ScoreRule
	host     RuleHost
	progress *ruleProgress
	writer   *scoreWriter

	// stale is true if a listing is needed, which may begin at nextListing.
	stale       bool
	nextListing time.Time
	backoff     time.Duration
	// budgetDay is the UTC day of the last step.
	budgetDay time.Time
}

// CheckRule returns the kind of a rule's judge, or an error if the judge or the selection cannot be used.
func CheckRule(ctx context.Context, conn grpc.ClientConnInterface, rule *pb.ScoreRule) (Kind, error) {
	j, err := judge.Load(ctx, conn, rule.Judge)
	if _, isStatus := status.FromError(err); !isStatus {
		return 0, &graph.Error{Kind: graph.Invalid, Field: "judge", Message: err.Error()}
	}
	if err != nil {
		return 0, err
	}
	req := &pb.ListTracesRequest{Limit: 1, WithoutContent: true, After: timestamppb.Now()}
	proto.Merge(req, rule.Selection)
	_, err = graphgrpc.NewTraceServiceClient(conn).ListTraces(ctx, req)
	if status.Code(err) == codes.InvalidArgument { // it names a field of the list, which a rule lacks
		return 0, graph.Invalidf("selection", "%s", status.Convert(err).Message())
	}
	return KindOf(j.Variables()), err
}

// NewWatcher returns a watcher that continues a rule from a checkpoint.
func NewWatcher(conn grpc.ClientConnInterface, host RuleHost, rule *pb.ScoreRule, from *pb.ScoreRuleCheckpoint) *Watcher {
	o := TrafficOptions{
		Judge: rule.Judge, Selection: rule.Selection, Sample: rule.Sample, ReviewSources: HumanSources(),
		Settle: durationOr(rule.SettleMs, 0), DefaultSettle: rule.SettleMs == nil, MaxWait: durationOr(rule.MaxWaitMs, DefaultMaxWait),
	}
	writer := &scoreWriter{ScoreServiceClient: graphgrpc.NewScoreServiceClient(conn)}
	s := &scorer{
		runner:         newRunner(conn, Options{Account: host, Model: rule.Model}), // warnings may quote users' text, so they are not logged
		TrafficOptions: o, traces: graphgrpc.NewTraceServiceClient(conn), scores: writer,
	}
	s.caller.ExpectOutages()
	return &Watcher{
		follower: follower{scorer: s, since: from.Cursor.AsTime()},
		rule:     rule, host: host, progress: newRuleProgress(from), writer: writer, stale: true,
	}
}

func durationOr(ms *int64, fallback time.Duration) time.Duration {
	if ms == nil {
		return fallback
	}
	return time.Duration(*ms) * time.Millisecond
}

// Step judges traces for a few seconds, saves the checkpoint, and returns the pause before the next step. Its error may be logged.
func (w *Watcher) Step(ctx context.Context) (pause time.Duration, err error) {
	more, failure := panics.Call(func() (bool, error) { return w.work(ctx) })
	switch {
	case ctx.Err() != nil:
		return 0, ctx.Err()
	case errors.Is(failure, graph.Stale):
		return pollInterval, w.save(ctx)
	}
	w.progress.endStep(failure)
	if errors.Is(failure, panics.ErrPanic) { // the caller logs its stack
		return w.pauseAfter(failure), errors.Join(failure, w.save(ctx))
	}
	if failure != nil {
		return w.pauseAfter(failure), errors.Join(errors.New(describeFailure(failure)), w.save(ctx))
	}
	w.backoff = 0
	if !more {
		pause = pollInterval
	}
	return pause, w.save(ctx)
}

func (w *Watcher) pauseAfter(failure error) time.Duration {
	if errors.Is(failure, spend.ErrOutage) {
		return max(pollInterval, w.caller.OutagePause(failure))
	}
	w.backoff = min(max(pollInterval, 2*w.backoff), maxRuleBackoff)
	return w.backoff
}

func (w *Watcher) work(ctx context.Context) (more bool, err error) {
	if w.judge.Judge == nil && w.stale {
		_, _ = w.load(ctx) // the judge decides what is listed. If it is broken, the traces still count as the backlog
	}
	if err := w.refresh(ctx); err != nil {
		return false, err
	}
	w.resetInterruptionsDaily()
	due := w.dueCandidates()
	if err := cmp.Or(w.writer.flush(ctx), w.checkModel()); err != nil || len(due) == 0 {
		return false, err
	}
	if err := w.save(ctx); err != nil {
		return false, err
	}
	if listsAgain, err := w.load(ctx); listsAgain || err != nil {
		return listsAgain, err
	}
	if err := w.prepare(ctx, w.judge); err != nil {
		return false, err
	}
	began := time.Now()
	for batch := range slices.Chunk(due, w.batchSize()) {
		if time.Since(began) > stepDuration {
			return true, nil
		}
		calls := w.caller.Totals().Calls
		err := w.visitBatch(ctx, batch, func(c *candidate, failure error) {
			c.notBefore = time.Now().Add(revisitInterval)
			w.progress.endVisit(c, failure, w.report.SkipReasons)
		})
		w.progress.spent = w.caller.Totals()
		if err != nil {
			return false, err
		}
		if w.progress.spent.Calls == calls {
			continue
		}
		if err := w.save(ctx); err != nil {
			return false, err
		}
	}
	return false, nil
}

// refresh lists the traces that arrived since the last listing, if there may be any. It keeps the backlog without listing it again.
func (w *Watcher) refresh(ctx context.Context) error {
	changed, err := w.host.Changed()
	w.stale = w.stale || changed
	began := time.Now()
	if err != nil || !w.stale || began.Before(w.nextListing) {
		return err
	}
	earlier := w.candidates
	if err := w.list(ctx); err != nil {
		return err
	}
	listed := map[*candidate]bool{}
	for _, c := range w.candidates {
		listed[c] = true
	}
	for _, c := range earlier {
		if !listed[c] && (c.done || c.arrived.Before(w.since)) {
			w.candidates = append(w.candidates, c)
		}
	}
	w.stale = false
	w.nextListing = time.Now().Add(min(pauseFactor*time.Since(began), time.Minute))
	overlap := arrivalOverlap
	if len(w.Selection.Score) > 0 { // a later score brings an old trace into such a selection
		overlap = maxTraceAge
	}
	if since := began.Add(-overlap); since.After(w.since) {
		w.since = since
	}
	isPaid := w.rule.Model != ""
	if earlier == nil && isPaid {
		w.finishScored(ctx)
	}
	return nil
}

// finishScored finds the traces that an earlier leader scored ahead of the backlog. Over budget, no visit would reach them.
func (w *Watcher) finishScored(ctx context.Context) {
	for _, c := range w.candidates {
		if c.began.Before(w.rule.CreatedAt.AsTime()) {
			continue
		}
		found, err := w.readScores(ctx, c.id) // its visit reports an error
		if err == nil && found.cover(c.responseID) {
			c.outcome = AlreadyScored
			c.done = true
		}
	}
}

// resetInterruptionsDaily keeps the refusals of a spent budget from deciding which traces get the next one.
func (w *Watcher) resetInterruptionsDaily() {
	today := time.Now().Truncate(day)
	if today.Equal(w.budgetDay) {
		return
	}
	w.budgetDay = today
	for _, c := range w.candidates {
		c.interruptions = 0
	}
}

// dueCandidates finishes the traces that must not be judged, and returns those to visit now: the last 24 hours first,
// then each day before, and the oldest first within a day.
func (w *Watcher) dueCandidates() (due []*candidate) {
	now := time.Now()
	for _, c := range w.candidates {
		switch {
		case c.done:
		case c.began.Before(w.rule.CreatedAt.AsTime()) || now.Sub(c.began) > maxTraceAge:
			c.outcome = TooOld
			c.done = true
		case w.progress.hadFailed(c):
			c.outcome = Failed
			c.done = true
		case !arrivedWithin(c.arrived, w.Settle) && !now.Before(c.notBefore):
			due = append(due, c)
		}
	}
	slices.SortFunc(due, func(a, b *candidate) int {
		byDay := cmp.Compare(now.Sub(a.arrived)/day, now.Sub(b.arrived)/day)
		return cmp.Or(cmp.Compare(a.interruptions, b.interruptions), byDay, a.arrived.Compare(b.arrived))
	})
	return due
}

// checkModel refuses the rule's model if the server does not allow it. The rule of a check has none.
func (w *Watcher) checkModel() error {
	if w.rule.Model == "" {
		return nil
	}
	return w.host.CheckModel(w.rule.Model)
}

// load reads the current version of the judge. If that has changed between traces and sessions, it discards the candidates.
func (w *Watcher) load(ctx context.Context) (listsAgain bool, err error) {
	j, err := w.loadJudge(ctx, w.Judge, cmp.Or(w.rule.Model, scoring.NoModel), "")
	if err != nil {
		return false, err
	}
	if w.rule.Model == "" && !j.IsCheck() { // only an admin may decide to spend
		return false, errors.New("the judge is no longer a check; give the rule a model with `score watch`")
	}
	listsAgain = j.ReadsSessions() != w.report.OfSessions
	w.setJudge(j)
	if listsAgain {
		w.candidates = nil
		w.since = w.progress.current.Cursor.AsTime()
		w.stale = true
	}
	return listsAgain, nil
}

func (w *Watcher) save(ctx context.Context) error {
	if w.candidates != nil { // before the first listing, the stored counts stay
		w.candidates = w.progress.count(w.candidates, w.since)
	}
	return w.progress.save(ctx, w.host)
}

// A scoreWriter keeps a score that the server could not store, as at a full quota, so that it is not paid for again.
type scoreWriter struct {
	graphgrpc.ScoreServiceClient
	unsaved *pb.Score
}

func (s *scoreWriter) Put(ctx context.Context, score *pb.Score, options ...grpc.CallOption) (*pb.Score, error) {
	reply, err := s.ScoreServiceClient.Put(ctx, score, options...)
	s.unsaved = nil
	if err != nil && !concernsOneRecord(err) {
		s.unsaved = score
	}
	return reply, err
}

func (s *scoreWriter) flush(ctx context.Context) error {
	if s.unsaved == nil {
		return nil
	}
	_, err := s.Put(ctx, s.unsaved)
	return err
}
