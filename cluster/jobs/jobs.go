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

// A Job is a consumer of the event feed that runs on the leader.
type Job struct {
	// Name is 1 to 64 characters from a-z, 0-9, - and _. It is the permanent key of the job's state.
	Name string
	// Deliver receives events in feed order, one call at a time. It must tolerate duplicates: events are redelivered
	// after an error, a crash or a leader change. It receives no later events until it returns nil, and must return
	// promptly when ctx is done.
	Deliver func(ctx context.Context, events []Event) error
}

// An Event is a feed event, without the detail of records deleted since (docs/internals/decisions.md, D17).
type Event struct {
	Key     store.EventKey
	Lineage uint32
	Tenant  graph.Tenant
	Stored  *logpb.StoredEvent
}

// A Log proposes this node's commands, each once.
type Log interface {
	Propose(ctx context.Context, command []byte) (fsm.Result, error)
}

// Config configures a [Runner].
type Config struct {
	Jobs []Job
	// Duties are the leader's jobs that consume no events.
	Duties  []Duty
	Machine *fsm.Machine
	Log     Log
	// LeadingTerm returns the term in which this node is the leader, or 0, and a channel that is closed when that
	// changes.
	LeadingTerm func() (term uint64, changed <-chan struct{})
	Logger      hclog.Logger
	// ReplayErasures does the work of [ErasureReplay]; may be nil.
	ReplayErasures func(context.Context) error
	// Delivered, if not nil, is called on the job's goroutine after each call of Deliver.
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

// New returns a runner. Call Run to start it.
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

// Run runs the jobs whenever this node is the leader, until ctx is done. When it returns or sees leadership end, it
// first cancels the running Deliver calls and waits for them.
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

// Settle waits for the job's in-flight delivery, if any. Afterwards the job cannot deliver data that was removed from
// events before the call.
func (r *Runner) Settle(name string) {
	for _, w := range r.workers {
		if w.job.Name == name {
			w.stepping <- struct{}{}
			<-w.stepping
		}
	}
}

// warn logs the enabled jobs that are not configured on this node, because the feed still retains events for them.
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
		if r.awaitServingLevel(leading); leading.Err() != nil {
			return
		}
		if r.replayErasures(leading); leading.Err() != nil {
			return
		}
		for _, w := range r.workers {
			working.Go(func() { r.supervise(leading, w.job.Name, w.work) })
		}
		for _, duty := range r.config.Duties {
			working.Go(func() { r.attend(leading, duty) })
		}
	})
	sleep(ctx, never, nil, changed)
	end()
	working.Wait()
}

// supervise is [Supervise] for a job or duty.
func (r *Runner) supervise(ctx context.Context, name string, run func(context.Context)) {
	Supervise(ctx, r.config.Logger.With("job", name), func(err error) { r.config.OnResult(name, err) }, run)
}

// awaitServingLevel waits until the cluster is at fsm.ServingLevel, or ctx ends. No job may propose data before.
func (r *Runner) awaitServingLevel(ctx context.Context) {
	for ctx.Err() == nil {
		changed := r.config.Machine.Changed()
		if r.config.Machine.Store().System().FeatureLevel >= fsm.ServingLevel {
			return
		}
		sleep(ctx, never, nil, changed)
	}
}
