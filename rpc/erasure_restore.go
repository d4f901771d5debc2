package rpc

// This file keeps erased data out of a restored cluster: `backup restore` applies the receipts that it has, and the
// server holds calls until the leader has applied those in the backup repository.

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/erasure"
)

// ReplayErasures applies erasures to a store that a backup has been loaded into and that no node is using: those of the
// receipts, which the caller has verified, and those that were in progress when the backup was taken. It also starts
// the job [jobs.ErasureReplay], so that a server looks for further receipts before it serves.
func ReplayErasures(ctx context.Context, rows *store.Store, receipts []erasure.Receipt) (ErasureReplay, error) {
	machine := fsm.New(rows) // not closed: the store is the caller's
	done, err := erasureApplier{machine, func(ctx context.Context, t graph.Tenant, c *logpb.Command) error {
		c.Tenant = uint32(t)
		return errors.Join(applyOffline(machine, c), ctx.Err())
	}}.replay(ctx, receipts, math.MaxUint64)
	if err != nil {
		return done, err
	}
	batch := rows.Begin()
	job := jobs.DutyState(jobs.ErasureReplay, logpb.JobMode_JOB_MODE_RUNNING)
	job.Change = batch.System().Commands
	batch.PutJob(job)
	return done, batch.Commit()
}

// applyOffline applies a command as the next log entry of a machine that has no log, and returns its refusal.
func applyOffline(m *fsm.Machine, c *logpb.Command) error {
	command, err := fsm.EncodeCommand(c)
	if err != nil {
		return err
	}
	data, err := fsm.EncodeEntry([]*logpb.Stamped{{Command: command}})
	if err != nil {
		return err
	}
	sys := m.Store().System()
	return m.Apply([]fsm.LogEntry{{Index: sys.Applied + 1, Term: sys.Term, Data: data}})[0][0].Err
}

var errErasureReplay = errors.New("this cluster was restored from a backup and serves once it has applied the erasure receipts at --backup-to; " +
	"if that takes long, see the leader's log")

// erasureReplayPending reports whether this node must still hold calls. The replay never starts again once it has ended.
func (s *Server) erasureReplayPending() bool {
	if !s.cfg.AwaitErasureReplay || s.replayed.Load() {
		return false
	}
	rows := s.machine.Store()
	if rows.System().ClusterID == "" {
		return false // a joining node has no state yet; awaitBootstrap asks again when it has
	}
	pending := jobs.ErasureReplayPending(rows)
	if !pending {
		s.replayed.Store(true)
	}
	return pending
}

// awaitErasureReplay holds a call that uses the graph until the replay has ended, for at most Config.LeaderTimeout. The
// server's own work is not held: the replay is part of it.
func (s *Server) awaitErasureReplay(ctx context.Context) error {
	if !s.erasureReplayPending() || !needsState(callOf(ctx).fullMethod) {
		return nil
	}
	timeout := time.NewTimer(s.cfg.LeaderTimeout)
	defer timeout.Stop()
	for {
		changed := s.machine.Changed()
		if !s.erasureReplayPending() {
			return nil
		}
		select {
		case <-changed:
		case <-s.stop.Done():
			return errStopping
		case <-timeout.C:
			return errErasureReplay
		case <-ctx.Done():
			return errErasureReplay
		}
	}
}
