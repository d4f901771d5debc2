package evaluate

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/compose"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// A ruleServer is the server and the model of one rule. It has no pages, prompts or prices, has one session, and filters only by arrival and id.
type ruleServer struct {
	grpc.ClientConnInterface
	t          *testing.T
	rule       *pb.ScoreRule
	checkpoint *pb.ScoreRuleCheckpoint
	watcher    *Watcher
	traces     []*pb.TraceSummary
	scores     map[string][]*pb.Score

	changed               bool
	modelErr, putErr      error
	requests, paid, saves int
	// maxPaid is the budget in calls, unless it is 0.
	maxPaid int
}

func withRule(t *testing.T, test func(*testing.T, *ruleServer)) {
	synctest.Test(t, func(t *testing.T) {
		s := &ruleServer{t: t, scores: map[string][]*pb.Score{}, checkpoint: &pb.ScoreRuleCheckpoint{Cursor: timestamppb.Now()}}
		s.rule = &pb.ScoreRule{Judge: "relevance", Model: "m", Sample: 1, Selection: &pb.ListTracesRequest{}, CreatedAt: timestamppb.Now()}
		s.failOver()
		test(t, s)
	})
}

func (s *ruleServer) failOver()               { s.watcher = NewWatcher(s, s, s.rule, s.checkpoint) }
func (s *ruleServer) CheckModel(string) error { return nil }
func (s *ruleServer) Host() string            { return "" }

func (s *ruleServer) Changed() (bool, error) {
	changed := s.changed
	s.changed = false
	return changed, nil
}

func (s *ruleServer) Save(_ context.Context, c *pb.ScoreRuleCheckpoint) error {
	s.saves++
	s.checkpoint = c
	return nil
}

func (s *ruleServer) Complete(_ context.Context, r chat.Request) (chat.Reply, error) {
	if s.modelErr != nil {
		return chat.Reply{}, s.modelErr
	}
	if s.maxPaid > 0 && s.paid >= s.maxPaid {
		return chat.Reply{}, &graph.Error{Kind: graph.Exhausted, Message: "no budget"}
	}
	if strings.Contains(compose.JSON(r.Body), "flagged") {
		return chat.Reply{}, &outbound.StatusError{Status: http.StatusBadRequest, Text: "a user's secret about an API key"}
	}
	s.paid++
	if strings.Contains(compose.JSON(r.Body), "confusing") {
		return chat.Reply{Text: "a user's secret"}, nil
	}
	return chat.Reply{Text: `{"reason": "fine", "score": 1}`}, nil
}

func (s *ruleServer) Invoke(_ context.Context, _ string, req, reply any, _ ...grpc.CallOption) error {
	s.requests++
	switch req := req.(type) {
	case *pb.PromptRequest:
		return status.Error(codes.NotFound, "no prompt")
	case *pb.ListTracesRequest:
		reply.(*pb.ListTracesResponse).Traces = slices.DeleteFunc(slices.Clone(s.traces), func(t *pb.TraceSummary) bool {
			return t.ArrivedAt.AsTime().Before(req.ArrivedAfter.AsTime()) || req.TraceIds != nil && req.TraceIds[0] != t.TraceId
		})
	case *pb.ListScoresRequest:
		if req.TraceId == "unreadable" {
			return status.Error(codes.ResourceExhausted, "too large")
		}
		reply.(*pb.ListScoresResponse).Scores = s.scores[req.TraceId+req.SessionId]
	case *pb.Score:
		if s.putErr == nil {
			s.scores[req.TraceId+req.SessionId] = append(s.scores[req.TraceId+req.SessionId], req)
		}
		return s.putErr
	}
	return nil
}

func (s *ruleServer) record(id string, age time.Duration) {
	s.changed = true
	s.traces = append(s.traces, &pb.TraceSummary{
		TraceId: id, Question: id, Answer: "a", StartTime: timestamppb.New(time.Now().Add(-age)), ArrivedAt: timestamppb.Now(),
		SessionId: "session", Turns: []*pb.TraceTurn{{Question: id, Answer: "a"}},
	})
}

func (s *ruleServer) run(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		pause, _ := s.watcher.Step(s.t.Context()) // the status has the error
		<-time.After(pause)
	}
}

func (s *ruleServer) want(paid int, backlog int64, traces map[string]int64) {
	s.t.Helper()
	got := s.checkpoint.Status
	if s.paid != paid || got.Calls != int64(paid) || got.Backlog != backlog || !maps.Equal(got.Traces, traces) {
		s.t.Errorf("%d calls and the status %v, want %d calls, a backlog of %d and %v", s.paid, got, paid, backlog, traces)
	}
}

func TestNewLeaderCountsAndPaysForEachTraceOnce(t *testing.T) {
	withRule(t, func(t *testing.T, s *ruleServer) {
		for i := range 20 {
			s.record(fmt.Sprint("new", i), 0)
			s.record(fmt.Sprint("confusing", i), 0)
			s.record(fmt.Sprint("imported", i), time.Hour)
			s.run(time.Duration(i) * 3 * time.Second)
			s.failOver()
		}
		s.run(time.Minute)
		s.want(40, 0, map[string]int64{"scored": 20, "failed": 20, "too_old": 20})
		if got := s.checkpoint.Status.LastError; !strings.Contains(got, "verdict") || strings.Contains(got, "secret") {
			t.Errorf("the last error is %q", got)
		}
	})
}

