package archival

import (
	"context"
	"errors"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

const (
	// firstSweepDelay is the time from becoming leader to the first sweep.
	firstSweepDelay = time.Minute
	// retryDelay is the time to the next sweep after one has failed.
	retryDelay = 10 * time.Minute
)

// Run garbage-collects the vault, backfills remnants and archives the idle sessions of all tenants, shortly after it starts and
// then once per interval, until ctx is done.
func (a *Archiver) Run(ctx context.Context) {
	loop := jobs.Loop{Interval: a.config.Interval, OnResult: a.config.OnResult, Logger: a.config.Logger, Message: "archival failed"}
	runSweeps(ctx, loop, func() (stopped, failure error) {
		_, gcFailure := sweepEach(ctx, a.config.Graph, func(ctx context.Context) (error, error) { return a.Tidy(ctx), nil })
		postponed, backfillFailure := sweepEach(ctx, a.config.Graph, a.Backfill)
		var p Progress
		if a.config.Idle > 0 {
			p, stopped = a.sweepTenants(ctx)
		}
		if p.Archived+p.Failed > 0 {
			a.config.Logger.Info("archived idle sessions", "archived", p.Archived, "failed", p.Failed)
		}
		return errors.Join(stopped, postponed), errors.Join(p.failure, gcFailure, backfillFailure)
	})
}

const (
	// maxFailures is the number of consecutive vault failures that ends a sweep.
	maxFailures = 10
	// workers is the number of sessions archived concurrently. Each spends most of its time waiting for the vault or
	// the log.
	workers = 32
	// maxExports is how many of them export at once. An export competes with requests for CPU, and its compressor takes 1 MB or more.
	maxExports = 4
)

// Progress is the progress of a sweep.
type Progress struct {
	Archived, Failed int
	// Session and Problem identify the last failure of the current page.
	Session string
	Problem error
	// failure is the first one of the whole sweep that needs an operator.
	failure error
}

// Sweep archives the sessions that have had no write for the idle duration, oldest first, and reports progress after
// each page. It returns an error only if it stopped early.
func (a *Archiver) Sweep(ctx context.Context, idle time.Duration, report func(Progress) error) (p Progress, err error) {
	began := time.Now()
	defer func() { a.config.Swept(p.Archived, time.Since(began), someFailed(err, p.Failed)) }()
	return a.sweep(ctx, idle, report)
}

// sweepTenants sweeps every tenant, and reports the total as one sweep.
func (a *Archiver) sweepTenants(ctx context.Context) (total Progress, err error) {
	began := time.Now()
	err, total.failure = sweepEach(ctx, a.config.Graph, func(ctx context.Context) (error, error) {
		p, err := a.sweep(ctx, a.config.Idle, func(Progress) error { return nil })
		total.Archived, total.Failed = total.Archived+p.Archived, total.Failed+p.Failed
		return err, p.failure
	})
	a.config.Swept(total.Archived, time.Since(began), someFailed(err, total.Failed))
	return total, err
}

func (a *Archiver) sweep(ctx context.Context, idle time.Duration, report func(Progress) error) (p Progress, err error) {
	if err := a.config.Graph.Tick(ctx); err != nil {
		return p, err
	}
	if err := a.checkVault(ctx, false); err != nil {
		return p, err
	}
	s := &sweeper{archiver: a, idle: idle}
	for {
		err := s.page(ctx)
		if err == nil {
			err = report(s.progress)
		}
		if err != nil || s.cursor == (graph.Place{}) {
			return s.progress, err
		}
	}
}

var errSomeFailed = errors.New("some sessions failed")

// someFailed returns err, or errSomeFailed if a sweep completed with failures.
func someFailed(err error, failed int) error {
	if err == nil && failed > 0 {
		return errSomeFailed
	}
	return err
}

// isSessionError reports whether an error is specific to one session, so that a sweep can continue with the others.
func isSessionError(err error) bool {
	var refusal *graph.Error
	graphRefused := errors.As(err, &refusal) && refusal.Reason != graph.ReasonAwaited
	if graphRefused || errors.Is(err, errConcurrentArchival) {
		return true
	}
	if outbound.Refused(err) || errors.Is(err, archive.ErrDamaged) {
		return true
	}
	return errors.Is(err, vault.ErrConflict) || errors.Is(err, vault.ErrNotFound) || errors.Is(err, vault.ErrHeld)
}
