//go:build unix

package workflow_test

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// A fakeJudge passes every answer for 1,000 tokens. It refuses a question with "flagged", and does not read the instructions.
type fakeJudge struct {
	mu sync.Mutex
	// mode is "up", "down", or "slow" for no reply at all.
	mode string
	// requests counts by mode, and by the marker in the question while the judge is not down.
	requests map[string]int
}

var questionMarker = regexp.MustCompile(`question-\w+`)

func (j *fakeJudge) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // a killed leader sends only a part
	marker := string(questionMarker.Find(body))
	switch mode := j.receive(marker); {
	case mode == "down":
		http.Error(w, "down", http.StatusServiceUnavailable)
	case mode == "slow":
		<-r.Context().Done()
	case strings.Contains(marker, "flagged"):
		http.Error(w, "cannot accept "+marker, http.StatusBadRequest)
	default:
		fmt.Fprint(w, `{"choices": [{"finish_reason": "stop", "message": {"content": "{\"reason\": \"fine\", \"score\": 1}"}}],
			"usage": {"prompt_tokens": 900, "completion_tokens": 100}}`)
	}
}

func (j *fakeJudge) receive(marker string) (mode string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.requests[j.mode]++
	if j.mode != "down" {
		j.requests[marker]++
	}
	return j.mode
}

func (j *fakeJudge) set(mode string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.mode = mode
}

func (j *fakeJudge) count(key string) int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.requests[key]
}

// A ruleStage is three nodes with authentication and an evaluation endpoint.
type ruleStage struct {
	*stage
	judge *fakeJudge
	// node is the one that the test calls.
	node *cluster.Node
}

func newRuleStage(t *testing.T, dailyTokens int) *ruleStage {
	s := &ruleStage{stage: &stage{t: t, dir: t.TempDir()}, judge: &fakeJudge{mode: "up", requests: map[string]int{}}}
	endpoint := httptest.NewServer(s.judge)
	t.Cleanup(endpoint.Close)
	security, err := cluster.NewSecurity(t.TempDir())
	s.check(err)
	s.found(security, "--evaluation-url", endpoint.URL, "--evaluation-models", "m", "--evaluation-daily-tokens", fmt.Sprint(dailyTokens),
		"--evaluation-timeout", "10m", "--raft-timing", "wan") // a busy machine must not cause elections
	s.node = s.cluster.Others(s.leader())[0]
	return s
}

func (s *ruleStage) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *ruleStage) leader() *cluster.Node {
	leader, err := s.cluster.AwaitLeader(s.t.Context())
	s.check(err)
	return leader
}

func (s *ruleStage) do(command string) []byte {
	s.t.Helper()
	out, err := s.cluster.Command(s.t.Context(), s.node, strings.Fields(command)...)
	s.check(err)
	return out
}

func traceOf(user string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(user))) }

// ask records one trace of a user, also during an election.
func (s *ruleStage) ask(user string) (sessionID string) {
	conn, err := s.cluster.Dial(s.node.Address())
	s.check(err)
	defer conn.Close()
	s.until("a call is recorded", func() bool {
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
		defer cancel()
		reply, err := graphgrpc.NewCallServiceClient(conn).RecordCall(ctx, &pb.RecordCallRequest{
			CallId: user, SessionKey: user, SessionMetadata: map[string]string{"user_id": user}, TraceId: traceOf(user),
			Input: structpb.NewStringValue("question-" + user), Output: structpb.NewStringValue("An answer."),
		})
		sessionID = reply.GetSessionId()
		return err == nil
	})
	return sessionID
}

func (s *ruleStage) rules() []*pb.ScoreRule {
	var reply pb.ListScoreRulesResponse
	s.check(protojson.Unmarshal(s.do("score rules -o json"), &reply))
	return reply.Rules
}

func (s *ruleStage) status() *pb.ScoreRuleStatus { return s.rules()[0].Status }