func TestSpentBudgetDelaysScoresForAWeek(t *testing.T) {
	withRule(t, func(t *testing.T, s *ruleServer) {
		s.modelErr = &graph.Error{Kind: graph.Exhausted, Message: "no budget"}
		for _, id := range []string{"first", "second"} {
			s.record(id, 0)
			s.run(5 * time.Minute)
			<-time.After(4 * 24 * time.Hour)
		}
		s.want(0, 2, nil)
		s.modelErr = nil
		s.run(time.Minute)
		s.want(1, 0, map[string]int64{"scored": 1, "too_old": 1})
		if got := s.checkpoint.Status; got.Failing || got.LastError != "no budget" {
			t.Errorf("after the recovery: %v", got)
		}
	})
}

func TestARefusalFailsATraceOnlyIfAProbeSucceeds(t *testing.T) {
	withRule(t, func(t *testing.T, s *ruleServer) {
		s.modelErr = &outbound.StatusError{Status: http.StatusBadRequest, Text: "余额不足"}
		s.record("first", 0)
		s.record("flagged", 0)
		s.run(time.Hour)
		s.want(0, 2, nil)
		if got := s.checkpoint.Status; !got.Failing || !strings.Contains(got.LastError, "status 400: a minimal request is refused too") {
			t.Errorf("during the outage: %v", got)
		}
		s.modelErr = nil
		s.run(5 * time.Minute)
		s.want(1+maxAttempts, 0, map[string]int64{"scored": 1, "failed": 1}) // a probe follows each attempt
	})
}

func TestRuleOverItsBudgetScoresTheLastDayFirst(t *testing.T) {
	withRule(t, func(t *testing.T, s *ruleServer) {
		s.maxPaid = 1
		s.record("first", 0)
		s.run(time.Minute)
		for date := range 4 {
			<-time.After(12 * time.Hour)
			for i := range 10 {
				s.record(fmt.Sprint(date, "-", i), 0)
			}
			s.run(6 * time.Minute) // the budget refuses each new trace
			<-time.After(12 * time.Hour)
			s.maxPaid += 3
			s.run(time.Second)
			today := 0
			for i := range 10 {
				today += len(s.scores[fmt.Sprint(date, "-", i)])
			}
			if today != 3 {
				t.Errorf("day %d got %d of the 3 scores", date, today)
			}
		}
		s.failOver()
		s.run(time.Second)
		s.want(13, 28, map[string]int64{"scored": 13})
		s.maxPaid = 0
		s.run(time.Minute)
		s.want(41, 0, map[string]int64{"scored": 41})
	})
}

func TestScoreThatCannotBeStoredIsPaidForOnce(t *testing.T) {
	withRule(t, func(_ *testing.T, s *ruleServer) {
		s.putErr = status.Error(codes.ResourceExhausted, "quota")
		s.record("first", 0)
		s.record("second", 0)
		s.run(time.Hour)
		s.want(1, 2, nil)
		s.putErr = nil
		s.run(time.Minute)
		s.want(2, 0, map[string]int64{"scored": 2})
	})
}

func TestUnreadableTraceBlocksNoOther(t *testing.T) {
	withRule(t, func(_ *testing.T, s *ruleServer) {
		for _, id := range []string{"unreadable", "next"} {
			s.record(id, 0)
			s.run(time.Minute)
		}
		s.want(1, 1, map[string]int64{"scored": 1})
	})
}

func TestIdleRuleReadsAndWritesNothing(t *testing.T) {
	for _, stored := range []int{20, 200} {
		withRule(t, func(t *testing.T, s *ruleServer) {
			for i := range stored {
				s.record(fmt.Sprint(i), 0)
			}
			s.run(time.Minute)
			s.want(stored, 0, map[string]int64{"scored": int64(stored)})
			before := s.requests + s.saves
			s.run(time.Hour)
			if got := s.requests + s.saves - before; got != 0 {
				t.Errorf("%d requests in an idle hour with %d traces", got, stored)
			}
		})
	}
}

func TestPausedAndAbandonedTracesAreNotJudged(t *testing.T) {
	withRule(t, func(t *testing.T, s *ruleServer) {
		for i, outcome := range []string{"succeeded", "paused", "abandoned"} {
			s.record(outcome, 0)
			s.traces[i].Outcome = outcome
		}
		s.run(10 * time.Minute)
		s.want(1, 0, map[string]int64{"scored": 1, "without_answer": 2})
	})
}

func TestRuleScoresASessionEachTimeItIsIdle(t *testing.T) {
	withRule(t, func(_ *testing.T, s *ruleServer) {
		s.rule.Judge = "resolved"
		s.failOver()
		say := func(id string, pause time.Duration) {
			s.record(id, 0)
			s.run(pause)
		}
		say("first", 9*time.Minute)
		say("second", 5*time.Minute)
		s.failOver()
		s.run(4 * time.Minute)
		s.want(0, 1, nil)
		s.run(2 * time.Minute)
		s.want(1, 0, map[string]int64{"scored": 1})
		s.failOver()
		s.run(time.Hour)
		say("third", 11*time.Minute)
		s.want(2, 0, map[string]int64{"scored": 2})
	})
}

func TestRuleOfACheckNeverBeginsToSpend(t *testing.T) {
	withRule(t, func(t *testing.T, s *ruleServer) {
		s.rule.Model = "" // as if relevance had been a check
		s.failOver()
		s.record("first", 0)
		s.run(time.Minute)
		s.want(0, 1, nil)
		if got := s.checkpoint.Status; !got.Failing || !strings.Contains(got.LastError, "no longer a check") {
			t.Errorf("got the status %v", got)
		}
	})
}
