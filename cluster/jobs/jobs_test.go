package jobs

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// town is a cluster without Raft: one log, which every member applies at once.
type town struct {
	t       *testing.T
	mu      sync.Mutex
	entries []fsm.LogEntry // guarded by mu
	members []*member
}

// A member is a fake node that runs jobs while the test makes it the leader.
type member struct {
	*Runner
	town    *town
	machine *fsm.Machine

	mu      sync.Mutex
	term    uint64        // guarded by mu
	changed chan struct{} // guarded by mu
}

// newTown creates members with the same jobs. deliver receives the index of the delivering member.
func newTown(t *testing.T, members int, deliver func(member int, events []Event) error, names ...string) *town {
	return newTownAt(t, fsm.ServingLevel, members, deliver, names...)
}

func newTownAt(t *testing.T, level uint32, members int, deliver func(member int, events []Event) error, names ...string) *town {
	w := &town{t: t}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for i := range members {
		m := &member{town: w, machine: fsm.New(store.OpenMemory()), changed: make(chan struct{})}
		var jobs []Job
		for _, name := range names {
			jobs = append(jobs, Job{Name: name, Deliver: func(_ context.Context, events []Event) error { return deliver(i, events) }})
		}
		m.Runner = New(Config{Jobs: jobs, Machine: m.machine, Log: m, LeadingTerm: m.leading, Logger: hclog.NewNullLogger()})
		running.Go(func() { m.Run(ctx) })
		w.members = append(w.members, m)
	}
	t.Cleanup(func() {
		stop()
		running.Wait()
		for _, m := range w.members {
			if err := m.machine.Close(); err != nil {
				t.Error(err)
			}
		}
	})
	w.apply(&logpb.Command{Operation: &logpb.Command_Bootstrap{Bootstrap: &logpb.Bootstrap{
		ClusterId: "11111111-2222-4333-8444-555555555555", Lineage: 7, Key: make([]byte, 32), FeatureLevel: level,
	}}})
	return w
}

func (m *member) leading() (uint64, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.term, m.changed
}

// lead makes the member the leader of a term, or a follower if term is 0.
func (m *member) lead(term uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.term = term
	close(m.changed)
	m.changed = make(chan struct{})
}

func (m *member) Propose(ctx context.Context, command []byte) (fsm.Result, error) {
	if ctx.Err() != nil {
		return fsm.Result{}, ctx.Err()
	}
	return m.town.commit(command), nil
}

func (w *town) commit(command []byte) (result fsm.Result) {
	w.mu.Lock()
	defer w.mu.Unlock()
	data, err := fsm.EncodeEntry([]*logpb.Stamped{{Stamp: time.Now().UnixNano(), Command: command}})
	if err != nil {
		w.t.Fatal(err)
	}
	entry := fsm.LogEntry{Index: uint64(len(w.entries)) + 1, Term: 1, Data: data}
	w.entries = append(w.entries, entry)
	for _, m := range w.members {
		result = m.machine.Apply([]fsm.LogEntry{entry})[0][0]
	}
	return result
}

func (w *town) apply(c *logpb.Command) {
	w.t.Helper()
	command, err := fsm.EncodeCommand(c)
	if err != nil {
		w.t.Fatal(err)
	}
	if r := w.commit(command); r.Err != nil {
		w.t.Fatal(r.Err)
	}
}

func sessionID(i int) string { return fmt.Sprintf("00000000-0000-4000-8000-%012d", i) }

// write creates a session, which emits one event.
func (w *town) write(i int) {
	w.t.Helper()
	w.apply(&logpb.Command{Tenant: 1, Operation: &logpb.Command_CreateSession{CreateSession: &logpb.CreateSession{Session: &pb.Session{Id: sessionID(i)}}}})
}

// notes records the session ids of delivered events, in order.
type notes struct {
	mu  sync.Mutex
	all []string // guarded by mu
}

func (n *notes) take(events []Event) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, e := range events {
		n.all = append(n.all, e.Stored.SessionId)
	}
}

func (n *notes) taken() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.all)
}

// inOrder fails if a session was skipped, or was first delivered after a later one.
func (n *notes) inOrder(t *testing.T, sessions int) {
	t.Helper()
	next := 0
	for _, id := range n.taken() {
		switch {
		case next < sessions && id == sessionID(next):
			next++
		case id > sessionID(next):
			t.Fatalf("%s was told before %s", id, sessionID(next))
		}
	}
	if next != sessions {
		t.Fatalf("%d of %d sessions were told", next, sessions)
	}
}

