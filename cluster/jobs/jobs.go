package jobs

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// A Job is something that the leader does about events.
type Job struct {
	// Name is 1 to 64 of a-z, 0-9, - and _. The state of the job is kept under it for ever.
	Name string
	// Deliver is given events in the order of the feed, one call at a time. After an error, a crash or a change of leader the same events come
	// again, so it must bear to see an event twice; it gets no later ones before it has returned nil. It returns soon when ctx ends.
	Deliver func(ctx context.Context, events []Event) error
}

// An Event is a feed event, without the detail of records deleted since (docs/DECISIONS.md, D17).
type Event struct {
	Key     store.EventKey
	Lineage uint32
	Tenant  graph.Tenant
	Stored  *logpb.StoredEvent
}

// A Log takes commands of this node, once each.
type Log interface {
	Propose(ctx context.Context, command []byte) (fsm.Result, error)
}

// Config is what a runner works with.
type Config struct {
	Jobs []Job
	// Duties are what the leader does besides.
	Duties  []Duty
	Machine *fsm.Machine
	Log     Log
	// LeadingTerm is the term that this node leads in, 0 when it does not lead, and a channel that is closed when that changes.
	LeadingTerm func() (term uint64, changed <-chan struct{})
	Logger      hclog.Logger
	// ReplayErasures does the work of [ErasureReplay]; may be nil.
	ReplayErasures func(context.Context) error
	// Delivered is told of each call of Deliver, from the goroutine of the job; may be nil.
	Delivered func(job string, events int, took time.Duration, err error)
	// OnResult receives each failure of a Job or of [ErasureReplay], and nil when it succeeds. It also receives nil when
	// any job or duty stops. It may be nil.
	OnResult func(job string, err error)
}

// A Runner runs jobs while its node leads.
type Runner struct {
	config  Config
	workers []*worker
}

// New makes a runner, which does nothing before Run.
func New(c Config) *Runner {
	r := &Runner{config: c}
	if r.config.Delivered == nil {
		r.config.Delivered = func(string, int, time.Duration, error) {}
	}
	if r.config.OnResult == nil {
		r.config.OnResult = func(string, error) {}
	}
	for _, job := range c.Jobs {
		r.workers = append(r.workers, &worker{config: &r.config, job: job, logger: c.Logger.With("job", job.Name), stepping: make(chan struct{}, 1)})
	}
	return r
}

// Run runs the jobs whenever this node leads, until ctx ends. No call of Deliver outlives it, nor the leadership that this node knows of.
func (r *Runner) Run(ctx context.Context) {
	for ctx.Err() == nil {
		term, changed := r.config.LeadingTerm()
		if term > 0 {
			r.lead(ctx, changed)
			continue
		}
		sleep(ctx, never, nil, changed)
	}
}

// Settle waits until a job delivers nothing any more that it had read before the call. What has been taken from events by then, it does not tell.
func (r *Runner) Settle(name string) {
	for _, w := range r.workers {
		if w.job.Name == name {
			w.stepping <- struct{}{}
			<-w.stepping
		}
	}
}

// warn tells of jobs that nobody runs, and for which events are kept all the same.
func (r *Runner) warn() {
	all, err := r.Status()
	if err != nil {
		r.config.Logger.Warn("cannot read job states", "error", err)
	}
	for _, s := range all {
		if !s.Configured && s.Mode != logpb.JobMode_JOB_MODE_OFF {
			r.config.Logger.Warn("a job is not configured on this node, and all events are retained for it: configure it on every node, or disable it with `memory-graph cluster jobs off "+s.Name+"`",
				"job", s.Name, "events", s.Behind)
		}
	}
}

// lead runs the jobs and duties for one term.
func (r *Runner) lead(ctx context.Context, changed <-chan struct{}) {
	leading, end := context.WithCancel(ctx)
	r.warn()
	var working sync.WaitGroup
	working.Go(func() {
		if r.replayErasures(leading); leading.Err() != nil {
			return
		}
		for _, w := range r.workers {
			working.Go(func() { w.work(leading) })
		}
		for _, duty := range r.config.Duties {
			working.Go(func() { r.attend(leading, duty) })
		}
	})
	sleep(ctx, never, nil, changed)
	end()
	working.Wait()
}
