package alert

// This file schedules the checks and the deliveries on the leader.

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jobfailure"
)

const (
	// The wait after a failure doubles from firstBackoff: up to maxBackoff for a delivery, and up to the interval for a
	// check, which costs seconds.
	firstBackoff = time.Second
	maxBackoff   = time.Minute
	// tenantTimeout bounds the work for one tenant in one step.
	tenantTimeout = 5 * time.Minute
)

// A job is the leader's state. A new leader needs none of it, and checks at once.
type job struct {
	*Service
	tenants map[graph.Tenant]*tenantState
	// isUnreachable is true once the webhook has not answered in this step or is overloaded, so that the step waits for it only once.
	isUnreachable bool
}

type tenantState struct {
	name      string
	nextCheck time.Time
	backoff   time.Duration
	checkErr  error
	// built has the messages that the webhook did not accept, by alert id and status, so that a retry reads no traces. A
	// check empties it, so a deleted name stays no longer than that.
	built map[[2]string]*message
}

// Run checks the tenants and sends their messages until ctx is done. Only the leader calls it. onResult receives the
// result of each step.
func (s *Service) Run(ctx context.Context, onResult func(error)) {
	j := &job{Service: s}
	jobs.Loop{
		Step:     func(ctx context.Context) (bool, error) { return false, j.step(ctx) },
		Interval: s.config.Interval, Backoff: firstBackoff, MaxBackoff: maxBackoff, Reschedule: j.untilNextCheck,
		OnResult: onResult, Logger: s.Engine.Logger.With("job", jobs.Alerts), Message: "checking or sending alerts failed",
	}.Run(ctx)
}

// untilNextCheck shortens a wait to the time of the next check.
func (j *job) untilNextCheck(planned time.Duration, _ error) time.Duration {
	for _, t := range j.tenants {
		planned = min(planned, time.Until(t.nextCheck))
	}
	return max(planned, min(firstBackoff, j.config.Interval))
}

// activeTenants returns this node's rows of the tenants that are neither suspended nor being deleted.
func (s *Service) activeTenants() (active []*logpb.Tenant, _ error) {
	tenants, err := s.Engine.Tenants.Get()
	if err != nil {
		return nil, err
	}
	for _, t := range tenants.All() {
		if t.Row.State < logpb.TenantState_TENANT_STATE_SUSPENDED {
			active = append(active, t.Row)
		}
	}
	return active, nil
}

func (j *job) step(ctx context.Context) error {
	active, err := j.activeTenants()
	if err != nil {
		return err
	}
	known := j.tenants
	j.tenants = map[graph.Tenant]*tenantState{}
	j.isUnreachable = false
	var failures []error
	for _, row := range active {
		id := graph.Tenant(row.Id)
		t := known[id]
		if t == nil {
			t = &tenantState{name: row.Name}
		}
		j.tenants[id] = t
		if err := j.attend(txn.ForTenant(ctx, id), t); err != nil {
			failures = append(failures, jobfailure.OfTenant(row.Name, err))
		}
	}
	return errors.Join(failures...)
}

// attend checks a tenant if that is due, and sends what is unsent. A failed check is reported until one succeeds.
func (j *job) attend(ctx context.Context, t *tenantState) error {
	ctx, cancel := context.WithTimeout(ctx, tenantTimeout)
	defer cancel()
	if began := time.Now(); !began.Before(t.nextCheck) {
		t.built = map[[2]string]*message{}
		t.checkErr = ofCheck(panics.Catch(func() error { return j.check(ctx) }))
		if t.checkErr == nil {
			t.backoff = 0
			t.nextCheck = began.Add(j.config.Interval)
		} else {
			t.backoff = min(max(2*t.backoff, firstBackoff), j.config.Interval)
			t.nextCheck = time.Now().Add(t.backoff)
		}
	}
	return errors.Join(t.checkErr, j.deliver(ctx, t))
}

// deliver sends the unsent messages of a tenant, oldest first. One that the webhook refuses holds back only the end of
// its own alert.
func (j *job) deliver(ctx context.Context, t *tenantState) error {
	if j.webhook == nil || j.isUnreachable {
		return nil
	}
	l, err := j.readLedger(ctx)
	if err != nil {
		return err
	}
	slices.SortStableFunc(l.records, func(a, b record) int { return a.CheckedAt.AsTime().Compare(b.CheckedAt.AsTime()) })
	var failure error
	for _, r := range l.records {
		for _, status := range r.Unsent {
			if err := j.tell(ctx, t, l, r, status); err != nil {
				failure = err
				break
			}
		}
		if j.isUnreachable {
			break
		}
	}
	return failure
}

// tell sends one message, and then marks it as sent.
func (j *job) tell(ctx context.Context, t *tenantState, l *ledger, r record, status string) (err error) {
	key := [2]string{r.id, status}
	if t.built[key] == nil {
		t.built[key], err = j.build(ctx, l, r, status, t.name)
		if err != nil {
			return err
		}
	}
	if m := t.built[key]; !m.isAccepted {
		code, err := j.webhook.send(ctx, m)
		j.isUnreachable = code == 0 || code == http.StatusTooManyRequests || code == http.StatusServiceUnavailable
		if err != nil {
			return err
		}
		m.isAccepted = true
		j.Engine.Logger.Info("sent an alert", "tenant", t.name, "id", r.id, "measure", r.Measure, "status", status)
	}
	return j.write(ctx, func(d *txn.Draft, current []record) {
		for _, stored := range current {
			if stored.id == r.id && slices.Contains(stored.Unsent, status) {
				stored.Unsent = slices.DeleteFunc(stored.Unsent, func(s string) bool { return s == status })
				put(d, stored)
			}
		}
	})
}
