package extract

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/budget"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jobfailure"
)

const (
	// maxScanSessions bounds the sessions that are read from one snapshot.
	maxScanSessions = 1000
	// The pause between sweeps is half of the idle time, but at least minPause. While the endpoint is unavailable, it
	// doubles up to maxBackoff.
	minPause, maxBackoff = 100 * time.Millisecond, 15 * time.Minute
	// fullSweepInterval is how often all sessions are read. An import, a restore and the end of a hold do not move updated_at.
	fullSweepInterval = 24 * time.Hour
)

// A Job extracts from the idle sessions that match a rule. Only the leader runs it, and only once at a time.
type Job struct {
	*Extractor
	// Tenants returns the rows of all tenants.
	Tenants func() ([]*logpb.Tenant, error)
	// OnSweep receives the outcome of each sweep.
	OnSweep func(facts int, took time.Duration, err error)
	// OnResult receives each failure, and nil once no tenant is failing. It may be nil.
	OnResult func(error)

	// swept has, for each tenant, the updated_at up to which its sessions need no work. It only saves reads.
	swept     map[graph.Tenant]int64
	fullSweep time.Time
	// exhausted has the tenants whose budget was reported as used up. They are skipped until they have budget again.
	exhausted map[graph.Tenant]bool
	// failing has the active tenants whose last model call failed or whose budget is used up. A sweep that has nothing
	// to do for them does not count as a recovery.
	failing map[graph.Tenant]bool
	// nearMisses has the warnings about rules that were logged since the last full sweep began.
	nearMisses map[string]bool
	// suspects has the sessions during whose call the endpoint seemed unavailable, each with the number of that
	// incident. A model that serves one request at a time seems unavailable after a chat that takes it too long.
	// Suspects go last in a sweep.
	suspects  map[string]int
	incidents int
	// retryAt has the time before which the job leaves a session alone after a failed model call.
	retryAt map[string]time.Time
}

// Run sweeps until ctx is done. It returns at once if there is no rule.
func (j *Job) Run(ctx context.Context) {
	if len(j.rules) == 0 {
		return
	}
	interval := max(j.config.Idle/2, minPause)
	jobs.Loop{
		Step: j.step, Interval: interval, Backoff: min(2*interval, maxBackoff), MaxBackoff: maxBackoff,
		Reschedule: func(planned time.Duration, err error) time.Duration {
			if txn.HasReason(err, reasonUnavailable) {
				return max(planned, interval)
			}
			return interval // the failure of one session or tenant must not delay the others
		},
		OnResult: j.OnResult, Recovered: func(bool) bool { return len(j.failing) == 0 },
		Logger: j.Logger, Message: "extraction failed",
	}.Run(ctx)
}

func (j *Job) step(ctx context.Context) (more bool, err error) {
	start := time.Now()
	facts, err := j.Sweep(ctx)
	if ctx.Err() == nil {
		j.OnSweep(facts, time.Since(start), err)
	}
	if err != nil {
		return false, fmt.Errorf("%w (code: %s)", err, jobfailure.Code(err))
	}
	return false, nil
}

// Sweep extracts once from the idle sessions of all active tenants, oldest first. It returns the number of facts that it
// stored and the last error. It ends early only if the endpoint is unavailable.
func (j *Job) Sweep(ctx context.Context) (facts int, failure error) {
	if now := j.Clock(); now.Sub(j.fullSweep) >= fullSweepInterval {
		j.swept = map[graph.Tenant]int64{}
		j.exhausted = map[graph.Tenant]bool{}
		j.fullSweep = now
		j.nearMisses = map[string]bool{}
		j.suspects = map[string]int{}
		j.retryAt = map[string]time.Time{}
	}
	tenants, err := j.Tenants()
	failed := j.failing
	j.failing = map[graph.Tenant]bool{}
	for _, s := range j.sweepTenants(ctx, tenants) {
		id := graph.Tenant(s.tenant.Id)
		if txn.HasReason(s.failure, reasonBudget) {
			j.exhausted[id] = true
		}
		stillFails := failed[id] && !s.succeeded
		failing := txn.HasReason(s.failure, reasonFailed) || j.exhausted[id] || stillFails
		if failing && s.tenant.State < logpb.TenantState_TENANT_STATE_SUSPENDED {
			j.failing[id] = true
		}
		facts += s.facts
		if s.failure != nil {
			j.fail(&failure, jobfailure.OfTenant(s.tenant.Name, s.failure))
		}
	}
	return facts, errors.Join(err, failure)
}

