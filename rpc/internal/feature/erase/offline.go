package erase

import (
	"context"
	"errors"
	"math"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
)

// Offline applies erasures to a store that a backup has been loaded into and that no node is using: those of the
// receipts, which the caller has verified, and those that were in progress when the backup was taken. It also starts
// the job [jobs.ErasureReplay], so that a server looks for further receipts before it serves.
func Offline(ctx context.Context, rows *store.Store, receipts []receipt.Receipt) (Replay, error) {
	machine := fsm.New(rows) // not closed: the store is the caller's
	done, err := remover{machine, func(ctx context.Context, t graph.Tenant, c *logpb.Command) error {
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
