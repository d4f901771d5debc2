// Package audit prepares audit records and queues those that cannot be committed at once.
//
// It extracts ids from requests and replies by an allow list, so that no content reaches a record, and it limits the
// rate of refusals. Package rpc decides which calls are recorded, and package fsm chains and stores the records.
package audit

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The outcomes that are not status codes.
const (
	Started    = "STARTED"
	Suppressed = "SUPPRESSED"
)

const (
	// window is the period of the limits on refusals, and how long a count of suppressed records waits.
	window = time.Minute
	// maxRefusals bounds the refusals that are recorded in a window for one credential, or for all callers without one.
	maxRefusals = 100
	// maxCredentials bounds the credentials that have a limit of their own in a window; the others share one.
	maxCredentials = 32
	// maxQueued bounds the queued records of each chain.
	maxQueued = 5000
	// retryDelay is the pause after a failed commit, and closeTimeout how long Close tries to commit the queue.
	retryDelay   = time.Second
	closeTimeout = time.Second
)

// Prepare turns records into a function that commits them. Calling that function again after an error must not append
// them twice.
type Prepare func([]*pb.AuditRecord) (commit func(context.Context) error)

// A Recorder queues records and commits them in the background, retrying until it succeeds.
type Recorder struct {
	prepare Prepare
	logger  hclog.Logger
	wake    chan struct{}
	stop    context.CancelFunc
	running sync.WaitGroup

	// flushing is a lock that guards commit and batch: the commit of the first records of the queue, and their number.
	flushing chan struct{}
	commit   func(context.Context) error
	batch    int

	mu     sync.Mutex
	queue  []*pb.AuditRecord
	queued map[string]int // by chain
	// committed counts the records that have left the queue.
	committed int
	// refusals counts those of the window that began at windowStart, by credential.
	refusals    map[string]int
	windowStart time.Time
	// suppressed holds the summary records that are still counting, by chain and credential.
	suppressed map[string]*pb.AuditRecord
}

// NewRecorder starts a recorder. The caller must close it.
func NewRecorder(prepare Prepare, logger hclog.Logger) *Recorder {
	ctx, stop := context.WithCancel(context.Background())
	r := &Recorder{
		prepare: prepare, logger: logger, wake: make(chan struct{}, 1), stop: stop, flushing: make(chan struct{}, 1),
		queued: map[string]int{}, refusals: map[string]int{}, suppressed: map[string]*pb.AuditRecord{},
	}
	r.running.Go(func() { jobs.Supervise(ctx, logger, nil, r.run) })
	return r
}

// Add queues records and takes ownership of them. It never blocks: a record over a limit is only counted.
func (r *Recorder) Add(records ...*pb.AuditRecord) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, record := range records {
		source := ""
		allowed := true
		if record.Chain == fsm.AuditRefusal {
			source, allowed = r.allowRefusalLocked(record.CredentialId)
		}
		if allowed && r.queued[record.Chain] < maxQueued {
			r.enqueueLocked(record)
		} else {
			r.suppressLocked(record, source)
		}
	}
}

// otherCredentials stands for the credentials beyond maxCredentials.
const otherCredentials = "*"

// allowRefusalLocked counts a refusal and reports whether it is within the limit. source names the limit.
func (r *Recorder) allowRefusalLocked(credential string) (source string, allowed bool) {
	if now := time.Now(); now.Sub(r.windowStart) >= window {
		r.windowStart = now
		clear(r.refusals)
	}
	if _, known := r.refusals[credential]; !known && credential != "" && len(r.refusals) >= maxCredentials {
		credential = otherCredentials
	}
	r.refusals[credential]++
	return credential, r.refusals[credential] <= maxRefusals
}

func (r *Recorder) enqueueLocked(record *pb.AuditRecord) {
	r.queue = append(r.queue, record)
	r.queued[record.Chain]++
	r.signal()
}

func (r *Recorder) signal() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// suppressLocked counts a record in the summary of its chain and source.
func (r *Recorder) suppressLocked(record *pb.AuditRecord, source string) {
	if r.suppressed[record.Chain+source] == nil && source != "" && len(r.suppressed) > maxCredentials {
		source = otherCredentials
	}
	summary := r.suppressed[record.Chain+source]
	if summary == nil {
		summary = &pb.AuditRecord{Chain: record.Chain, Outcome: Suppressed, CredentialId: source, CalledAt: record.CalledAt, NodeId: record.NodeId}
		if record.Chain == fsm.AuditRefusal && source != otherCredentials {
			summary.Role = record.Role
			summary.Tenant = record.Tenant
			summary.TenantId = record.TenantId
		}
		r.suppressed[record.Chain+source] = summary
		r.signal()
	}
	summary.Suppressed++
}

// Summarize queues the counts of suppressed records now, instead of at the end of their window. While the queue of a
// chain is full, its summaries keep counting.
func (r *Recorder) Summarize() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(r.suppressed)) {
		if summary := r.suppressed[key]; r.queued[summary.Chain] < maxQueued {
			r.enqueueLocked(summary)
			delete(r.suppressed, key)
		}
	}
}

// Pending returns the number of queued records.
func (r *Recorder) Pending() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.queue)
}

// Gauge returns Pending as a metric.
func (r *Recorder) Gauge() prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "memory_graph_audit_pending_records", Help: "Audit records that this node has not committed yet. Node-local.",
	}, func() float64 { return float64(r.Pending()) })
}

// Flush commits the records that are queued now. After an error they stay queued.
func (r *Recorder) Flush(ctx context.Context) error {
	r.mu.Lock()
	target := r.committed + len(r.queue)
	empty := len(r.queue) == 0
	r.mu.Unlock()
	if empty {
		return nil
	}
	select {
	case r.flushing <- struct{}{}:
		defer func() { <-r.flushing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for r.nextBatch(target) {
		if err := r.commit(ctx); err != nil {
			return err
		}
		r.dequeueBatch()
	}
	return nil
}

// nextBatch sets commit unless target records have been committed. A batch that failed is retried unchanged.
func (r *Recorder) nextBatch(target int) bool {
	r.mu.Lock()
	done := r.committed >= target
	batch := slices.Clone(r.queue[:min(len(r.queue), fsm.MaxAuditBatch)])
	r.mu.Unlock()
	if !done && r.commit == nil {
		r.commit = r.prepare(batch)
		r.batch = len(batch)
	}
	return !done
}

func (r *Recorder) dequeueBatch() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, record := range r.queue[:r.batch] {
		r.queued[record.Chain]--
	}
	r.queue = slices.Delete(r.queue, 0, r.batch)
	r.committed += r.batch
	r.commit = nil
}

func (r *Recorder) run(ctx context.Context) {
	r.signal() // after a panic, records may be queued
	var summarize, retry <-chan time.Time
	for wake := r.wake; ; {
		select {
		case <-ctx.Done():
			return
		case <-summarize:
			summarize = nil
			r.Summarize()
		case <-retry:
		case <-wake:
		}
		wake = r.wake
		retry = nil
		if r.Flush(ctx) != nil {
			wake = nil
			retry = time.After(retryDelay)
		}
		r.mu.Lock()
		if summarize == nil && len(r.suppressed) > 0 {
			summarize = time.After(window)
		}
		r.mu.Unlock()
	}
}

// Close makes a last attempt to commit the queue, and logs how many records are lost if that fails.
func (r *Recorder) Close() {
	r.stop()
	r.running.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	r.Summarize()
	if err := r.Flush(ctx); err != nil {
		r.logger.Error("audit records were not committed before shutdown", "records", r.Pending(), "error", err)
	}
}
