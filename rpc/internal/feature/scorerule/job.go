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
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
)

// syncInterval is the least time between two reads of all rules.
const syncInterval = time.Second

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

	var watcher *evaluate.Watcher
	var pause time.Duration
	loop := jobs.Loop{
		Step: func(ctx context.Context) (_ bool, err error) {
			w.stepping.Lock()
			defer w.stepping.Unlock()
			if watcher == nil {
				pause = syncInterval
				watcher, err = j.watch(ctx, v)
			} else {
				pause, err = watcher.Step(ctx)
			}
			if errors.Is(err, errReplaced) {
				return false, nil // sync stops this worker
			}
			return false, err
		},
		Interval: syncInterval, Reschedule: func(time.Duration, error) time.Duration { return pause },
		Logger: j.Engine.Logger.With("tenant", tenantName, "rule", v.name), Message: "a score rule failed",
	}
	j.running.Go(func() { jobs.Supervise(ctx, loop.Logger, nil, loop.Run) })
}

func (j *job) watch(ctx context.Context, v version) (*evaluate.Watcher, error) {
	t, err := j.open(ctx, v)
	if err != nil {
		return nil, err
	}
	return evaluate.NewWatcher(j.Connect(v.tenant), t, t.rule, t.checkpoint), nil
}
