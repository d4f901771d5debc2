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

// maxTries bounds how often a change is made anew because the job has moved meanwhile.
const maxTries = 8

// Status is how a job does.
type Status struct {
	Name string
	Mode logpb.JobMode
	// Configured says that this node runs the job when it leads. Others have their state alone.
	Configured bool
	// Duty says that it follows no events, so that what is told of them is 0.
	Duty bool
	// Detail is what a duty reports about itself, or empty.
	Detail string
	// After is the place up to which all is delivered, Behind how many events wait behind it, Since the instant of the oldest of them in Unix
	// nanoseconds, as far as it is known, else 0.
	After  store.EventKey
	Behind uint64
	Since  int64
	// Failed is why the last delivery failed, and Tries how many have since one worked.
	Failed error
	Tries  int
}

// Status tells of all jobs that the cluster knows, and of all duties, in the order of names. It is whole on the node that leads.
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
		s := Status{Name: d.Name, Mode: logpb.JobMode_JOB_MODE_RUNNING, Configured: true, Duty: true}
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
			at, s.Since, s.Failed, s.Tries = w.at, w.waits, w.failed, w.tries
			w.mu.Unlock()
		}
		events := snap.System().Events
		s.After, s.Behind = at.after, events-min(at.events, events)
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b Status) int { return cmp.Compare(a.Name, b.Name) })
	return all, nil
}

// SetMode has a job or a duty go on, pause, or be off, from the next moment of its leader on. One that is off gives up what waits: it later goes on with what is new
// then. With again a job begins anew with the oldest event that there is. Any node may ask for it that has applied what was committed.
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

// stateOf is the state of a job, nil when there is none.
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