func (w *town) trimAll() {
	w.apply(&logpb.Command{Operation: &logpb.Command_TrimEvents{TrimEvents: &logpb.TrimEvents{BelowRevision: 1 << 40, Limit: 1 << 20}}})
}

func (w *town) status(m int) Status {
	w.t.Helper()
	all, err := w.members[m].Status()
	if err != nil || len(all) != 1 {
		w.t.Fatalf("%d jobs, %v", len(all), err)
	}
	return all[0]
}

// idle advances the fake clock past the longest backoff and waits until all goroutines are blocked.
func idle() {
	time.Sleep(2 * lastPause)
	synctest.Wait()
}

func TestALeaderDeliversEveryEventOnceAndInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var told notes
		w := newTown(t, 1, func(_ int, events []Event) error {
			if len(events) > maxEvents {
				t.Errorf("%d events at once", len(events))
			}
			told.take(events)
			return nil
		}, "notes")
		const before, all = 700, 900
		for i := range before {
			w.write(i)
		}
		synctest.Wait()
		if n := len(told.taken()); n > 0 {
			t.Fatalf("%d events were delivered where nobody leads", n)
		}
		w.members[0].lead(1)
		for i := before; i < all; i++ {
			w.write(i)
		}
		idle()
		told.inOrder(t, all)
		if n := len(told.taken()); n != all {
			t.Errorf("%d events were delivered, there were %d", n, all)
		}
		if s := w.status(0); s.Behind != 0 || s.Since != 0 || !s.Configured {
			t.Errorf("after all events: %+v", s)
		}
		w.mu.Lock()
		entries := len(w.entries)
		w.mu.Unlock()
		idle()
		if len(w.entries) != entries { // nothing else runs
			t.Error("a job with nothing to do writes to the log")
		}
	})
}

func TestAFailedDeliveryComesAgainLaterAndLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var told notes
		var tried []time.Time
		var down atomic.Bool
		down.Store(true)
		w := newTown(t, 1, func(_ int, events []Event) error {
			tried = append(tried, time.Now())
			if down.Load() {
				return errors.New("nobody answers")
			}
			told.take(events)
			return nil
		}, "notes")
		w.members[0].lead(1)
		w.write(0)
		time.Sleep(24 * time.Hour)
		synctest.Wait()
		if n := len(tried); n < 24*60 || n > 3*24*60 {
			t.Errorf("tried %d times in a day", n)
		}
		if s := w.status(0); s.Failed == nil || s.Tries != len(tried) || s.Behind != 1 || s.Since == 0 {
			t.Errorf("while it fails: %+v", s)
		}
		w.write(1)
		w.trimAll()
		down.Store(false)
		idle()
		told.inOrder(t, 2)
		if s := w.status(0); s.Failed != nil || s.Behind != 0 {
			t.Errorf("when it works again: %+v", s)
		}
	})
}

func TestEveryEventIsDeliveredHoweverLeadershipMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seed := rand.Uint64()
		t.Logf("seed %d", seed)
		chance := rand.New(rand.NewPCG(seed, 0))
		var told notes
		w := newTown(t, 3, func(_ int, events []Event) error { told.take(events); return nil }, "notes")
		w.members[0].lead(1)
		synctest.Wait() // the feed retains events for a job only after its first run
		all := 3000
		if testing.Short() {
			all = 1000
		}
		for i := range all {
			w.write(i)
			if chance.IntN(50) == 0 { // the old leader may not know yet
				w.members[chance.IntN(3)].lead(uint64(chance.IntN(2) * i))
			}
			if chance.IntN(20) == 0 {
				w.trimAll()
			}
			time.Sleep(time.Duration(chance.IntN(int(50 * time.Millisecond))))
		}
		w.members[1].lead(uint64(all))
		idle()
		told.inOrderAmong(t, all)
		if s := w.status(1); s.Behind != 0 {
			t.Errorf("after all events: %+v", s)
		}
	})
}

// inOrderAmong checks only that no session was skipped, for tests with overlapping leaders.
func (n *notes) inOrderAmong(t *testing.T, sessions int) {
	t.Helper()
	told := map[string]bool{}
	for _, id := range n.taken() {
		told[id] = true
	}
	if len(told) != sessions {
		t.Fatalf("%d of %d sessions were told", len(told), sessions)
	}
}

