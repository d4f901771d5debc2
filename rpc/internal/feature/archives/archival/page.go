package archival

// This file sweeps by pages. The small sessions of a page are evicted together, so that an index rewrites its rows once
// for many of them.

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenantctx"
)

const (
	// A page ends after pageLists results of [Graph.Idle], about 1,000 sessions, or after pageDuration, so that a slow
	// sweep also makes progress.
	pageLists    = 10
	pageDuration = 10 * time.Second
	// maxPagedNodes is the size of the largest session that waits for the end of its page. Others are evicted at once.
	maxPagedNodes = 128
	// maxEvictedNodes limits the nodes of concurrent evictions, because a live write may wait for all of them.
	maxEvictedNodes = 512
	// chunkSessions is how many sessions of a page take a step before their failures are counted.
	chunkSessions = 128
)

// A sweeper is the state of one sweep.
type sweeper struct {
	archiver *Archiver
	idle     time.Duration
	// cursor is zero before the first page and after the last.
	cursor   graph.Place
	progress Progress
	// consecutive counts the latest failures that were not specific to a session.
	consecutive int
}

// page archives the next sessions. It returns an error if the sweep must stop. What was read back before the vault
// failed is still evicted.
func (s *sweeper) page(ctx context.Context) error {
	slot, _ := s.archiver.pages.LoadOrStore(tenantctx.Prefix(ctx), make(chan struct{}, 1))
	running := slot.(chan struct{})
	select {
	case running <- struct{}{}:
		defer func() { <-running }()
	case <-ctx.Done():
		return ctx.Err()
	}
	s.progress.Session, s.progress.Problem = "", nil
	runs, stopped := s.storePage(ctx)
	return cmp.Or(stopped, s.finishPage(ctx, runs))
}

// storePage takes sessions as far as the read-back, and returns those that wait for their eviction. It plans a session
// just before its upload, because the erasure of a planned session must wait for [uploadGracePeriod].
func (s *sweeper) storePage(ctx context.Context) (waiting []*run, err error) {
	began := time.Now()
	for range pageLists {
		var ids []string
		if ids, s.cursor, err = s.archiver.config.Graph.Idle(ctx, s.cursor, s.idle); err != nil {
			return waiting, err
		}
		runs := make([]*run, len(ids))
		for i, id := range ids {
			runs[i] = &run{id: id}
		}
		runs, err = s.step(ctx, runs, workers, func(r *run) error {
			if err := s.archiver.store(ctx, r); err != nil || r.state == nil || r.waitsForPage() {
				return err
			}
			return s.archiver.finish(ctx, r)
		})
		waiting = append(waiting, runs...)
		if err != nil || s.cursor == (graph.Place{}) || time.Since(began) >= pageDuration {
			break
		}
	}
	return waiting, err
}

// waitsForPage reports whether a stored session is evicted at the end of its page. A session with an edge to another is
// evicted at once, because that removes the edge, and so would outdate the other's archive if both waited.
func (r *run) waitsForPage() bool {
	return r.state.Nodes <= maxPagedNodes && r.extent.SelfContained
}

// finishPage takes sessions from the read-back to their eviction.
func (s *sweeper) finishPage(ctx context.Context, runs []*run) error {
	var confirmed []*run
	for chunk := range slices.Chunk(runs, chunkSessions) {
		passed, err := s.step(ctx, chunk, chunkSessions, func(r *run) error { return s.archiver.confirm(ctx, r) })
		if err != nil {
			return err
		}
		confirmed = append(confirmed, passed...)
	}
	for chunk := range slices.Chunk(confirmed, chunkSessions) {
		largest := int64(1)
		for _, r := range chunk {
			largest = max(largest, r.state.Nodes)
		}
		atOnce := min(workers, int(maxEvictedNodes/largest))
		if _, err := s.step(ctx, chunk, atOnce, func(r *run) error { return s.archiver.evict(ctx, r) }); err != nil {
			return err
		}
	}
	return nil
}

// step calls do for some runs concurrently, counts the results, and returns the runs that have more steps to take.
func (s *sweeper) step(ctx context.Context, runs []*run, atOnce int, do func(*run) error) (passed []*run, stopped error) {
	errs := make([]error, len(runs))
	inParallel(ctx, len(runs), atOnce, func(i int) { errs[i] = do(runs[i]) })
	for i, r := range runs {
		switch {
		case errs[i] != nil:
			if stopped == nil && ctx.Err() == nil {
				stopped = s.fail(r.id, errs[i])
			}
		case r.done:
			s.progress.Archived++
			s.consecutive = 0
		case r.state != nil:
			passed = append(passed, r)
			s.consecutive = 0
		}
	}
	if ctx.Err() != nil { // some runs may not have taken the step
		return nil, ctx.Err()
	}
	return passed, stopped
}

// fail counts the failure of a session, and returns it if the sweep must stop.
func (s *sweeper) fail(id string, err error) error {
	p := &s.progress
	p.Failed++
	p.Session, p.Problem = id, err
	p.failure = cmp.Or(p.failure, asFailure(err))
	if isSessionError(err) {
		return nil
	}
	s.consecutive++
	if s.consecutive >= maxFailures || errors.Is(err, outbound.ErrOpen) {
		return err
	}
	return nil
}

// inParallel calls do for 0 to n-1 on some goroutines, until ctx is done.
func inParallel(ctx context.Context, n, goroutines int, do func(i int)) {
	var next atomic.Int64
	var working panics.Group
	for range min(goroutines, n) {
		working.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				do(i)
			}
		})
	}
	working.Wait()
}
