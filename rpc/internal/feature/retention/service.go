// Package retention manages the retention policies of tenants, and checks what their compliance levels require of the server.
//
// It deletes nothing: package archives expires sessions, and graph/retention computes the periods.
package retention

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	policy "github.com/globalbusinessadvisors/llm-memory-graph/graph/retention"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Service implements the policy calls of ArchiveService.
type Service struct {
	Engine *txn.Engine
	// EncryptedAtRest reports that this node encrypts what it writes to disk.
	EncryptedAtRest bool
}

// ListPolicies returns the tenant's policies, each with the requirement of its level that is not met, if any.
func (s *Service) ListPolicies(ctx context.Context, _ *pb.ListRetentionPoliciesRequest) (*pb.ListRetentionPoliciesResponse, error) {
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	all, err := st.Policies()
	if err != nil {
		return nil, err
	}
	reply := &pb.ListRetentionPoliciesResponse{}
	for _, p := range all {
		shown := policyOf(p)
		shown.Unmet, err = s.unmet(ctx, st, p.Level)
		if err != nil {
			return nil, err
		}
		if shown.Unmet == "" && p.Level == policy.PCI {
			shown.Unmet, err = earlierCheckpoints(st, all, p)
			if err != nil {
				return nil, err
			}
		}
		reply.Policies = append(reply.Policies, shown)
	}
	return reply, nil
}

func policyOf(p *logpb.RetentionPolicy) *pb.RetentionPolicy {
	return &pb.RetentionPolicy{Name: p.Name, Days: int32(p.Days), Level: p.Level, AutoDelete: p.AutoDelete, IsDefault: p.IsDefault, PerCall: p.PerCall}
}

// parsePolicy validates a requested policy and fills in its defaults.
func (s *Service) parsePolicy(ctx context.Context, req *pb.RetentionPolicy) (*logpb.RetentionPolicy, error) {
	p := &logpb.RetentionPolicy{
		Name: req.GetName(), Level: strings.ToLower(req.GetLevel()),
		AutoDelete: req.GetAutoDelete(), IsDefault: req.GetIsDefault(),
	}
	p.Tenant = policyTenant(ctx)
	p.PerCall = req.GetPerCall()
	if p.Level == "" {
		p.Level = policy.Standard
	}
	switch {
	case req.GetDays() < 0:
		return nil, graph.Invalidf("days", "is %d, must be 0 to %d", req.GetDays(), policy.MaxDays)
	case req.GetDays() == 0:
		p.Days = policy.Days(p.Level)
	default:
		p.Days = uint32(req.GetDays())
	}
	p.AutoDelete = p.AutoDelete || p.Level == policy.GDPR
	return p, fsm.CheckPolicy(p)
}

// Preview returns the reply of SetPolicy and the policies that the tenant would have afterwards. It stores nothing.
func (s *Service) Preview(ctx context.Context, req *pb.RetentionPolicy) (*pb.RetentionPolicy, []*logpb.RetentionPolicy, error) {
	p, err := s.parsePolicy(ctx, req)
	if err != nil {
		return nil, nil, err
	}
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer st.Close()
	current, err := st.Policies()
	if err != nil {
		return nil, nil, err
	}
	all := []*logpb.RetentionPolicy{p}
	for _, other := range current {
		if other.Name != p.Name {
			other.IsDefault = other.IsDefault && !p.IsDefault
			all = append(all, other)
		}
	}
	if len(all) > graph.MaxPolicies {
		message := fmt.Sprintf("there are %d retention policies already, remove one first", len(current))
		return nil, nil, &graph.Error{Kind: graph.Exhausted, Reason: "POLICIES", Message: message}
	}
	return policyOf(p), all, s.checkLevel(ctx, st, p.Level)
}

