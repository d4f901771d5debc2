// Package derived maintains rows that are computed from the nodes, such as the search index and usage totals.
//
// Each replica computes them for itself, after apply, so they are outside the state digest and the backups, and a new
// version of a consumer needs no feature level. The package knows nothing of what the rows mean. See DESIGN.md.
package derived

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
)

// Change is the net effect of writes to one node. Tombstones are no change: the removal arrives with the sweep.
type Change = store.NodeChange

// A Consumer owns the derived rows of a range of kinds.
type Consumer struct {
	Name string
	// FirstKind and LastKind are inclusive, and not 0.
	FirstKind, LastKind byte
	// Version is not 0. Rows of any other version are deleted and built again.
	Version uint64
	// Optional is true if readers can do without the rows. Such a consumer does not delay [Indexer.Ready]. It must follow the
	// other consumers, and is built in small steps while those are current.
	Optional bool
	// Priority is true for a cheap consumer whose readers should not wait for expensive ones. The consumers that follow it do
	// not start a build until it has caught up.
	Priority bool
	// Deferrable is set for an expensive consumer. While it returns true, the extra steps for the readers of other consumers
	// pass it no new nodes.
	Deferrable func() bool
	// Apply updates the rows of one tenant. The changes are in order of position, each position once. Rows that hold anything
	// of a node's content must be a function of the current nodes: erasure relies on that.
	Apply func(tx *Tx, changes []Change) error
	// ApplyInReader is set if [Indexer.ReadScoped] serves the rows. It is like Apply, but gets only some of the changes, and
	// runs concurrently on rows that are never stored.
	ApplyInReader func(tx *Tx, changes []Change) error
	// Refresh rewrites a bounded number of rows that earlier prices have left outdated, and reports whether more remain.
	// Only a consumer whose readers call [Tx.RequestRefresh] needs it.
	Refresh func(tx *Tx) (more bool, err error)
}

const (
	// featureLevel is the lowest at which there are derived rows. The release before it reports them as corrupt, and
	// would keep erased text in them.
	featureLevel = 2
	// DefaultStepBytes is the default of Indexer.StepBytes.
	DefaultStepBytes = 8 << 20
	// optionalStepDivisor shortens the steps that build an optional consumer, because the readers of others wait for them.
	optionalStepDivisor = 16
	// delay is how long changes accumulate while no reader waits. Larger steps cost less per node.
	delay = 250 * time.Millisecond
	// retryDelay is the pause after a step has failed, and rebuildDelay that before a failed consumer is rebuilt.
	retryDelay, rebuildDelay = time.Second, 10 * time.Second
)

// Indexer keeps the rows of its consumers current, and deletes all other derived rows.
type Indexer struct {
	// Failures counts the steps of Run that failed.
	Failures atomic.Uint64
	// StepBytes bounds the nodes of one step, and so its memory and the time for which readers wait. Set it before Run.
	StepBytes int
	// OnResult receives each failure of Run, and nil when all consumers are current. Set it before Run.
	OnResult func(error)
	// OnGeneration receives the current generation before each step, also if nobody reads. Set it before Run.
	OnGeneration func(Generation)

	// builds counts the sets of rows that were started.
	builds atomic.Uint64

	store     *store.Store
	logger    hclog.Logger
	consumers []Consumer
	// wake signals to Run that a reader waits.
	wake chan struct{}

	targetsMu sync.Mutex
	targets   buildTargets // guarded by targetsMu

	// stepping is held during a step. It guards suspended and building.
	stepping sync.Mutex
	// suspended holds the consumers that have failed, and when they are rebuilt.
	suspended map[string]time.Time
	// building holds the consumers that are being built from the start, and since when.
	building map[string]time.Time

	mu        sync.Mutex
	waiters   []*waiter               // guarded by mu
	refreshes map[refreshRequest]bool // guarded by mu
}

// New returns an indexer. Several on one store take turns, and must have the same consumers.
func New(s *store.Store, logger hclog.Logger, consumers ...Consumer) *Indexer {
	return &Indexer{
		store: s, logger: logger, consumers: consumers, StepBytes: DefaultStepBytes, wake: make(chan struct{}, 1),
		suspended: map[string]time.Time{}, building: map[string]time.Time{}, OnResult: func(error) {},
		refreshes: map[refreshRequest]bool{}, OnGeneration: func(Generation) {},
	}
}

