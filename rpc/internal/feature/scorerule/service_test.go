package scorerule

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/evaluation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/transfer"
)

// anyJudge is a server that has a judge of every name, and nothing else.
type anyJudge struct{ grpc.ClientConnInterface }

func (anyJudge) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) error {
	if prompt, ok := reply.(*pb.Prompt); ok {
		prompt.Text = "Rate {{answer}}."
	}
	return nil
}

// start returns a service that accepts any judge. No test here calls its endpoint.
func start(t *testing.T) (*Service, *txntest.Graph) {
	g := txntest.New(t)
	model := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(model.Close)
	config := evaluation.Config{URL: model.URL, Models: []string{"m"}, Timeout: time.Minute, DailyTokens: 1}
	s := &Service{Engine: g.Engine, Endpoint: txntest.Must(evaluation.New(config))(t)}
	t.Cleanup(s.Endpoint.Close)
	s.Connect = func(graph.Tenant) grpc.ClientConnInterface { return anyJudge{} }
	return s, g
}

func taskOf(t *testing.T, s *Service, req *pb.ScoreRule) *task {
	rule := txntest.Must(s.SetRule(t.Context(), req))(t)
	return txntest.Must(s.open(t.Context(), version{graph.DefaultTenant, rule.Name, rule.Judge, rule.UpdatedAt.AsTime().UnixNano()}))(t)
}

func TestInvalidRulesAreRefused(t *testing.T) {
	s, g := start(t)
	for field, rule := range map[string]*pb.ScoreRule{
		"judge":           {Model: "m"},
		"model":           {Judge: "j", Model: "other"},
		"name":            {Judge: "j", Model: "m", Name: strings.Repeat("n", 257)},
		"sample":          {Judge: "j", Model: "m", Sample: math.NaN()},
		"settle_ms":       {Judge: "j", Model: "m", SettleMs: new(int64(-1))},
		"selection.after": {Judge: "j", Model: "m", Selection: &pb.ListTracesRequest{After: timestamppb.Now()}},
		"selection":       {Judge: "j", Model: "m", Selection: &pb.ListTracesRequest{Name: strings.Repeat("n", maxSelectionBytes)}},
	} {
		_, err := s.SetRule(t.Context(), rule)
		g.WantRefusal(err, graph.Invalid, field)
	}
	for i := range maxRules + 1 { // the last replaces the first
		txntest.Must(s.SetRule(t.Context(), &pb.ScoreRule{Judge: fmt.Sprint(i % maxRules), Model: "m"}))(t)
	}
	rule := &pb.ScoreRule{Judge: "j", Model: "m"}
	_, err := s.SetRule(t.Context(), rule)
	g.WantRefusal(err, graph.Exhausted, "")
	g.WantRefusal(transfer.CheckImport(&pb.ImportRequest{Nodes: []*pb.Node{txntest.Must(newNode(rule))(t)}}), graph.Invalid, "nodes[0]")
}

func TestReplacedRuleKeepsItsProgressAndEndsItsTask(t *testing.T) {
	s, _ := start(t)
	checkpoint := &pb.ScoreRuleCheckpoint{Status: &pb.ScoreRuleStatus{Backlog: 7}}
	first := taskOf(t, s, &pb.ScoreRule{Judge: "j", Model: "m"})
	txntest.Must(0, first.Save(t.Context(), checkpoint))(t)
	second := taskOf(t, s, &pb.ScoreRule{Judge: "j", Model: "m", Sample: 0.5})
	other := taskOf(t, s, &pb.ScoreRule{Name: "j", Judge: "other", Model: "m"})
	if second.rule.Status.Backlog != 7 || other.rule.Status.Backlog != 0 {
		t.Errorf("with the same judge: %v; with another: %v", second.rule, other.rule)
	}
	for range 2 {
		txntest.Must(s.DeleteRule(t.Context(), &pb.DeleteScoreRuleRequest{Name: "j"}))(t)
		for _, err := range []error{other.Save(t.Context(), checkpoint), other.checkCall(t.Context())} {
			if !errors.Is(err, errReplaced) {
				t.Errorf("the task of a removed rule: %v", err)
			}
		}
		other = taskOf(t, s, &pb.ScoreRule{Judge: "j", Model: "m"})
	}
	if err := first.Save(t.Context(), checkpoint); !errors.Is(err, errReplaced) {
		t.Errorf("the task of a replaced rule: %v", err)
	}
}

func TestNoCallWhileAnErasureIsDeleting(t *testing.T) {
	s, g := start(t)
	task := taskOf(t, s, &pb.ScoreRule{Judge: "j", Model: "m", Selection: &pb.ListTracesRequest{User: "ada"}})
	txntest.Must(0, task.checkCall(t.Context()))(t)
	erasures := &erase.Service{Engine: g.Engine, Machine: g.Machine, Logger: g.Logger}
	txntest.Must(erasures.Erase(t.Context(), &pb.EraseRequest{User: "ada"}))(t)
	for range 2 {
		g.WantRefusal(task.checkCall(t.Context()), graph.Stale, "")
	}
	g.Now = time.Now().Add(time.Hour) // an erasure starts by the wall clock
	g.WantRefusal(task.checkCall(t.Context()), graph.Precondition, "")
}

func TestIdleTenantHasNotChanged(t *testing.T) {
	s, g := start(t)
	task := taskOf(t, s, &pb.ScoreRule{Judge: "j", Model: "m"})
	txntest.Must(task.Changed())(t)
	g.Now = g.Now.Add(time.Hour)
	if txntest.Must(task.Changed())(t) {
		t.Error("changed without a write")
	}
}
