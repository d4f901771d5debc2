package rpc

import (
	"context"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/scorerule"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

// A ScoreRuleTask is what the runner in Config.ScoreRules gets for one rule.
type ScoreRuleTask = scorerule.Task

type ruleService = scorerule.Service

// scoreService joins the two packages that implement ScoreService.
type scoreService struct {
	*score.Service
	*ruleService
}

func (s *Server) newScoreRules() *scorerule.Service {
	rules := &scorerule.Service{
		Engine: s.engine, Endpoint: s.evaluation, Runner: s.cfg.ScoreRules,
		Connect: func(t graph.Tenant) grpc.ClientConnInterface {
			// The role admin lets a built-in judge store its definition.
			return jobConn{s.gateway.Conn(), auth.Identity{CredentialID: "job:" + scorerule.JobName, Role: auth.Admin, TenantID: t}}
		},
	}
	s.metrics.Registry().MustRegister(scorerule.Collector{Rules: rules})
	return rules
}

// RunScoreRules judges new traces by the stored rules until ctx is done. Call it while this node is the leader.
func (s *Server) RunScoreRules(ctx context.Context) {
	s.scoreRules.Run(ctx, s.jobResults(scorerule.JobName))
}

// A jobConn passes the calls of a background job through the request chain. Its identity is a context value, which no
// transport can set.
type jobConn struct {
	grpc.ClientConnInterface
	identity auth.Identity
}

type jobIdentityKey struct{}

// Invoke takes only the cancellation from ctx, whose values may be those of another call.
func (c jobConn) Invoke(ctx context.Context, fullMethod string, req, reply any, _ ...grpc.CallOption) error {
	own, cancel := context.WithCancel(context.WithValue(context.Background(), jobIdentityKey{}, c.identity))
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	return c.ClientConnInterface.Invoke(own, fullMethod, req, reply)
}

func jobIdentity(ctx context.Context) (identity auth.Identity, isJob bool) {
	identity, isJob = ctx.Value(jobIdentityKey{}).(auth.Identity)
	return identity, isJob
}