// sweepTenants returns the sweeps that it has begun. After all tenants it extracts their suspects, the longest waiting
// first.
func (j *Job) sweepTenants(ctx context.Context, tenants []*logpb.Tenant) (sweeps []*sweep) {
	var suspects []suspect
	for _, row := range tenants {
		s := &sweep{Job: j, tenant: row, until: j.Clock().Add(-j.config.Idle).UnixNano(), unusablePrompts: map[string]bool{}}
		sweeps = append(sweeps, s)
		err := s.run(txn.ForTenant(ctx, graph.Tenant(row.Id)))
		if s.endsAll(ctx, err) {
			return sweeps
		}
		if err == nil {
			suspects = append(suspects, s.postponed...)
		}
	}
	slices.SortStableFunc(suspects, func(a, b suspect) int { return j.suspects[a.id] - j.suspects[b.id] })
	for _, d := range suspects {
		err := d.sweep.take(txn.ForTenant(ctx, graph.Tenant(d.sweep.tenant.Id)), d.dueSession)
		if d.sweep.endsAll(ctx, err) {
			break
		}
	}
	return sweeps
}

// endsAll records an error that ended the work for a tenant, and reports whether it ends the work for all tenants.
func (s *sweep) endsAll(ctx context.Context, err error) bool {
	if err != nil && !errors.Is(err, errNotNow) {
		s.fail(&s.failure, err)
	}
	return txn.HasReason(err, reasonUnavailable) || ctx.Err() != nil
}

// fail stores err in *last. It logs the failure that it overwrites, which may never be reported again.
func (j *Job) fail(last *error, err error) {
	if *last != nil {
		j.Logger.Warn("extraction failed", "error", *last)
		panics.Log(j.Logger, *last)
	}
	*last = err
}

// A sweep is one pass over the sessions of a tenant.
type sweep struct {
	*Job
	tenant *logpb.Tenant
	// until is the updated_at up to which a session is idle. from is the cursor of the scan, and nil at its end.
	until int64
	from  *graph.Place
	facts int
	// settled is the updated_at up to which no session needs more work.
	settled   int64
	postponed []suspect
	// unusablePrompts has the names of the instructions that could not be read.
	unusablePrompts map[string]bool
	// failure is the last error that concerned one session alone.
	failure error
	// succeeded is true once a batch was extracted.
	succeeded bool
}

// A dueSession matches a rule, and may have new messages. It is idle, unless its user has asked to forget in another session.
type dueSession struct {
	id      string
	updated int64
	rule    *rule
	// onlyBeforeRequests is true if the session is due because of such a request to forget.
	onlyBeforeRequests bool
}

// A suspect is a session of Job.suspects. It is extracted after the sweeps of all tenants.
type suspect struct {
	dueSession
	sweep *sweep
}

func (s *sweep) run(ctx context.Context) error {
	s.settled = s.until
	for first := true; first || s.from != nil; first = false {
		due, err := s.scan(ctx)
		if err != nil {
			return err
		}
		if err := s.takeOrPostpone(ctx, due); err != nil {
			return err
		}
	}
	s.swept[txn.TenantOf(ctx)] = s.settled
	return nil
}

func (s *sweep) takeOrPostpone(ctx context.Context, due []dueSession) error {
	for _, d := range due {
		if s.suspects[d.id] > 0 {
			s.postponed = append(s.postponed, suspect{d, s})
			s.keepDue(d)
		} else if err := s.take(ctx, d); err != nil {
			return err
		}
	}
	return nil
}

// keepDue makes the next sweep find a session again.
func (s *sweep) keepDue(d dueSession) {
	s.settled = min(s.settled, d.updated-1)
	tenant := graph.Tenant(s.tenant.Id)
	s.swept[tenant] = min(s.swept[tenant], s.settled) // the sweep may end early, or have ended
}