func (s *Service) SetPolicy(ctx context.Context, req *pb.RetentionPolicy) (*pb.RetentionPolicy, error) {
	p, err := s.parsePolicy(ctx, req)
	if err != nil {
		return nil, err
	}
	err = s.replacePolicy(ctx, p.Name, func(st *txn.Snapshot, change uint64) (*logpb.Command, error) {
		p.Change = change
		return &logpb.Command{Operation: &logpb.Command_SetPolicy{SetPolicy: &logpb.SetPolicy{Policy: p}}}, s.checkLevel(ctx, st, p.Level)
	})
	return policyOf(p), err
}

func (s *Service) RemovePolicy(ctx context.Context, req *pb.RemoveRetentionPolicyRequest) (*pb.RemoveRetentionPolicyResponse, error) {
	err := s.replacePolicy(ctx, req.GetName(), func(st *txn.Snapshot, change uint64) (*logpb.Command, error) {
		remove := &logpb.RemovePolicy{Name: req.GetName(), Change: change, Tenant: policyTenant(ctx)}
		return &logpb.Command{Operation: &logpb.Command_RemovePolicy{RemovePolicy: remove}}, checkRemoval(st, req.GetName())
	})
	return &pb.RemoveRetentionPolicyResponse{}, err
}

// policyTenant returns the tenant of a call as a policy stores it: 0 for `default`.
func policyTenant(ctx context.Context) uint32 {
	if t := txn.TenantOf(ctx); t != graph.DefaultTenant {
		return uint32(t)
	}
	return 0
}

// checkRemoval refuses to remove a policy if the default policy, which would then apply to its sessions, deletes them
// sooner.
func checkRemoval(st *txn.Snapshot, name string) error {
	all, err := st.Policies()
	if err != nil {
		return err
	}
	fallback := policy.Of(all, nil)
	if fallback == nil || fallback.Name == name {
		return nil
	}
	for _, p := range all {
		if p.Name == name && deletesSooner(fallback, p) {
			return &graph.Error{Kind: graph.Precondition, Message: fmt.Sprintf(
				"sessions under policy %s are %s, and would be deleted after %s by the default, %s: change one of them first",
				name, describeRetention(p), describePeriod(fallback), fallback.Name)}
		}
	}
	return nil
}

// deletesSooner reports whether one policy deletes some session earlier than the other.
func deletesSooner(one, other *logpb.RetentionPolicy) bool {
	startsEarlier := one.Level == policy.GDPR && other.Level != policy.GDPR // at the creation, not at the last write
	endsEarlier := !other.AutoDelete || one.Days < other.Days || startsEarlier
	return one.AutoDelete && endsEarlier
}

func describeRetention(p *logpb.RetentionPolicy) string {
	if !p.AutoDelete {
		return "never deleted"
	}
	return "kept for " + describePeriod(p)
}

func describePeriod(p *logpb.RetentionPolicy) string {
	if p.Level == policy.GDPR {
		return fmt.Sprintf("%s from their creation", plural.Count(p.Days, "day"))
	}
	return plural.Count(p.Days, "day")
}

// maxPolicyTries bounds how often a change is retried after a concurrent one.
const maxPolicyTries = 8

// A planFunc returns the command that replaces a version of a policy. change is that version, or 0 if there is none.
type planFunc func(st *txn.Snapshot, change uint64) (*logpb.Command, error)

// replacePolicy changes a policy by compare-and-set.
func (s *Service) replacePolicy(ctx context.Context, name string, plan planFunc) error {
	for try := 1; ; try++ {
		command, err := s.planChange(ctx, name, plan)
		if err != nil {
			return err
		}
		_, err = s.Engine.ProposeInternal(ctx, 0, command)
		if !errors.Is(err, graph.Stale) || try == maxPolicyTries {
			return err
		}
	}
}

func (s *Service) planChange(ctx context.Context, name string, plan planFunc) (*logpb.Command, error) {
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	all, err := st.Policies()
	if err != nil {
		return nil, err
	}
	for _, p := range all {
		if p.Name == name {
			return plan(st, p.Change)
		}
	}
	return plan(st, 0)
}