func TestAPausedJobMissesNothingAndOneThatIsOffDoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var told notes
		w := newTown(t, 2, func(_ int, events []Event) error { told.take(events); return nil }, "notes")
		w.members[0].lead(1)
		w.write(0)
		idle()
		set := func(mode logpb.JobMode, again bool) {
			t.Helper()
			if err := w.members[1].SetMode(t.Context(), "notes", mode, again); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		set(logpb.JobMode_JOB_MODE_PAUSED, false)
		w.write(1)
		w.trimAll()
		idle()
		if got := told.taken(); len(got) != 1 {
			t.Fatalf("a paused job was given %v", got)
		}
		if s := w.status(0); s.Mode != logpb.JobMode_JOB_MODE_PAUSED || s.Behind != 1 {
			t.Errorf("paused: %+v", s)
		}
		set(logpb.JobMode_JOB_MODE_RUNNING, false)
		idle()
		told.inOrder(t, 2)

		set(logpb.JobMode_JOB_MODE_OFF, false)
		w.write(2)
		w.trimAll()
		w.write(3)
		set(logpb.JobMode_JOB_MODE_RUNNING, false)
		idle()
		w.write(4)
		idle()
		if got := told.taken(); !slices.Equal(got, []string{sessionID(0), sessionID(1), sessionID(4)}) {
			t.Errorf("a job that was off was given %v", got)
		}
		set(logpb.JobMode_JOB_MODE_RUNNING, true)
		idle()
		if got := told.taken(); !slices.Equal(got[3:], []string{sessionID(3), sessionID(4)}) {
			t.Errorf("a job that began anew was given %v", got[3:])
		}
	})
}

// TestASettledJobTellsNothingOld checks that Settle waits for an in-flight delivery, even if the job has been paused.
func TestASettledJobTellsNothingOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		w := newTown(t, 1, func(int, []Event) error { <-release; return nil }, "notes")
		w.members[0].lead(1)
		w.write(0)
		synctest.Wait()
		if err := w.members[0].SetMode(t.Context(), "notes", logpb.JobMode_JOB_MODE_PAUSED, false); err != nil {
			t.Fatal(err)
		}
		settled := make(chan struct{})
		go func() { w.members[0].Settle("notes"); close(settled) }()
		time.Sleep(time.Hour)
		select {
		case <-settled:
			t.Error("it is settled while it delivers")
		default:
		}
		close(release)
		<-settled
	})
}

func TestADutyLastsAsLongAsItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 1, nil)
		var at atomic.Int64
		r := New(Config{Machine: w.members[0].machine, LeadingTerm: w.members[0].leading, Logger: hclog.NewNullLogger(), Log: w.members[0], Duties: []Duty{
			{Name: "sweep", Run: func(ctx context.Context) { at.Add(1); <-ctx.Done(); at.Add(10) }}, {Name: "on-request"},
		}})
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { r.Run(ctx); close(done) }()
		defer func() { stop(); <-done }()
		for _, step := range []struct {
			term uint64
			want int64
		}{{0, 0}, {1, 1}, {0, 11}, {2, 12}} {
			w.members[0].lead(step.term)
			synctest.Wait()
			if got := at.Load(); got != step.want {
				t.Errorf("in term %d: %d, want %d", step.term, got, step.want)
			}
		}
		for _, step := range []struct {
			mode logpb.JobMode
			want int64
		}{{logpb.JobMode_JOB_MODE_PAUSED, 22}, {logpb.JobMode_JOB_MODE_OFF, 22}, {logpb.JobMode_JOB_MODE_RUNNING, 23}} {
			if err := r.SetMode(t.Context(), "sweep", step.mode, false); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * pausePollInterval)
			all, err := r.Status()
			if got := at.Load(); got != step.want || err != nil || len(all) != 2 || all[1].Mode != step.mode || all[1].Behind != 0 || !all[1].Duty {
				t.Errorf("%v: %d, want %d; %+v, %v", step.mode, got, step.want, all, err)
			}
		}
		w.write(0)
		w.trimAll() // a duty keeps no events
		if rows := w.members[0].machine.Store().System().EventRows; rows != 0 {
			t.Errorf("%d events are kept", rows)
		}
	})
}

func TestAnUnknownJobIsNamed(t *testing.T) {
	w := newTown(t, 1, nil)
	err := w.members[0].SetMode(t.Context(), "notes", logpb.JobMode_JOB_MODE_PAUSED, false)
	if !errors.Is(err, graph.NotFound) || !strings.Contains(err.Error(), `"notes"`) {
		t.Errorf("%v", err)
	}
}
