package evaluate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/judge"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/spend"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

const (
	// cursorInterval is how far the cursor moves before it is saved without another change.
	cursorInterval = 10 * time.Minute
	// maxSavedFailures bounds the failed answers in a checkpoint.
	maxSavedFailures = 1000
	// A rule is failing after it has given up on failingAfter traces in a row.
	failingAfter = 3
)

// A ruleProgress maintains the checkpoint of a rule. Only the traces before the cursor are counted permanently. A new leader lists
// the others again, so none is counted twice.
type ruleProgress struct {
	current, saved *pb.ScoreRuleCheckpoint
	// inherited and inheritedFailures are from the checkpoint at which this watcher began, and spent is its own spending.
	inherited         *pb.ScoreRuleStatus
	inheritedFailures map[string]bool
	spent             spend.Totals
	failedInARow      int
}

func newRuleProgress(from *pb.ScoreRuleCheckpoint) *ruleProgress {
	p := &ruleProgress{saved: from, inherited: from.Status, inheritedFailures: map[string]bool{}}
	p.current = &pb.ScoreRuleCheckpoint{Finished: map[string]int64{}, Status: &pb.ScoreRuleStatus{}}
	proto.Merge(p.current, from)
	for _, answer := range from.Failed {
		p.inheritedFailures[string(answer)] = true
	}
	return p
}

func (p *ruleProgress) hadFailed(c *candidate) bool {
	return len(p.inheritedFailures) > 0 && p.inheritedFailures[digest(c.id, c.responseID)]
}

func (p *ruleProgress) endVisit(c *candidate, failure error, skipReasons []string) {
	p.setError(failure)
	switch {
	case failure != nil && c.done:
		p.failedInARow++
	case c.outcome == Scored:
		p.failedInARow = 0
		p.current.Status.Failing = false
	case c.outcome == Skipped && len(skipReasons) > 0:
		p.current.Status.SkipReason = skipReasons[len(skipReasons)-1]
	}
}

func (p *ruleProgress) endStep(failure error) {
	p.setError(failure)
	p.current.Status.Failing = failure != nil || p.failedInARow >= failingAfter
}

func (p *ruleProgress) setError(failure error) {
	if failure != nil {
		p.current.Status.LastError = describeFailure(failure)
		p.current.Status.LastErrorAt = timestamppb.Now()
	}
}

// describeFailure leaves out the text of the endpoint, the model and plugins. It may quote a user, whose erasure would not reach it.
func describeFailure(err error) string {
	if refusal, ok := errors.AsType[*graph.Error](err); ok {
		return refusal.Message
	}
	reply, isReply := errors.AsType[*outbound.StatusError](err)
	switch {
	case isReply && reply.Status == http.StatusUnauthorized:
		return "the model endpoint answered with status 401: check --evaluation-api-key-file"
	case isReply && errors.Is(err, spend.ErrAccount):
		return fmt.Sprintf("the model endpoint answered with status %d: %v", reply.Status, spend.ErrAccount)
	case isReply:
		return strings.TrimSpace(fmt.Sprint("the model endpoint answered with status ", reply.Status, " ", reply.Code))
	case errors.Is(err, judge.ErrInvalid):
		return "the model's reply was cut off or is no valid verdict; `score run` shows the details"
	case concernsOneRecord(err):
		return fmt.Sprintf("the server refused a read or a score (%s); `score run` shows the details", status.Code(err))
	}
	return fmt.Sprintf("%.500s", strings.ToValidUTF8(status.Convert(err).Message(), ""))
}

// count moves the cursor to the first waiting trace or the start of the next listing, and returns the candidates from there on.
func (p *ruleProgress) count(candidates []*candidate, cursor time.Time) []*candidate {
	s := p.current.Status
	s.Backlog = 0
	s.OldestWaitingAt = nil
	for _, c := range candidates {
		if c.done {
			continue
		}
		s.Backlog++
		if s.OldestWaitingAt == nil || c.arrived.Before(s.OldestWaitingAt.AsTime()) {
			s.OldestWaitingAt = timestamppb.New(c.arrived)
		}
		if c.arrived.Before(cursor) {
			cursor = c.arrived
		}
	}
	p.current.Cursor = timestamppb.New(cursor)
	p.current.Failed = nil
	s.Traces = maps.Clone(p.current.Finished)
	for _, c := range candidates {
		if c.done {
			p.countFinished(c, cursor)
		}
	}
	return slices.DeleteFunc(candidates, func(c *candidate) bool { return c.arrived.Before(cursor) })
}

func (p *ruleProgress) countFinished(c *candidate, cursor time.Time) {
	result := c.outcome
	if result == AlreadyScored { // usually by the previous leader
		result = Scored
	}
	p.current.Status.Traces[string(result)]++
	switch {
	case c.arrived.Before(cursor):
		p.current.Finished[string(result)]++
	case result == Failed && len(p.current.Failed) < maxSavedFailures:
		p.current.Failed = append(p.current.Failed, []byte(digest(c.id, c.responseID)))
	}
}

// save stores the checkpoint if it has changed enough.
func (p *ruleProgress) save(ctx context.Context, host RuleHost) error {
	s := p.current.Status
	s.Calls = p.inherited.GetCalls() + int64(p.spent.Calls-p.spent.Failed)
	s.InputTokens = p.inherited.GetInputTokens() + p.spent.InputTokens
	s.OutputTokens = p.inherited.GetOutputTokens() + p.spent.OutputTokens
	if p.spent.Cost != nil {
		s.Cost = p.inherited.GetCost() + *p.spent.Cost
		s.Currency = p.spent.Currency
	}
	moved := p.current.Cursor.AsTime().Sub(p.saved.Cursor.AsTime())
	if moved < cursorInterval && proto.Equal(s, p.saved.Status) {
		return nil
	}
	next := proto.CloneOf(p.current)
	if err := host.Save(ctx, next); err != nil {
		return fmt.Errorf("saving the progress: %w", err)
	}
	p.saved = next
	return nil
}