// take extracts a session, and then the chats that its requests to forget concern. It returns an error that ends the sweep.
func (s *sweep) take(ctx context.Context, d dueSession) error {
	isWaiting := s.Clock().Before(s.retryAt[d.id]) && !d.onlyBeforeRequests
	if isWaiting || s.unusablePrompts[d.rule.promptName] {
		s.keepDue(d)
		return nil
	}
	r := s.runOf(ctx, s.tenant.Name, d)
	r.byJob = true
	r.isSuspect = s.suspects[d.id] > 0
	err := panics.Catch(func() error { return s.extract(ctx, r) })
	for _, chat := range r.chatsToReread {
		s.keepDue(chat)
	}
	switch {
	case txn.HasReason(err, reasonUnavailable):
		s.incidents++
		s.suspects[d.id] = s.incidents
		return err
	case errors.Is(err, errNotNow), txn.HasReason(err, reasonBudget), ctx.Err() != nil:
		return err
	case err == nil, errors.Is(err, graph.NotFound), txn.HasReason(err, graph.ReasonHeld, graph.ReasonSessionArchived):
		delete(s.suspects, d.id)
	case txn.HasReason(err, reasonInProgress):
		s.keepDue(d)
	case txn.HasReason(err, reasonInstructions):
		s.fail(&s.failure, err)
		s.unusablePrompts[d.rule.promptName] = true
		s.keepDue(d)
	default:
		s.fail(&s.failure, fmt.Errorf("session %s: %w", d.id, err))
		if txn.HasReason(err, reasonFailed) {
			s.retryAt[d.id] = s.Clock().Add(s.config.Idle)
		}
		if txn.HasReason(err, reasonFailed) || !refused(err) { // any other refusal would recur
			s.keepDue(d)
		}
	}
	return s.takeOrPostpone(ctx, r.chatsToRead)
}

var errNotNow = errors.New("the tenant is not active or has no tokens left")

// scan returns the due sessions among the next ones.
func (s *sweep) scan(ctx context.Context) (due []dueSession, err error) {
	st, err := s.Graph.OpenCurrentSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	if active, err := isActive(st); err != nil || !active {
		return nil, cmp.Or(err, errNotNow)
	}
	if s.exhausted[st.Tenant] {
		st.Now = s.Clock()
		if b, err := budget.Read(st, budget.Extraction); err != nil || checkBudget(b, s.config.DailyTokens) != nil {
			return nil, cmp.Or(err, errNotNow)
		}
		delete(s.exhausted, st.Tenant)
	}
	walk, read := graph.Walk{Type: stored.SessionType, OldestFirst: true, From: s.from}, 0
	s.from = nil
	for e, err := range st.Graph.Walk(walk) {
		state, _, stateErr := st.Graph.Session(e.Position)
		if err = cmp.Or(err, stateErr); err != nil {
			return nil, err
		}
		if state.State != graph.SessionArchived && s.swept[st.Tenant] < state.Updated && state.Updated <= s.until {
			n, err := stored.Decode(st.Graph.NodeAt(e.Position))
			metadata, resolveErr := st.Digester().Resolve(st.Graph, n.Node)
			if err = cmp.Or(err, resolveErr); err != nil {
				return nil, err
			}
			matching, nearMiss := ruleFor(s.rules, s.tenant.Name, st, metadata)
			if matching != nil && checkUserIsSet(metadata, matching.namespace) != nil {
				matching = nil
				nearMiss = "skips the sessions whose user is undefined, None or null, which stand for an unset variable"
			}
			if matching != nil {
				due = append(due, dueSession{id: n.GetId(), updated: state.Updated, rule: matching})
			}
			if nearMiss != "" && !s.nearMisses[nearMiss] {
				s.nearMisses[nearMiss] = true
				s.Logger.Warn("extraction "+nearMiss, "tenant", s.tenant.Name, "session", n.GetId())
			}
		}
		read++
		if read == maxScanSessions {
			s.from = &e.Place
			break
		}
	}
	return due, nil
}

// isActive reports whether the job may work for the tenant of a snapshot.
func isActive(st *txn.Snapshot) (bool, error) {
	row, err := st.Snapshot.Tenant(st.Tenant)
	return row.GetState() < logpb.TenantState_TENANT_STATE_SUSPENDED, err
}

// extract reads a session to its end, unless its tenant is suspended meanwhile.
func (s *sweep) extract(ctx context.Context, r *run) error {
	defer func() {
		if len(r.reply.Warnings) > 0 {
			s.Logger.Warn("extraction has warnings", "session", r.reply.SessionId, "warnings", strings.Join(r.reply.Warnings, "; "))
		}
	}()
	for more := true; more && ctx.Err() == nil; {
		st, err := s.Graph.OpenCurrentSnapshot(ctx)
		if err != nil {
			return err
		}
		active, err := isActive(st)
		st.Close()
		if err != nil || !active {
			return cmp.Or(err, errNotNow)
		}
		more, err = r.step(ctx, false)
		s.facts += len(r.reply.Memories)
		s.succeeded = s.succeeded || r.committed
		r.reply.Memories, r.reply.Rejected = nil, nil
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}
