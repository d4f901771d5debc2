package archival

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// Sessions is the part of the graph that retention needs.
type Sessions interface {
	Tenants
	// Tick is the same as in [Graph].
	Tick(context.Context) error
	// Due lists sessions, oldest first and after a cursor, whose retention period ends within ahead from now. It scans
	// a bounded number of sessions; next is zero after the last page.
	Due(ctx context.Context, after graph.Place, ahead time.Duration) (due []Due, next graph.Place, err error)
	// WithPage returns the context in which the expiries of one page share their reads. Each is still checked and
	// committed on its own.
	WithPage(ctx context.Context, due []Due) context.Context
	// Expire deletes a session from the graph, unless it or its policy has changed since it was listed.
	Expire(context.Context, Due) error
}

// A Due is a session whose retention period has ended or is about to.
type Due struct {
	SessionID string
	Position  graph.Position
	Policy    *logpb.RetentionPolicy
	// Over is the end of the retention period, and Updated the time of the last write to the session.
	Over, Updated time.Time
	// Archive holds its archival state and legal hold, or is nil if it has neither.
	Archive *logpb.ArchiveState
}

// Goes reports whether the session is deleted automatically: its policy says so, and it is under no legal hold.
func (d *Due) Goes() bool { return d.Policy.AutoDelete && d.Archive.GetHold() == nil }

// Going returns the ids of the sessions that go.
func Going(due []Due) (ids []string) {
	for _, d := range due {
		if d.Goes() {
			ids = append(ids, d.SessionID)
		}
	}
	return ids
}

// Retention deletes sessions whose retention period has ended.
type Retention struct {
	Sessions Sessions
	// Archiver is nil if no vault is configured.
	Archiver *Archiver
	Interval time.Duration
	Logger   hclog.Logger
	// Swept is called after each sweep with the number of sessions deleted and the error, if any.
	Swept func(deleted int, took time.Duration, err error)
	// OnResult is the same as in [Config].
	OnResult func(error)

	// caughtUp has the tenants in which no session of an earlier sweep has an unknown archive left.
	caughtUp sync.Map
}

var (
	errNoVault = &graph.Error{
		Kind: graph.Precondition, Reason: "NO_VAULT",
		Message: "it is archived, and this node has no vault configured: set --vault-url",
	}
	errVaultUnavailable = errors.New("the vault failed repeatedly: archived sessions will be retried later")
)

// Run deletes the expired sessions of all tenants, shortly after it starts and then once per interval, until ctx is
// done.
func (r *Retention) Run(ctx context.Context) {
	loop := jobs.Loop{Interval: r.Interval, OnResult: r.OnResult, Logger: r.Logger, Message: "retention failed"}
	runSweeps(ctx, loop, func() (err, failure error) {
		began := time.Now()
		deleted, failed := 0, 0
		err, failure = sweepEach(ctx, r.Sessions, func(ctx context.Context) (stopped, ofSession error) {
			d, f, err := r.sweep(ctx, func(err error) { ofSession = cmp.Or(ofSession, asFailure(err)) })
			deleted, failed = deleted+d, failed+f
			return err, ofSession
		})
		if ctx.Err() == nil {
			r.Swept(deleted, time.Since(began), someFailed(err, failed))
		}
		if deleted+failed > 0 || err != nil && failure == nil {
			r.Logger.Info("deleted sessions past their retention period", "deleted", deleted, "failed", failed, "error", err)
		}
		return err, failure
	})
}

// Sweep deletes the expired sessions and counts them. The error says why others were not deleted. While the vault is
// unavailable, it still deletes the sessions that are not evicted.
func (r *Retention) Sweep(ctx context.Context) (deleted, failed int, err error) {
	return r.sweep(ctx, func(error) {})
}

// sweep is Sweep, and passes the error of each session that it could not delete to onFailure.
func (r *Retention) sweep(ctx context.Context, onFailure func(error)) (deleted, failed int, err error) {
	if err := r.Sessions.Tick(ctx); err != nil {
		return 0, 0, err
	}
	s := &expirer{Retention: r, onFailure: onFailure, consecutive: map[bool]int{}, vaultErr: r.checkVault(ctx)}
	err = cmp.Or(s.expireAll(ctx), s.left)
	if r.Archiver == nil {
		return len(s.deleted), s.failed, err
	}
	if err == nil && len(s.deleted) > 0 {
		err = r.Archiver.Tidy(ctx) // a session that was not evicted may have an archive too
	}
	return len(s.deleted), s.failed, cmp.Or(err, r.deleteUnknownOfExpired(ctx, slices.Concat(s.deleted, s.unfinished)))
}

