package scorerule

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// syncInterval is the least time between two reads of all rules.
const syncInterval = time.Second

// A Step does some of a task's work, and returns the pause before the next step. Before it returns an error, it tries
// to store that error in the rule's status.
type Step = func(context.Context) (pause time.Duration, err error)

// A version identifies a rule until it is replaced.
type version struct {
	tenant      graph.Tenant
	name, judge string
	updated     int64
}

type worker struct {
	stop context.CancelFunc
	// stepping is held during a step. A tenant's rules with the same judge share it, so that two of them do not both
	// pay to judge the same trace.
	stepping *sync.Mutex
}

// A job keeps one goroutine for each rule of the active tenants.
type job struct {
	*Service
	workers map[version]worker
	running sync.WaitGroup
}

// Run runs the rules until ctx is done. Only the leader calls it. onResult receives the result of each read of the rules.
func (s *Service) Run(ctx context.Context, onResult func(error)) {
	if s.Runner.Open == nil {
		return
	}
	j := &job{Service: s, workers: map[version]worker{}}
	defer j.running.Wait()
	jobs.Loop{
		Step:    func(ctx context.Context) (bool, error) { return false, j.sync(ctx) },
		Changed: s.Engine.Machine.Changed, Debounce: syncInterval, Backoff: syncInterval,
		OnResult: onResult, Logger: s.Engine.Logger, Message: "reading the score rules failed",
	}.Run(ctx)
}

// eachRule visits this node's copy of the rules of the active tenants.
func (s *Service) eachRule(visit func(*logpb.Tenant, *pb.StoredScoreRule)) error {
	tenants, err := s.Engine.Tenants.Get()
	if err != nil {
		return err
	}
	snap := s.Engine.Machine.Store().Snapshot()
	defer snap.Close()
	for _, t := range tenants.All() {
		if t.Row.State >= logpb.TenantState_TENANT_STATE_SUSPENDED {
			continue
		}
		rules, err := readRules(snap.View(graph.Tenant(t.Row.Id)))
		if err != nil {
			return err
		}
		for _, rule := range rules {
			visit(t.Row, rule)
		}
	}
	return nil
}

// sync starts and stops workers to match the stored rules.
func (j *job) sync(ctx context.Context) error {
	current := map[version]bool{}
	err := j.eachRule(func(tenant *logpb.Tenant, rule *pb.StoredScoreRule) {
		v := version{graph.Tenant(tenant.Id), rule.Name, rule.Judge, rule.UpdatedAt.AsTime().UnixNano()}
		current[v] = true
		if _, runs := j.workers[v]; !runs {
			j.start(ctx, v, tenant.Name)
		}
	})
	if err != nil {
		return err
	}
	for v, w := range j.workers {
		if !current[v] {
			w.stop()
			delete(j.workers, v)
		}
	}
	return nil
}

func (j *job) start(ctx context.Context, v version, tenantName string) {
	ctx, stop := context.WithCancel(ctx)
	w := worker{stop: stop, stepping: &sync.Mutex{}}
	for other, sibling := range j.workers {
		if other.tenant == v.tenant && other.judge == v.judge {
			w.stepping = sibling.stepping
		}
	}
	j.workers[v] = w

	var step Step
	var pause time.Duration
	loop := jobs.Loop{
		Step: func(ctx context.Context) (_ bool, err error) {
			w.stepping.Lock()
			defer w.stepping.Unlock()
			if step == nil {
				pause = syncInterval
				step, err = j.open(ctx, v)
			} else {
				pause, err = step(ctx)
			}
			if errors.Is(err, errReplaced) {
				return false, nil // sync stops this worker
			}
			return false, err
		},
		Interval: syncInterval, Reschedule: func(time.Duration, error) time.Duration { return pause },
		Logger: j.Engine.Logger.With("tenant", tenantName, "rule", v.name), Message: "a score rule failed",
	}
	j.running.Go(func() { loop.Run(ctx) })
}