func TestScoreRuleOutlastsAFailoverAndAnOutage(t *testing.T) {
	const dailyTokens = 1_000_000
	s := newRuleStage(t, dailyTokens)
	s.ask("earlier")
	s.do("score watch relevance --model m --sample 0.5 --settle 0s")
	sampled := map[string]string{} // the users by trace
	sent := 0
	withTraffic := func(what string, done func() bool) {
		s.until(what, func() bool {
			sent++
			user := fmt.Sprint("u", sent)
			s.ask(user)
			if sum := sha256.Sum256([]byte(traceOf(user))); binary.BigEndian.Uint32(sum[:]) < 1<<31 {
				sampled[traceOf(user)] = user
			}
			return done()
		})
	}
	withTraffic("traces are scored", func() bool { return s.judge.count("up") >= 3 })
	s.judge.set("slow")
	withTraffic("a call is in flight", func() bool { return s.judge.count("slow") == 1 })
	s.judge.set("down")
	s.check(s.leader().Kill())
	end := time.Now().Add(time.Minute)
	withTraffic("the new leader retries", func() bool { return s.judge.count("down") > 3 && (testing.Short() || time.Now().After(end)) })
	if got := s.status(); !got.Failing || got.Backlog == 0 || !strings.Contains(got.LastError, "503") {
		t.Errorf("during the outage: %v", got)
	}
	s.judge.set("up")
	s.until("the backlog is scored", func() bool { return s.status().Traces["scored"] >= int64(len(sampled)) })

	var stored pb.ListScoresResponse
	s.check(protojson.Unmarshal(s.do("score list --limit 1000 -o json"), &stored))
	scores := map[string]int{}
	for _, score := range stored.Scores {
		scores[score.TraceId]++
	}
	for trace, user := range sampled {
		if scores[trace] != 1 {
			t.Errorf("%s has %d scores", user, scores[trace])
		}
	}
	if len(scores) != len(sampled) || s.judge.count("up") != len(sampled) {
		t.Errorf("%d sampled traces, %d scored, %d paid calls", len(sampled), len(scores), s.judge.count("up"))
	}
	got := s.status()
	spent := int(got.InputTokens + got.OutputTokens)
	isExact := int(got.Calls) == len(sampled) && spent == 1000*len(sampled)
	if got.Failing || got.Backlog != 0 || !isExact || spent > dailyTokens*9/10 {
		t.Errorf("after %d traces: %v", len(sampled), got)
	}
	t.Logf("%d traces, %d sampled: %v", sent, len(sampled), got)
}

func TestScoreRuleRespectsErasuresAndTheBudget(t *testing.T) {
	s := newRuleStage(t, 10_000)
	s.do("score watch relevance --model m --settle 0s")
	s.do("score watch relevance --model m --settle 0s --rule vip --user erasable")
	s.judge.set("slow")
	s.ask("flagged")
	s.until("a call is in flight", func() bool { return s.judge.count("slow") == 1 })
	s.ask("erasable")
	s.do("archive now " + s.ask("archivable"))
	s.do("erase --user erasable")
	if rules := s.rules(); len(rules) != 1 {
		t.Errorf("the erased user's rule stays: %v", rules)
	}

	s.judge.set("up")
	s.do("score watch relevance --model m --settle 0s") // the replacement ends the slow call
	s.ask("next")
	s.until("a trace after the refused one is scored", func() bool { return s.status().Traces["scored"] == 1 })
	s.until("the refusal is shown", func() bool { return s.status().LastError == "the model endpoint answered with status 400" })
	for i := range 10 {
		s.ask(fmt.Sprint("u", i))
	}
	s.until("the budget is spent", func() bool { return strings.Contains(s.status().LastError, "budget") })
	if got := s.status(); got.Backlog == 0 || got.InputTokens+got.OutputTokens > 9000 {
		t.Errorf("with a spent budget: %v", got)
	}
	if s.judge.count("question-erasable") > 0 {
		t.Error("the erased user's text was sent")
	}
	s.do("score unwatch relevance")
	if rules := s.rules(); len(rules) != 0 {
		t.Errorf("after the removal: %v", rules)
	}
}
