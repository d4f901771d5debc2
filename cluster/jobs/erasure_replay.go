package jobs

import (
	"context"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// ErasureReplay is the one-time job of a restored cluster: to apply the erasures that its backup predates. A restore
// leaves it running, and the leader turns it off when it is done. No other job or duty starts before that. The name is
// replicated state: never change it.
const ErasureReplay = "erasure-replay"

// ErasureReplayPending reports whether [ErasureReplay] has yet to finish. It is true if the store cannot be read.
func ErasureReplayPending(rows *store.Store) bool {
	snap := rows.Snapshot()
	defer snap.Close()
	state, err := stateOf(snap, ErasureReplay)
	return err != nil || state != nil && state.Mode != logpb.JobMode_JOB_MODE_OFF
}

// replayErasures runs Config.ReplayErasures until it succeeds, an operator turns the job off, or ctx ends.
func (r *Runner) replayErasures(ctx context.Context) {
	defer r.config.OnResult(ErasureReplay, nil)
	if !ErasureReplayPending(r.config.Machine.Store()) {
		return
	}
	pending, finish := context.WithCancel(ctx)
	loop := Loop{
		Step: r.replayStep, Backoff: firstPause, MaxBackoff: maxReplayPause,
		OnResult: func(err error) { r.config.OnResult(ErasureReplay, err) }, Logger: r.config.Logger, Level: hclog.Error,
		Message: "this restored cluster does not serve until it has applied the erasure receipts at --backup-to; " +
			"fix the cause, or accept that erased data may reappear with `memory-graph cluster jobs off " + ErasureReplay + "`",
	}
	var running sync.WaitGroup
	running.Go(func() { r.supervise(pending, ErasureReplay, loop.Run) })
	r.AwaitErasureReplay(ctx)
	finish()
	running.Wait()
}

func (r *Runner) replayStep(ctx context.Context) (more bool, err error) {
	if r.config.ReplayErasures != nil {
		if err := r.config.ReplayErasures(ctx); err != nil {
			return false, err
		}
	}
	return false, r.SetMode(ctx, ErasureReplay, logpb.JobMode_JOB_MODE_OFF, false)
}

// maxReplayPause bounds the delay between attempts, because the cluster is unavailable meanwhile.
const maxReplayPause = 8 * firstPause

// AwaitErasureReplay waits until this node has seen [ErasureReplay] finish, or ctx ends.
func (r *Runner) AwaitErasureReplay(ctx context.Context) {
	for ctx.Err() == nil {
		changed := r.config.Machine.Changed()
		if !ErasureReplayPending(r.config.Machine.Store()) {
			return
		}
		sleep(ctx, never, nil, changed)
	}
}

// checkReplayMode refuses to pause or restart [ErasureReplay], which would hold calls with nothing to wait for.
func checkReplayMode(name string, mode logpb.JobMode) error {
	if name == ErasureReplay && mode != logpb.JobMode_JOB_MODE_OFF {
		return graph.Invalidf("mode", "must be off: %s runs once after a restore", name)
	}
	return nil
}
