package embedding

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jobfailure"
)

const (
	// maxScanRows bounds the index entries that one step reads, and so the time for which it holds a snapshot.
	maxScanRows = 10_000
	// pollInterval is the pause while there is no work, or only that of suspended tenants.
	pollInterval = time.Second
	// maxBackoff bounds the pause after failures, which doubles from pollInterval.
	maxBackoff = 30 * time.Second
)

// JobConfig connects a job to a server.
type JobConfig struct {
	Client *Client
	Store  *store.Store
	Logger hclog.Logger
	// Calls, if not nil, returns the number of requests in flight, to which the work on prompts gives way.
	Calls func() int
	// Propose commits vectors of a tenant.
	Propose func(context.Context, graph.Tenant, *logpb.SetVectors) error
	// OnBatch receives the outcome of each batch.
	OnBatch func(texts int, took time.Duration, err error)
	// OnResult receives each failure, and nil once the job works again or has nothing left to do.
	OnResult func(error)
}

// A Job gives every node with text a vector of the configured model. With the local model, it gives one to memories, and
// then to the prompts of users.
type Job struct {
	JobConfig
	backlogs backlogs
	overload overloadTracker
	// prompts is open only with the local model.
	prompts promptQueue
	pacer   pacer
	// nextTenant is where the round robin over the tenants' prompts continues.
	nextTenant graph.Tenant
	// embedded reports whether the last step called the endpoint. One that only scans does not show a recovery.
	embedded bool
}

// NewJob returns a job. Its [Job.Consumer] must be registered with the store's indexer.
func NewJob(c JobConfig) *Job {
	j := &Job{JobConfig: c, backlogs: backlogs{wake: make(chan struct{}, 1)}}
	j.pacer = pacer{cores: func() int { return runtime.GOMAXPROCS(0) }, read: readCPUTimes, calls: c.Calls}
	if c.Client.IsLocal() {
		j.backlogs.all.Type = stored.MemoryType
	}
	if c.Client.AssumeIdle {
		j.pacer.read = func() cpuTimes { return cpuTimes{} }
	}
	return j
}

// Run embeds existing and new text until ctx is done. Only the leader should run it, and only once at a time.
func (j *Job) Run(ctx context.Context) {
	if j.Client.IsLocal() && !j.Client.local.await(ctx) {
		return
	}
	defer j.backlogs.reset(nil)
	defer j.prompts.reset(nil)
	began := false
	jobs.Loop{
		Step: func(ctx context.Context) (more bool, err error) {
			if began {
				return j.step(ctx)
			}
			err = j.begin()
			began = err == nil
			return began, err
		},
		Interval: pollInterval, Wake: j.backlogs.wake, MaxBackoff: maxBackoff,
		OnResult: j.OnResult, Recovered: func(more bool) bool { return j.embedded || !more },
		Logger: j.Logger, Message: "embedding failed; new text is found only by its words meanwhile",
	}.Run(ctx)
}

// begin starts to follow changes, and schedules a scan of every tenant.
func (j *Job) begin() error {
	j.backlogs.reset(map[graph.Tenant]*backlog{})
	if j.Client.IsLocal() {
		j.prompts.reset(map[graph.Tenant]waitingPrompts{})
	}
	sn := j.Store.Snapshot()
	defer sn.Close()
	tenants, err := sn.Tenants()
	if err != nil {
		return err
	}
	for _, t := range append(tenants, &logpb.Tenant{Id: uint32(graph.DefaultTenant)}) {
		j.backlogs.add(graph.Tenant(t.Id), backlog{scans: []graph.Walk{j.backlogs.all}})
		j.prompts.add(graph.Tenant(t.Id), waitingPrompts{scan: scanOfSessions()})
	}
	return nil
}

// step embeds one batch of each tenant that has a backlog or, if none has, one of prompts. It reports whether there was any.
func (j *Job) step(ctx context.Context) (worked bool, err error) {
	j.embedded = false
	select {
	case <-j.backlogs.wake: // this step covers it, so it must not interrupt the prompts
	default:
	}
	for _, t := range j.backlogs.waiting() {
		part := j.backlogs.take(t, j.Client.BatchSize)
		b, err := panics.Call(func() (batch, error) { return j.collect(t, part) }) // a panic must not lose part
		if err == nil && len(b.texts) > 0 {
			started := time.Now()
			j.embedded = true
			err = panics.Catch(func() error { return j.embed(ctx, t, b) })
			if ctx.Err() == nil {
				j.OnBatch(len(b.texts), time.Since(started), err)
			}
		}
		if err == nil {
			worked = true
			part = b.rest
		}
		j.backlogs.add(t, part)
		if err != nil && !errors.Is(err, errSuspended) {
			return false, jobfailure.OfTenant(cmp.Or(b.tenant, "default"), err)
		}
	}
	if worked {
		return true, nil
	}
	return j.stepPrompts(ctx)
}

