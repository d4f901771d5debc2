package embedding

// This file lists the prompts that wait for the local model: those without a vector in the sessions that have a user. A
// session without a user costs one read, however many prompts it has.

import (
	"maps"
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// maxQueuedPrompts bounds the list of a tenant. Beyond it, a later scan finds the oldest again.
const maxQueuedPrompts = 100_000

// waitingPrompts are those of one tenant.
type waitingPrompts struct {
	// positions are in ascending order.
	positions []graph.Position
	// scan, if not nil, has the sessions that may have more.
	scan *graph.Walk
}

func scanOfSessions() *graph.Walk { return &graph.Walk{Type: stored.SessionType} }

// A promptQueue holds the waiting prompts while the job runs.
type promptQueue struct {
	mu sync.Mutex
	// tenants is nil while the job does not run.
	tenants map[graph.Tenant]waitingPrompts
	// taken counts the prompts that the job is embedding.
	taken int
	// isScanning is true while the job has taken a scan, and isPaused while it lacks idle time.
	isScanning, isPaused bool
}

func (q *promptQueue) reset(tenants map[graph.Tenant]waitingPrompts) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tenants = tenants
}

func (q *promptQueue) isOpen() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.tenants != nil
}

func (q *promptQueue) add(t graph.Tenant, more waitingPrompts) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.addLocked(t, more)
}

func (q *promptQueue) addLocked(t graph.Tenant, more waitingPrompts) {
	if q.tenants == nil || len(more.positions) == 0 && more.scan == nil {
		return
	}
	w := q.tenants[t]
	w.positions = append(w.positions, more.positions...)
	slices.Sort(w.positions)
	w.positions = slices.Compact(w.positions)
	if w.scan == nil { // otherwise it starts from the beginning
		w.scan = more.scan
	}
	if excess := len(w.positions) - maxQueuedPrompts; excess > 0 {
		w.positions = w.positions[excess:]
		w.scan = scanOfSessions()
	}
	q.tenants[t] = w
}

// take removes a tenant's newest prompts, and its scan if the list has space for more. The caller must call finish.
func (q *promptQueue) take(t graph.Tenant, limit int) (part waitingPrompts) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w := q.tenants[t]
	left := max(len(w.positions)-limit, 0)
	part.positions = slices.Clone(w.positions[left:])
	w.positions = w.positions[:left]
	if left < maxQueuedPrompts/2 {
		part.scan, w.scan = w.scan, nil
	}
	if left == 0 {
		delete(q.tenants, t)
	} else {
		q.tenants[t] = w
	}
	q.taken = len(part.positions)
	q.isScanning = part.scan != nil
	return part
}

// finish returns what remains of a part to the queue.
func (q *promptQueue) finish(t graph.Tenant, rest waitingPrompts) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.addLocked(t, rest)
	q.taken = 0
	q.isScanning = false
}

func (q *promptQueue) setPaused(isPaused bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.isPaused = isPaused
}

func (q *promptQueue) waiting() []graph.Tenant {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Sorted(maps.Keys(q.tenants))
}

// count returns how many prompts are known to wait, and whether a scan may find more.
func (q *promptQueue) count() (prompts int, hasScan, isPaused bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	prompts, hasScan = q.taken, q.isScanning
	for _, w := range q.tenants {
		prompts += len(w.positions)
		hasScan = hasScan || w.scan != nil
	}
	return prompts, hasScan, q.isPaused
}

// A promptFinder finds the waiting prompts of one snapshot.
type promptFinder struct {
	view  *store.View
	model uint64
	// withUser caches hasUser by session.
	withUser map[graph.Position]bool
	found    []graph.Position
	// rows counts the sessions and prompts that were read.
	rows int
}

func (j *Job) newPromptFinder(view *store.View) *promptFinder {
	return &promptFinder{view: view, model: j.Client.model, withUser: map[graph.Position]bool{}}
}

func (f *promptFinder) hasUser(session graph.Position) (bool, error) {
	if has, known := f.withUser[session]; known {
		return has, nil
	}
	f.rows++
	n, err := stored.Decode(f.view.NodeAt(session))
	f.withUser[session] = subject.HasUserKey(n.GetSession().GetMetadata())
	return f.withUser[session], err
}

func (f *promptFinder) lacksVector(prompt graph.Position) (bool, error) {
	f.rows++
	v, found, err := f.view.Vector(prompt)
	return err == nil && (!found || v.Model != f.model), err
}

func (f *promptFinder) addPrompt(at graph.Position) error {
	lacks, err := f.lacksVector(at)
	if lacks {
		f.found = append(f.found, at)
	}
	return err
}

func (f *promptFinder) addSession(at graph.Position) error {
	if has, err := f.hasUser(at); err != nil || !has {
		return err
	}
	for e, err := range f.view.Walk(graph.Walk{Session: at, Type: stored.PromptType}) {
		if err == nil {
			err = f.addPrompt(e.Position)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addLinked adds the prompt that an answer responds to, or that a prompt follows. The job may have skipped it, because
// only an experiment or the application had sent it until then.
func (f *promptFinder) addLinked(w graph.EdgeWalk) error {
	for e, err := range f.view.Edges(w) {
		if err != nil {
			return err
		}
		return f.addPrompt(e.To)
	}
	return nil
}

// scan adds the prompts of some sessions, and returns the rest of the walk or nil.
func (f *promptFinder) scan(sessions graph.Walk) (*graph.Walk, error) {
	for e, err := range f.view.Walk(sessions) {
		if err == nil {
			err = f.addSession(e.Position)
		}
		if err != nil {
			return nil, err
		}
		if f.rows >= maxScanRows {
			sessions.From = &e.Place
			return &sessions, nil
		}
	}
	return nil, nil
}

// addChange adds the prompts that a change may have left without a vector.
func (f *promptFinder) addChange(c derived.Change) error {
	if c.New == nil {
		return nil
	}
	switch c.New.Type {
	case stored.SessionType:
		return f.addChangedSession(c)
	case stored.PromptType, stored.ResponseType:
		if has, err := f.hasUser(c.New.Session); err != nil || !has {
			return err
		}
		if c.New.Type == stored.PromptType {
			return f.addPrompt(c.Position)
		}
		return f.addLinked(graph.EdgeWalk{Node: c.Position, Type: respondsTo})
	default:
		return nil
	}
}

// addChangedSession adds a session that has gained a user, or was restored: its members were hidden when they were created.
func (f *promptFinder) addChangedSession(c derived.Change) error {
	n, err := c.New.Node()
	if err != nil {
		return err
	}
	f.withUser[c.Position] = subject.HasUserKey(n.GetSession().GetMetadata())
	if c.Old == nil || !f.withUser[c.Position] {
		return nil
	}
	old, err := c.Old.Node()
	if err != nil {
		return err
	}
	if c.Old.State != graph.SessionArchived && subject.HasUserKey(old.GetSession().GetMetadata()) {
		return nil
	}
	return f.addSession(c.Position)
}

// queuePrompts follows the changes of a tenant.
func (j *Job) queuePrompts(tx *derived.Tx, changes []derived.Change) {
	if !j.prompts.isOpen() {
		return
	}
	f := j.newPromptFinder(tx.Snapshot().View(tx.Tenant))
	for _, c := range changes {
		if err := f.addChange(c); err != nil { // the job's scan meets it again, and reports it
			j.prompts.add(tx.Tenant, waitingPrompts{scan: scanOfSessions()})
			break
		}
	}
	j.prompts.add(tx.Tenant, waitingPrompts{positions: f.found})
}
