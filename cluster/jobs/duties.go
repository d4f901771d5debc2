package jobs

import (
	"context"
	"math"
	"sync"
	"time"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
)

// A Duty is a job of the leader that consumes no events. An operator can pause it.
type Duty struct {
	// Name has the form of a [Job]'s, and is unique among both.
	Name string
	// Run is usually that of a [Loop]. Its context ends when this node stops leading or the duty is paused. It is nil if
	// the duty is not configured, or if requests do its work and check [Runner.Paused].
	Run func(context.Context)
	// Describe returns its state in words, without blocking. It may be nil.
	Describe func() string
	// LacksSettings is true if this node is not configured for it.
	LacksSettings bool
}

// ArchiveDeletion is the duty that deletes archives from the vault. It starts paused after a restore, because the
// original cluster may still be running and need them.
const ArchiveDeletion = "archive-deletion"

// Alerts is the duty that reports regressions. It starts paused after a restore, because a test copy receives no
// traffic and would report every tenant as silent.
const Alerts = "alerts"

// PausedAfterRestore returns the duties that a restored cluster starts with paused.
func PausedAfterRestore() []string { return []string{Alerts, ArchiveDeletion} }

// Archival is the duty that archives idle sessions.
const Archival = "archival"

// Retention is the duty that deletes expired sessions.
const Retention = "retention"

// Erasure is the duty that advances erasures.
const Erasure = "erasure"

// pausePollInterval is how often the runner checks for a pause.
const pausePollInterval = time.Second

// attend runs a duty whenever it is not paused, until ctx is done.
func (r *Runner) attend(ctx context.Context, d Duty) {
	for d.Run != nil && r.await(ctx, d.Name, false) {
		active, end := context.WithCancel(ctx)
		var running sync.WaitGroup
		running.Go(func() { r.supervise(active, d.Name, d.Run) })
		r.await(ctx, d.Name, true)
		end()
		running.Wait()
		r.config.OnResult(d.Name, nil)
	}
}

// await waits until the duty's pause state equals paused. It returns false if ctx is done first.
func (r *Runner) await(ctx context.Context, name string, paused bool) bool {
	for ctx.Err() == nil && r.Paused(name) != paused {
		sleep(ctx, pausePollInterval, nil, nil)
	}
	return ctx.Err() == nil
}

// Paused is [Paused] on the runner's store.
func (r *Runner) Paused(name string) bool { return Paused(r.config.Machine.Store(), name) }

// Paused reports whether a job is paused or off, or its state is unreadable.
func Paused(rows *store.Store, name string) bool {
	snap := rows.Snapshot()
	defer snap.Close()
	state, err := stateOf(snap, name)
	return err != nil || state != nil && state.Mode != logpb.JobMode_JOB_MODE_RUNNING
}

func (r *Runner) isDuty(name string) bool {
	for _, d := range r.config.Duties {
		if d.Name == name {
			return true
		}
	}
	return name == ErasureReplay
}

// DutyState returns the job state of a duty. Its cursor is past every possible event, so the feed retains none for it.
func DutyState(name string, mode logpb.JobMode) *logpb.JobState {
	return &logpb.JobState{Name: name, Mode: mode, Revision: math.MaxUint64, Events: math.MaxUint64}
}