// Run follows the store until ctx is done. changed returns a channel that is closed at the next apply or install.
func (x *Indexer) Run(ctx context.Context, changed func() <-chan struct{}) {
	var steps stepper
	jobs.Loop{
		Step: func(context.Context) (bool, error) { return steps.step(x) },
		Wake: x.wake, Changed: changed, Debounce: delay, Backoff: retryDelay,
		Reschedule: func(planned time.Duration, _ error) time.Duration {
			if steps.hasDeferred {
				return min(planned, delay)
			}
			if x.anySuspended() {
				return min(planned, rebuildDelay)
			}
			return planned
		},
		OnResult: func(err error) {
			if err != nil {
				x.Failures.Add(1)
			}
			x.OnResult(err)
		},
		Recovered: func(more bool) bool { return !more && !x.anySuspended() },
		Logger:    x.logger, Level: hclog.Error, Message: "updating derived data failed",
	}.Run(ctx)
}

// wakeRun makes Run take a step without its delay.
func (x *Indexer) wakeRun() {
	select {
	case x.wake <- struct{}{}:
	default:
	}
}

// anySuspended reports whether a consumer has failed and waits for its rebuild.
func (x *Indexer) anySuspended() bool {
	x.stepping.Lock()
	defer x.stepping.Unlock()
	return len(x.suspended) > 0
}

// CatchUp runs steps until the rows are current.
func (x *Indexer) CatchUp() error {
	for {
		if more, err := x.Step(); err != nil || !more {
			return err
		}
	}
}

// Step does a bounded amount of work in one atomic batch, and reports whether more is due.
func (x *Indexer) Step() (more bool, err error) { return x.step(false) }

// step passes only the journal to the deferrable consumers if defers is true.
func (x *Indexer) step(defers bool) (more bool, err error) {
	x.stepping.Lock()
	defer x.stepping.Unlock()
	defer x.store.LockDerived()()
	generation := x.generation()
	x.OnGeneration(generation)
	epoch, nodes := x.store.Epoch(), x.store.Snapshot()
	state := newState(nodes)
	defer state.release()
	if nodes.Err() != nil || nodes.System().FeatureLevel < featureLevel {
		return false, nodes.Err()
	}
	batch, err := nodes.Derived()
	if err != nil {
		return false, err
	}
	batch.CacheReads = true
	more = !batch.Journaled()
	if !more {
		if more, err = x.advance(nodes, batch, defers); err != nil {
			return false, err
		}
	}
	if err := batch.Commit(); err != nil {
		return false, err
	}
	state.rows = x.store.Snapshot()
	state.generation = x.confirm(generation)
	if x.store.Epoch() != epoch {
		return true, nil
	}
	return more, x.serveWaiters(state)
}

// advance deletes obsolete rows, and passes the journal and then the new nodes to the consumers.
func (x *Indexer) advance(nodes *store.Snapshot, batch *store.DerivedBatch, defers bool) (more bool, err error) {
	maxBytes := x.StepBytes
	if more, err = x.reconcile(batch, maxBytes); err != nil {
		return false, err
	}
	journal, err := batch.TakeChanges(maxBytes)
	if err != nil {
		return false, err
	}
	drained, err := batch.Reflects(nodes)
	if err != nil {
		return false, err
	}
	var created []Change
	var from, upTo graph.Position // consumers at the same cursor share one scan
	for i, c := range x.consumers {
		set := c.find(batch.Sets)
		if set == nil {
			continue
		}
		if set.Cursor == 0 && x.priorityBehind(x.consumers[:i], nodes, batch) {
			continue
		}
		known := slices.DeleteFunc(slices.Clone(journal), func(c Change) bool { return c.Position > set.Cursor })
		if defers && c.isDeferrable() {
			if err := x.apply(c, nodes, batch, known); err != nil {
				return false, err
			}
			continue
		}
		if !drained { // a new node may have entries left in the journal, which would then be applied to its latest version
			from, upTo = set.Cursor, set.Cursor
		} else if upTo == 0 || from != set.Cursor {
			from = set.Cursor
			if created, upTo, err = c.created(nodes, set.Cursor, maxBytes, more); err != nil {
				return false, err
			}
		}
		behind := uint64(upTo) < nodes.System().Position
		if from == 0 && behind {
			x.logBuildStart(c.Name)
		}
		if err := x.apply(c, nodes, batch, known, created); err != nil {
			return false, err
		}
		set.Cursor = upTo
		if !behind {
			x.logBuildEnd(c.Name)
		}
		refreshing, err := x.refresh(c, nodes, batch)
		if err != nil {
			return false, err
		}
		more = more || behind || refreshing
	}
	return more || !drained, nil
}

// apply passes lists of changes to a consumer, and suspends it if it fails.
func (x *Indexer) apply(c Consumer, nodes *store.Snapshot, batch *store.DerivedBatch, lists ...[]Change) error {
	for _, changes := range lists {
		if err := c.applyByTenant(nodes, batch, changes); err != nil {
			x.suspended[c.Name] = time.Now().Add(rebuildDelay)
			return fmt.Errorf("%s, which will be rebuilt: %w", c.Name, err)
		}
	}
	return nil
}

