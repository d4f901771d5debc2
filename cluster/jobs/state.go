package jobs

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// maxTries limits the attempts to update a job state that keeps changing concurrently.
const maxTries = 8

// Status describes a job's mode and progress.
type Status struct {
	Name string
	Mode logpb.JobMode
	// Configured is true if this node runs the job as leader. Otherwise it has only the job's replicated state.
	Configured bool
	// Duty is true if the job consumes no events, in which case After, Behind and Since are zero.
	Duty bool
	// Detail is what a duty reports about itself, or empty.
	Detail string
	// LacksSettings is that of a duty.
	LacksSettings bool
	// After is the cursor up to which all events are delivered. Behind counts the pending events. Since is the commit
	// timestamp of the oldest one in Unix nanoseconds, or 0 if unknown.
	After  store.EventKey
	Behind uint64
	Since  int64
	// Failed is the error of the last delivery, and Tries counts consecutive failures.
	Failed error
	Tries  int
}

// Status returns all of the cluster's jobs and duties, sorted by name. Only the leader has live progress and errors.
func (r *Runner) Status() ([]Status, error) {
	snap := r.config.Machine.Store().Snapshot()
	defer snap.Close()
	states, err := snap.Jobs()
	if err != nil {
		return nil, fmt.Errorf("read job states: %w", err)
	}
	term, _ := r.config.LeadingTerm()
	all := make([]Status, 0, len(states))
	for _, d := range r.config.Duties {
		s := Status{Name: d.Name, Mode: logpb.JobMode_JOB_MODE_RUNNING, Configured: true, Duty: true, LacksSettings: d.LacksSettings}
		if at := slices.IndexFunc(states, func(j *logpb.JobState) bool { return j.Name == d.Name }); at >= 0 {
			s.Mode = states[at].Mode
		}
		if d.Describe != nil {
			s.Detail = d.Describe()
		}
		all = append(all, s)
	}
	for _, state := range states {
		if state.Name == ErasureReplay && state.Mode != logpb.JobMode_JOB_MODE_OFF {
			all = append(all, Status{Name: state.Name, Mode: state.Mode, Configured: true, Duty: true})
		}
		if r.isDuty(state.Name) {
			continue
		}
		at := placeOf(state)
		s := Status{Name: state.Name, Mode: state.Mode}
		for _, w := range r.workers {
			if w.job.Name != state.Name {
				continue
			}
			s.Configured = true
			if term == 0 || state.Mode != logpb.JobMode_JOB_MODE_RUNNING {
				continue
			}
			w.mu.Lock()
			at = w.at
			s.Since = w.waits
			s.Failed = w.failed
			s.Tries = w.tries
			w.mu.Unlock()
		}
		events := snap.System().Events
		s.After, s.Behind = at.after, events-min(at.events, events)
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b Status) int { return cmp.Compare(a.Name, b.Name) })
	return all, nil
}

// SetMode resumes, pauses or turns off a job or duty. The leader picks up the change asynchronously. Turning a job off
// discards its pending events, and it later resumes at the end of the feed. If again is true, the job restarts from the
// oldest retained event. Any node that has applied all committed entries may call SetMode.
func (r *Runner) SetMode(ctx context.Context, name string, mode logpb.JobMode, again bool) error {
	if err := checkReplayMode(name, mode); err != nil {
		return err
	}
	for range maxTries {
		err := r.setMode(ctx, name, mode, again)
		if !errors.Is(err, graph.Stale) {
			return err
		}
	}
	return &graph.Error{Kind: graph.Stale, Message: fmt.Sprintf("job %s keeps changing concurrently; try again", name), ResourceType: "job", ResourceName: name}
}

func (r *Runner) setMode(ctx context.Context, name string, mode logpb.JobMode, again bool) error {
	snap := r.config.Machine.Store().Snapshot()
	defer snap.Close()
	state, err := stateOf(snap, name)
	if err != nil {
		return err
	}
	duty := r.isDuty(name)
	switch {
	case duty && again:
		return graph.Invalidf("from_oldest_event", "must not be set: %s does not consume events", name)
	case duty && state == nil:
		return propose(ctx, r.config.Log, DutyState(name, mode))
	case state == nil:
		return &graph.Error{Kind: graph.NotFound, Reason: "UNKNOWN_JOB", Message: fmt.Sprintf("there is no job %q", name),
			ResourceType: "job", ResourceName: name}
	}
	if state.Mode == mode && !again {
		return nil
	}
	next, sys := proto.CloneOf(state), snap.System()
	next.Mode = mode
	if !duty && (state.Mode == logpb.JobMode_JOB_MODE_OFF || mode == logpb.JobMode_JOB_MODE_OFF) {
		setPlace(next, newest(sys))
	}
	if again {
		setPlace(next, oldest(sys))
	}
	return propose(ctx, r.config.Log, next)
}

// stateOf returns a job's state, or nil if it has none.
func stateOf(snap *store.Snapshot, name string) (*logpb.JobState, error) {
	all, err := snap.Jobs()
	if err != nil {
		return nil, fmt.Errorf("read job states: %w", err)
	}
	at := slices.IndexFunc(all, func(s *logpb.JobState) bool { return s.Name == name })
	if at < 0 {
		return nil, nil
	}
	return all[at], nil
}

func propose(ctx context.Context, log Log, next *logpb.JobState) error {
	id := fsm.MintRequestID(time.Now(), rand.Reader)
	command, err := fsm.EncodeCommand(&logpb.Command{
		RequestId: id, Fingerprint: id, Operation: &logpb.Command_SetJob{SetJob: &logpb.SetJob{State: next}},
	})
	if err != nil {
		return err
	}
	result, err := log.Propose(ctx, command)
	if err == nil && result.Err != nil {
		err = result.Err
	}
	if err != nil {
		return fmt.Errorf("state of job %s: %w", next.Name, err)
	}
	return nil
}
