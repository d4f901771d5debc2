package archival

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// Sessions is the part of the graph that retention needs.
type Sessions interface {
	// Tick is the same as in [Graph].
	Tick(context.Context) error
	// Due lists sessions, oldest first and after a cursor, whose retention period ends within ahead from now. It scans
	// a bounded number of sessions; next is zero after the last page.
	Due(ctx context.Context, after graph.Place, ahead time.Duration) (due []Due, next graph.Place, err error)
	// Expire deletes a session from the graph, unless it or its policy has changed since it was listed.
	Expire(context.Context, Due) error
}

// A pager is a Sessions whose expiries can share their reads.
type pager interface {
	// WithPage returns the context for the expiries of one page. Each is still checked and committed on its own.
	WithPage(ctx context.Context, due []Due) context.Context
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
	consecutive := map[bool]int{} // consecutive failures, keyed by whether the session is evicted
	var left error                // why evicted sessions were skipped
	vaultErr := r.checkVault(ctx)
	for cursor := (graph.Place{}); ; {
		due, next, err := r.Sessions.Due(ctx, cursor, 0)
		if err != nil {
			return deleted, failed, err
		}
		pageCtx := ctx
		if p, ok := r.Sessions.(pager); ok {
			pageCtx = p.WithPage(ctx, due)
		}
		for _, d := range due {
			evicted := d.evicted()
			if !d.Goes() {
				continue
			}
			if evicted && vaultErr != nil {
				left = vaultErr
				continue
			}
			err := r.delete(pageCtx, d)
			switch {
			case err == nil:
				deleted, consecutive[evicted] = deleted+1, 0
				continue
			case ctx.Err() != nil:
				return deleted, failed, ctx.Err()
			}
			r.Logger.Warn("could not delete an expired session", "session", d.SessionID, "policy", d.Policy.Name, "error", err)
			failed++
			onFailure(err)
			if isSessionError(err) {
				continue
			}
			consecutive[evicted]++
			if consecutive[evicted] < maxFailures {
				continue
			}
			if !evicted {
				return deleted, failed, err
			}
			vaultErr, left = errVaultUnavailable, errVaultUnavailable
		}
		if next == (graph.Place{}) {
			break
		}
		cursor = next
	}
	if left != nil {
		return deleted, failed, left
	}
	if deleted > 0 && r.Archiver != nil {
		return deleted, failed, r.Archiver.Tidy(ctx) // a session that was not evicted may have an archive too
	}
	return deleted, failed, nil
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

func (r *Retention) delete(ctx context.Context, d Due) error {
	switch {
	case !d.evicted():
		return r.Sessions.Expire(ctx, d)
	case r.Archiver == nil:
		return errNoVault
	}
	if err := asFailure(r.Archiver.addFacts(ctx, d.Archive)); err != nil { // an unreadable archive must still expire
		r.Logger.Warn("the daily totals will lack an expired session", "session", d.SessionID, "error", err)
	}
	return r.Archiver.DeleteSeen(ctx, d.Archive, d.Policy)
}
