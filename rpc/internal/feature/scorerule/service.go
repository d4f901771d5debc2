// Package scorerule stores the rules of `score watch`, and runs one task for each of them on the leader.
//
// A rule and its checkpoint are one record, so every node has its status, and an erasure of the user that it selects removes
// both. The package does not judge: an [evaluate.Watcher] does.
package scorerule

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/evaluation"
)

const (
	// JobName is the name of the leader's job.
	JobName  = "evaluation"
	maxRules = 20
)

// Service implements the calls of ScoreService that concern rules.
type Service struct {
	Engine   *txn.Engine
	Endpoint *evaluation.Endpoint
	// Connect returns a connection on which the server calls itself for a tenant.
	Connect func(graph.Tenant) grpc.ClientConnInterface
}

// SetRule stores a rule, or replaces the one with its name.
func (s *Service) SetRule(ctx context.Context, req *pb.ScoreRule) (*pb.ScoreRule, error) {
	n, err := newNode(req)
	if err != nil {
		return nil, err
	}
	t, err := s.Engine.Begin(ctx, req)
	if err != nil {
		return nil, err
	}
	if t.Replayed != nil {
		return present(ruleOf(cmp.Or(t.Replayed.Nodes...)))
	}
	if err := screen(t, n, req.Selection); err != nil {
		return nil, err
	}
	kind, err := evaluate.CheckRule(ctx, s.Connect(txn.TenantOf(ctx)), req)
	if err != nil {
		return nil, err
	}
	if err := s.admit(kind, ruleOf(n)); err != nil {
		return nil, err
	}
	result, err := t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) { return planRule(txn.NewDraft(t, snap), proto.CloneOf(n)) })
	if err != nil {
		return nil, err
	}
	return present(ruleOf(cmp.Or(result.Nodes...)))
}

// admit refuses a rule that this cluster cannot run. It removes the model from the rule of a check.
func (s *Service) admit(kind evaluate.Kind, rule *pb.StoredScoreRule) error {
	if kind == evaluate.Check {
		rule.Model = ""
		return nil
	}
	if models := s.Endpoint.Models(); rule.Model == "" && len(models) > 0 {
		return graph.Invalidf("model", "is required, unless the judge is a check; use one of: %s", strings.Join(models, ", "))
	}
	return s.Endpoint.CheckModel(rule.Model)
}

func planRule(d *txn.Draft, n *pb.Node) (*txn.Plan, error) {
	d.RequireKey(rulesKey())
	count, err := d.Snap.Graph.CountNodes(0, stored.ScoreRuleType)
	if err != nil {
		return nil, err
	}
	rule := ruleOf(n)
	earlier := ruleOf(requireRule(d, rule.Name))
	if earlier == nil && count >= maxRules {
		return nil, &graph.Error{Kind: graph.Exhausted, Message: fmt.Sprintf("a tenant has at most %d score rules", maxRules)}
	}
	rule.UpdatedAt = timestamppb.New(d.Snap.Now)
	rule.CreatedAt = rule.UpdatedAt
	rule.Checkpoint = &pb.ScoreRuleCheckpoint{Cursor: rule.CreatedAt, Status: &pb.ScoreRuleStatus{}}
	if earlier.GetJudge() == rule.Judge {
		rule.CreatedAt = earlier.CreatedAt
		rule.Checkpoint = proto.CloneOf(earlier.Checkpoint)
	}
	if earlier.GetModel() != rule.Model {
		rule.Checkpoint.Failed = nil
	}
	d.Put(n, "")
	plan := d.Plan()
	plan.Final = true
	plan.ResultID = n.Id
	return plan, d.Err
}

// ListRules returns the tenant's rules, ordered by name.
func (s *Service) ListRules(ctx context.Context, _ *pb.ListScoreRulesRequest) (*pb.ListScoreRulesResponse, error) {
	defer s.Engine.TimeRead()()
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	rules, err := readRules(st.Graph)
	if err != nil {
		return nil, err
	}
	reply := &pb.ListScoreRulesResponse{}
	for _, rule := range rules {
		shown, err := present(rule)
		if err != nil {
			reply.Warnings = append(reply.Warnings, err.Error())
		}
		reply.Rules = append(reply.Rules, shown)
	}
	states, err := st.Jobs()
	isPaused := func(j *logpb.JobState) bool { return j.Name == JobName && j.Mode == logpb.JobMode_JOB_MODE_PAUSED }
	if slices.ContainsFunc(states, isPaused) {
		reply.Warnings = append(reply.Warnings, "no rule runs until an operator runs `memory-graph cluster jobs resume "+JobName+"`")
	}
	return reply, err
}

// DeleteRule removes a rule.
func (s *Service) DeleteRule(ctx context.Context, req *pb.DeleteScoreRuleRequest) (*emptypb.Empty, error) {
	if err := checkName("name", req.Name); err != nil {
		return nil, err
	}
	t, err := s.Engine.Begin(ctx, req)
	if err != nil || t.Replayed != nil {
		return &emptypb.Empty{}, err
	}
	_, err = t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
		d := txn.NewDraft(t, snap)
		n := d.Node(nodeID(req.Name))
		if ruleOf(n) == nil {
			return nil, cmp.Or(d.Err, stored.NotFound("rule", "Score rule", req.Name))
		}
		d.RequireNode(n.Id)
		d.Delete(n.Id)
		plan := d.Plan()
		plan.Final = true
		return plan, d.Err
	})
	return &emptypb.Empty{}, err
}