// priorityBehind reports whether one of the consumers has priority and nodes left to index. A failed one delays no other.
func (x *Indexer) priorityBehind(consumers []Consumer, nodes *store.Snapshot, batch *store.DerivedBatch) bool {
	return slices.ContainsFunc(consumers, func(c Consumer) bool {
		if !c.Priority || !x.suspended[c.Name].IsZero() {
			return false
		}
		set := c.find(batch.Sets)
		return set == nil || uint64(set.Cursor) < nodes.System().Position
	})
}

// created returns a consumer's next new nodes. busy is true if other consumers have work left.
func (c Consumer) created(nodes *store.Snapshot, after graph.Position, maxBytes int, busy bool) ([]Change, graph.Position, error) {
	switch {
	case !c.Optional:
		return nodes.Created(after, maxBytes)
	case busy:
		return nil, after, nil
	default:
		return nodes.Created(after, maxBytes/optionalStepDivisor)
	}
}

func (x *Indexer) logBuildStart(name string) {
	if _, building := x.building[name]; !building {
		x.building[name] = time.Now()
		x.logger.Info("building an index in the background", "index", name)
	}
}

func (x *Indexer) logBuildEnd(name string) {
	if began, building := x.building[name]; building {
		delete(x.building, name)
		x.logger.Info("index is built", "index", name, "took", time.Since(began).Round(time.Millisecond).String())
	}
}

// reconcile deletes some rows of the sets that no consumer maintains, and starts the sets that are missing.
func (x *Indexer) reconcile(batch *store.DerivedBatch, maxBytes int) (more bool, err error) {
	active := slices.DeleteFunc(slices.Clone(x.consumers), func(c Consumer) bool {
		if time.Now().After(x.suspended[c.Name]) {
			delete(x.suspended, c.Name)
		}
		return !x.suspended[c.Name].IsZero()
	})
	var kept []store.DerivedSet
	for _, set := range batch.Sets {
		if !slices.ContainsFunc(active, func(c Consumer) bool { return c.owns(set) }) {
			set.Version = 0
			done, err := batch.Clear(&set, maxBytes)
			if err != nil {
				return false, err
			}
			more = true
			if done {
				continue
			}
		}
		kept = append(kept, set)
	}
	for _, c := range active {
		// Not in the batch that deletes the last rows: the consumer's scans would have to skip all those deletions.
		overlaps := func(set store.DerivedSet) bool { return set.FirstKind <= c.LastKind && c.FirstKind <= set.LastKind }
		if !slices.ContainsFunc(batch.Sets, overlaps) {
			x.logger.Debug("starting an empty index", "index", c.Name, "optional", c.Optional) // the upgrade tests read this
			x.builds.Add(1)
			kept = append(kept, store.DerivedSet{FirstKind: c.FirstKind, LastKind: c.LastKind, Version: c.Version})
		}
	}
	batch.Sets = kept
	return more, nil
}

func (c Consumer) isDeferrable() bool { return c.Deferrable != nil && c.Deferrable() }

func (c Consumer) owns(set store.DerivedSet) bool {
	return set.FirstKind == c.FirstKind && set.LastKind == c.LastKind && set.Version == c.Version
}

func (c Consumer) find(sets []store.DerivedSet) *store.DerivedSet {
	if i := slices.IndexFunc(sets, c.owns); i >= 0 {
		return &sets[i]
	}
	return nil
}

// applyByTenant returns a panic as an error, so that it suspends only this consumer.
func (c Consumer) applyByTenant(nodes *store.Snapshot, batch *store.DerivedBatch, changes []Change) error {
	for len(changes) > 0 {
		n := 1
		for n < len(changes) && changes[n].Tenant == changes[0].Tenant {
			n++
		}
		if err := panics.Catch(func() error { return c.apply(nodes, batch, changes[:n:n]) }); err != nil {
			return fmt.Errorf("tenant %d: %w", changes[0].Tenant, err)
		}
		changes = changes[n:]
	}
	return nil
}

// apply passes the changes of one tenant to the consumer.
func (c Consumer) apply(nodes *store.Snapshot, batch *store.DerivedBatch, changes []Change) error {
	tx, err := newTx(nodes, batch, changes[0].Tenant)
	if err != nil {
		return err
	}
	view := tx.View.(*store.View).Memoized()
	view.Preload(changes) // the neighbors that a consumer reads are mostly in the same step
	tx.View = view
	return c.Apply(tx, changes)
}