// An expirer is the state of one sweep of retention.
type expirer struct {
	*Retention
	onFailure func(error)
	// deleted has the ids of the deleted sessions, and unfinished those that were left at DELETING.
	deleted, unfinished []string
	failed              int
	// consecutive counts the latest failures, keyed by whether the session is evicted.
	consecutive map[bool]int
	// vaultErr says why evicted sessions are skipped, and left is vaultErr once one was.
	vaultErr, left error
	// begun has the sessions at DELETING whose archives are deleted together.
	begun []Due
	// vaultWorks is true if the last of those deletions succeeded.
	vaultWorks bool
}

func (s *expirer) expireAll(ctx context.Context) error {
	for cursor := (graph.Place{}); ; {
		due, next, err := s.Sessions.Due(ctx, cursor, 0)
		if err == nil {
			err = s.expirePage(ctx, due)
		}
		if err != nil || next == (graph.Place{}) {
			return err
		}
		cursor = next
	}
}

// expirePage commits the expiries one by one, because each changes the daily totals. Only the vault's requests overlap.
func (s *expirer) expirePage(ctx context.Context, due []Due) error {
	if err := s.Archiver.markExpiring(ctx, due); err != nil { // a full disk must not stop the expiry
		s.Logger.Warn("archives that were made after the restored backup may outlive their expired sessions", "error", err)
	}
	ctx = s.Sessions.WithPage(ctx, due)
	for _, d := range due {
		switch {
		case !d.Goes():
		case !d.evicted():
			err := s.Sessions.Expire(ctx, d)
			if s.count(ctx, d, err) {
				s.finishBegun(ctx)
				return err
			}
		case s.vaultErr != nil:
			s.left = s.vaultErr
		default:
			s.begin(ctx, d)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	s.finishBegun(ctx)
	return ctx.Err()
}

// begin takes an evicted session to DELETING. Until the vault has shown that it works, few sessions wait at that step.
func (s *expirer) begin(ctx context.Context, d Due) {
	if s.Archiver == nil {
		s.count(ctx, d, errNoVault)
		return
	}
	if err := asFailure(s.Archiver.addRemnants(ctx, d.Archive)); err != nil { // an unreadable archive must still expire
		s.Logger.Warn("the daily totals will lack an expired session", "session", d.SessionID, "error", err)
	}
	state, err := s.Archiver.beginDelete(ctx, d.Archive, d.Policy)
	if err != nil {
		s.count(ctx, d, err)
		return
	}
	d.Archive = state
	s.begun = append(s.begun, d)
	if !s.vaultWorks && len(s.begun)+s.consecutive[true] >= maxFailures {
		s.finishBegun(ctx)
	}
}

func (s *expirer) finishBegun(ctx context.Context) {
	errs := slices.Repeat([]error{context.Canceled}, len(s.begun)) // the result of those that are not started
	inParallel(ctx, len(s.begun), workers, func(i int) { errs[i] = s.Archiver.finishDelete(ctx, s.begun[i].Archive) })
	for i, d := range s.begun {
		s.count(ctx, d, errs[i])
		s.vaultWorks = errs[i] == nil
		if errs[i] != nil {
			s.unfinished = append(s.unfinished, d.SessionID)
		}
	}
	s.begun = nil
}

// count records the result for a session, and reports whether too many of its kind, evicted or not, have failed in a row.
func (s *expirer) count(ctx context.Context, d Due, err error) (tooMany bool) {
	evicted := d.evicted()
	if err == nil {
		s.deleted = append(s.deleted, d.SessionID)
		s.consecutive[evicted] = 0
	}
	if err == nil || ctx.Err() != nil {
		return false
	}
	s.Logger.Warn("could not delete an expired session", "session", d.SessionID, "policy", d.Policy.Name, "error", err)
	s.failed++
	s.onFailure(err)
	if !isSessionError(err) {
		s.consecutive[evicted]++
	}
	tooMany = s.consecutive[evicted] >= maxFailures
	if tooMany && evicted {
		s.vaultErr = errVaultUnavailable
		s.left = errVaultUnavailable
	}
	return tooMany
}

// checkVault returns an error if nothing may be deleted from the vault now.
func (r *Retention) checkVault(ctx context.Context) error {
	if r.Archiver == nil {
		return nil
	}
	return r.Archiver.checkGCAllowed(ctx)
}

// evicted reports whether the session must be deleted through the vault.
func (d *Due) evicted() bool {
	step := d.Archive.GetStep()
	return step == removed || step == restoring || step == deleting
}