var errSuspended = errors.New("the tenant is suspended")

// checkTenant fails with errSuspended if the work of a tenant must wait.
func checkTenant(sn *store.Snapshot, t graph.Tenant) (name string, exists bool, err error) {
	row, err := sn.Tenant(t)
	if err == nil && row.GetState() == logpb.TenantState_TENANT_STATE_SUSPENDED {
		err = errSuspended
	}
	return row.GetName(), row.GetState() < logpb.TenantState_TENANT_STATE_DELETING, err
}

// A batch is the nodes of one request.
type batch struct {
	// tenant is a name. It is empty for the default tenant, which may have no row.
	tenant    string
	positions []graph.Position
	texts     []string
	// cues has those of each text, or "".
	cues []string
	// rest is what remains of the backlog that it was collected from.
	rest backlog
}

// collect reads the texts of the nodes in a part of a backlog that have no current vector.
func (j *Job) collect(t graph.Tenant, part backlog) (b batch, err error) {
	sn := j.Store.Snapshot()
	defer sn.Close()
	var exists bool
	b.tenant, exists, err = checkTenant(sn, t)
	if err != nil || !exists {
		return b, err
	}
	view := sn.View(t)
	consider := func(at graph.Position) error {
		v, ok, err := view.Vector(at)
		isCurrent := ok && v.Model == j.Client.model && !part.changed[at]
		if err != nil || isCurrent {
			return err
		}
		text, cues, err := textAt(view, at)
		if text != "" {
			b.positions = append(b.positions, at)
			b.texts = append(b.texts, text)
			b.cues = append(b.cues, cues)
		}
		return err
	}
	for at := range part.changed {
		if err := consider(at); err != nil {
			return b, err
		}
	}
	for _, scan := range part.scans {
		rows := 0
		for e, err := range view.Walk(scan) {
			if err == nil && j.embeds(e.Type) {
				err = consider(e.Position)
			}
			if err != nil {
				return b, err
			}
			rows++
			if rows == maxScanRows || len(b.texts) == j.Client.BatchSize {
				scan.From = &e.Place
				b.rest.scans = []graph.Walk{scan}
				break
			}
		}
	}
	return b, nil
}

// textAt returns the text to embed for a node, or "" if it has none or is deleted, and the cues of a memory.
func textAt(v graph.View, at graph.Position) (text, cues string, _ error) {
	rec, ok, err := v.NodeAt(at)
	if err != nil || !ok {
		return "", "", err
	}
	n, err := rec.Node()
	return graph.EmbeddingText(n), stored.Cues(stored.Memory(n)), err
}

// embed gets the vectors of a batch and commits them.
func (j *Job) embed(ctx context.Context, t graph.Tenant, b batch) error {
	vectors, err := j.Client.embedWithCues(ctx, b.texts, b.cues)
	if err != nil {
		return err
	}
	return j.commit(ctx, t, b, vectors)
}

func (j *Job) commit(ctx context.Context, t graph.Tenant, b batch, vectors [][]byte) error {
	command, err := j.command(t, b, vectors)
	if err != nil || len(command.Vectors) == 0 {
		return err
	}
	return j.Propose(ctx, t, command)
}

// command leaves out the nodes that were deleted or changed during the request. Apply would skip them too, but the vector
// of an erased text must not enter the log.
func (j *Job) command(t graph.Tenant, b batch, vectors [][]byte) (*logpb.SetVectors, error) {
	sn := j.Store.Snapshot()
	defer sn.Close()
	view, command := sn.View(t), &logpb.SetVectors{Model: j.Client.model}
	for i, at := range b.positions {
		text, cues, err := textAt(view, at)
		if err != nil {
			return nil, err
		}
		if text != b.texts[i] || cues != b.cues[i] {
			continue
		}
		if vectors[i] == nil && !j.Client.IsLocal() {
			j.Logger.Warn("the embedding endpoint refuses a text, which is found only by its words", "tenant", t, "position", at)
		}
		command.Vectors = append(command.Vectors, &logpb.NodeVector{Position: uint64(at), TextDigest: graph.EmbeddingDigest(text), Values: vectors[i]})
	}
	return command, nil
}
