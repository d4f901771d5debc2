package rpc

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/scorerule"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
)

// jobResults returns the function to which a background job of the service reports its attempts.
func (s *Server) jobResults(job string) func(error) {
	if s.cfg.Cluster == nil {
		return func(error) {}
	}
	return func(err error) { s.cfg.Cluster.ReportJob(job, err) }
}

// startWorker calls run in the background until the server stops, and again after a panic.
func (s *Server) startWorker(name string, run func(context.Context)) {
	s.streams.Go(func() { jobs.Supervise(s.stop, s.logger.With("job", name), s.jobResults(name), run) })
}

// tenantJobInterval is the interval of the jobs that visit all tenants, and the time limit of a step.
const tenantJobInterval = time.Minute

// startTenantJob runs a job on this node until the server stops. Every node does, so step must be idempotent.
func (s *Server) startTenantJob(name string, step func(context.Context) error) {
	loop := jobs.Loop{
		Step: func(ctx context.Context) (bool, error) {
			if s.machine.Store().System().FeatureLevel < fsm.ServingLevel {
				return false, nil
			}
			ctx, cancel := context.WithTimeout(ctx, tenantJobInterval)
			defer cancel()
			return false, step(ctx)
		},
		Delay: tenantJobInterval, Interval: tenantJobInterval,
		OnResult: s.jobResults(name), Logger: s.logger, Message: name + " failed",
	}
	s.startWorker(name, loop.Run)
}

// expire deletes the memories, pending parts of traces and waiting scores that have expired.
func (s *Server) expire(ctx context.Context) error {
	s.forgetDeletedSenders()
	return s.eachTenant(ctx,
		func(ctx context.Context) error {
			return s.pipeline.Expire(ctx, s.engine, func(message string) { s.logger.Warn(message) })
		},
		s.memories.Expire,
		func(ctx context.Context) error { return score.Expire(ctx, s.engine, s.cfg.Clock()) })
}

// refreshQuarantines extends each quarantine to the records that were derived from its source since.
func (s *Server) refreshQuarantines(ctx context.Context) error {
	return s.eachTenant(ctx, s.memories.Quarantines.Refresh)
}

// eachTenant runs tasks for each tenant. A suspended tenant accepts only deletions: its other work waits, without failing.
func (s *Server) eachTenant(ctx context.Context, tasks ...func(context.Context) error) error {
	return s.archives.Graph().EachTenant(ctx, func(ctx context.Context) (failure error) {
		for _, task := range tasks {
			if err := task(ctx); !txn.HasReason(err, tenancy.ReasonSuspended) {
				failure = errors.Join(failure, err)
			}
		}
		return failure
	})
}

type ruleService = scorerule.Service

// scoreService joins the two packages that implement ScoreService.
type scoreService struct {
	*score.Service
	*ruleService
}

func (s *Server) newScoreRules() *scorerule.Service {
	rules := &scorerule.Service{
		Engine: s.engine, Endpoint: s.evaluation,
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

// RunAlerts checks for regressions and sends their alerts until ctx is done. Call it while this node is the leader, and
// only if Config.Alerts is on.
func (s *Server) RunAlerts(ctx context.Context) { s.alerts.Run(ctx, s.jobResults(jobs.Alerts)) }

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
