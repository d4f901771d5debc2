package jobs

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

const (
	// Limits on the batch passed to one Deliver call.
	maxEvents     = 512
	maxEventBytes = 1 << 20

	// saveEvery is how often an advancing cursor is saved. Events since the last save are redelivered after a crash.
	saveEvery = time.Second
	// The retry delay starts at firstPause and doubles up to lastPause.
	firstPause = time.Second
	lastPause  = time.Minute
)

// A place is a job's cursor in the event feed.
type place struct {
	// after is the last consumed event, or the end of a revision.
	after store.EventKey
	// events is the total number of events up to the cursor, including trimmed ones.
	events uint64
}

// A worker runs one job on this node.
type worker struct {
	config *Config
	job    Job
	logger hclog.Logger

	// change is the version of the job state that the worker last loaded, or 0. saved is when it loaded that version.
	change uint64
	saved  time.Time
	moved  bool // the cursor has advanced since it was saved

	// stepping is a semaphore, held from before events are read until their delivery returns.
	stepping chan struct{}

	mu sync.Mutex
	// at is the cursor, and waits the commit timestamp of the oldest known pending event, or 0. failed is the last
	// delivery error, and tries counts consecutive failures. Only the worker writes these; other readers must hold mu.
	at     place
	waits  int64
	failed error
	tries  int
}

// work delivers events until ctx ends.
func (w *worker) work(ctx context.Context) {
	defer w.config.OnResult(w.job.Name, nil)
	w.change, w.moved = 0, false
	Loop{
		Step: w.step, Changed: w.config.Machine.Changed, Backoff: firstPause, MaxBackoff: lastPause,
		Reschedule: func(planned time.Duration, err error) time.Duration {
			if err == nil && w.moved {
				return time.Until(w.saved.Add(saveEvery))
			}
			return planned
		},
		OnResult: w.report, Logger: w.logger, Message: "job failed; retrying",
	}.Run(ctx)
}

// report records the result of a step for [Runner.Status].
func (w *worker) report(err error) {
	w.config.OnResult(w.job.Name, err)
	if err != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.failed = err
		w.tries++
	}
}

// step registers the job if it is new. Otherwise it loads the job's state, delivers one batch, and saves the cursor if
// that is due. It reports whether more work may be ready.
func (w *worker) step(ctx context.Context) (more bool, err error) {
	w.stepping <- struct{}{}
	defer func() { <-w.stepping }()
	snap := w.config.Machine.Store().Snapshot()
	defer func() { snap.Close() }()
	state, err := stateOf(snap, w.job.Name)
	if err != nil {
		return false, err
	}
	if state == nil {
		w.move(oldest(snap.System()), 0)
		return true, w.save(ctx, &logpb.JobState{Name: w.job.Name, Mode: logpb.JobMode_JOB_MODE_RUNNING})
	}
	if state.Change != w.change {
		w.change = state.Change
		w.moved = false
		w.saved = time.Now()
		w.move(placeOf(state), 0)
	}
	if state.Mode != logpb.JobMode_JOB_MODE_RUNNING {
		return false, nil
	}
	w.passOver(snap.System())
	events, end, err := w.read(snap)
	if err != nil {
		return false, err
	}
	snap.Close() // a slow delivery must not pin obsolete data in the store
	if len(events) > 0 {
		w.move(w.at, events[0].Stored.Instant)
		began := time.Now()
		err := panics.Catch(func() error { return w.job.Deliver(ctx, events) })
		w.config.Delivered(w.job.Name, len(events), time.Since(began), err)
		if err != nil {
			return false, err
		}
		w.moved = true
	}
	w.move(end, 0)
	if w.moved && time.Since(w.saved) >= saveEvery {
		return len(events) > 0, w.save(ctx, state)
	}
	return len(events) > 0, nil
}

// move sets the cursor and the timestamp of the oldest pending event. If none is pending, it clears the failure state.
func (w *worker) move(to place, waits int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.at, w.waits = to, waits
	if waits == 0 {
		w.failed, w.tries = nil, 0
	}
}

// passOver moves the worker over events that were trimmed while the job was off.
func (w *worker) passOver(sys store.System) {
	if first := oldest(sys); w.at.after.Less(first.after) {
		if lost := first.events - min(w.at.events, first.events); lost > 0 {
			w.logger.Warn("events were trimmed from the feed before this job consumed them", "events", lost)
		}
		w.move(first, 0)
	}
}

// read returns the next batch of events and the cursor after them.
func (w *worker) read(snap *store.Snapshot) (events []Event, end place, err error) {
	teller, err := fsm.NewTeller(snap)
	if err != nil {
		return nil, w.at, err
	}
	sys, size := snap.System(), 0
	end = w.at
	for row, err := range snap.Feed(w.at.after) {
		if err != nil {
			return nil, end, err
		}
		if len(events) == maxEvents || size > maxEventBytes {
			return events, end, nil
		}
		stored, err := teller.Event(row.Key, row.Tenant, row.Body)
		if err != nil {
			return nil, end, err
		}
		events = append(events, Event{Key: row.Key, Lineage: sys.Lineage, Tenant: row.Tenant, Stored: stored})
		size += len(row.Body)
		end = place{row.Key, end.events + 1}
	}
	return events, newest(sys), nil
}

// save replicates the cursor, unless the job's state has changed concurrently.
func (w *worker) save(ctx context.Context, state *logpb.JobState) error {
	next := proto.CloneOf(state)
	setPlace(next, w.at)
	err := propose(ctx, w.config.Log, next)
	if errors.Is(err, graph.Stale) {
		return nil // the state changed concurrently; the next step reloads it
	}
	return err
}

// oldest returns the cursor before the oldest retained event.
func oldest(sys store.System) place { return place{sys.Trimmed, sys.Events - sys.EventRows} }

// newest returns the cursor after the latest event.
func newest(sys store.System) place { return place{endOf(fsm.Revision(sys)), sys.Events} }

func setPlace(s *logpb.JobState, p place) {
	s.Revision = uint64(p.after.Revision)
	s.Ordinal = p.after.Ordinal
	s.Events = p.events
}

func placeOf(s *logpb.JobState) place {
	return place{store.EventKey{Revision: graph.Revision(s.Revision), Ordinal: s.Ordinal}, s.Events}
}

// endOf returns the key that follows all events of a revision.
func endOf(r graph.Revision) store.EventKey {
	return store.EventKey{Revision: r, Ordinal: math.MaxUint32}
}
